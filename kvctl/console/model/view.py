"""The view: a cluster as the console shows it. It is an immutable value, made from the last view and a
new sample. Pure functions.

Promises: a value that no node reported is None; a silent node keeps its last report with its age,
and its old figures never count as fresh; rates come from the nodes' own counters. Never: reads a
clock.

    advance(view, sample) ─► next view      equal samples give equal views, so recordings can be replayed
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

import msgspec
from msgspec import Struct

from kvctl.console.model.progress import Convergence, convergence_after, exchanges_left
from kvctl.console.model.rates import LastReport, Rates, percentiles, rates_of, total
from kvctl.console.model.sample import NodeProcess, Sample, cluster_report
from kvctl.facts.diagnosis.causes import Diagnosis
from kvctl.facts.faults import Told
from kvctl.facts.handoff import Handoff, handoffs_after
from kvctl.facts.happenings import identity
from kvctl.facts.health import DOWN, UP, Held, held, sights
from kvctl.facts.quorums import Quorums, quorums_of
from kvctl.facts.refusals import refused_share
from kvctl.facts.roots import DIFFERING, EQUAL, SINGLE, UNKNOWN
from kvctl.facts.shape import settled
from kvctl.facts.sickness import ClusterSickness
from kvctl.output import natural_key, show
from kvctl.render.faults import Listed, of_nodes
from kvctl.render.merkle import keys_covered
from kvnode.protocol.events import CONSOLE_NEW_CLUSTER
from kvnode.protocol.reports import ExchangeTrace, NodeReport
from kvnode.protocol.requests import Event
from kvnode.protocol.ring import Move, Ring
from kvnode.protocol.types import NodeId

POINTS_MAX = 600
"""The console keeps ten minutes of its own points."""
POINTS_MAX_LARGE = 120
"""Two minutes, of a cluster with more than `LARGE` nodes."""
LARGE = 32
EVENTS_MAX = 2_000
WINDOWS_MAX = 200
TRACES_MAX = 100
STATES = frozenset((EQUAL, DIFFERING, UNKNOWN, SINGLE))
SILENT = "silent"
SINCE_MS_MAX = 3_600_000
"""A fault that claims an older start, or one in the future, starts when it was first seen."""
SUCCESS_MS, SUCCESS_REQUESTS_MIN = 5_000, 10
"""Timeouts come in bursts, so the share of successes covers more than two deadlines."""
RETURN_MS = 3_000
"""For so long after its start, a node that others still call down is no side of a split."""


class NodePoint(Struct, frozen=True, array_like=True, gc=False):
    """The figures of one node at one time."""

    ops_s: float | None = None
    p99_ms: float | None = None
    hints: int = 0


class Point(Struct, frozen=True, gc=False):
    """The figures of the cluster at one time; None where they are not known."""

    at_ms: int
    ops_s: float | None = None
    gets_s: float | None = None
    puts_s: float | None = None
    errors_s: float | None = None
    p50_ms: float | None = None
    p99_ms: float | None = None
    p999_ms: float | None = None
    hints: int | None = None
    up: int = 0
    served: float | None = None
    """The share of partitions with a quorum."""
    repaired_s: float | None = None
    """Repaired keys per second."""
    hints_for: tuple[tuple[NodeId, int], ...] = ()
    nodes: tuple[NodePoint, ...] = ()
    exchanges_left: int | None = None
    repaired: int = 0
    """Keys that exchanges have repaired since the point before."""
    unserved_s: float | None = None
    """The errors for which the cluster is to blame, timeouts included."""


class NodeRow(Struct, frozen=True):
    """Everything the console shows of one node."""

    id: NodeId
    address: str
    state: str
    """The state by all nodes that reach it, as `kvctl status` has it."""
    seen_by: int
    observers: int
    report: NodeReport | None
    """The latest report of the node. `heard_ms` gives its age."""
    heard_ms: int | None
    """When the latest report came, by the console's clock; None if there is none."""
    fresh: bool
    """Whether the report is from the last sample."""
    direct: bool
    """Whether the node answered only the console, and not the node that collected the reports."""
    process: NodeProcess | None
    partitions: int
    primaries: int
    hints_for_it: int
    point: NodePoint
    errors_s: float | None
    faults: tuple[Listed, ...]
    phi: float | None = None
    """The highest suspicion level that another node reports for it."""
    cpu: float | None = None
    """How much of a core its process used since the last sample. None for another machine."""
    side: int | None = None
    """The number of its side while the network is split."""
    sickness: str = ""
    """What is wrong with its disk, or with several of its links."""

    @property
    def current(self) -> NodeReport | None:
        """The report, if it is from the last sample."""
        return self.report if self.fresh else None

    @property
    def troubled(self) -> bool:
        """Whether something is wrong with the node."""
        report = self.current
        well = report is not None and report.writable and not report.recovering
        return self.state != UP or not well or bool(self.faults or self.sickness)

    @property
    def shown_state(self) -> str:
        """The state; `silent` for a node that others see up, but that did not report."""
        return SILENT if self.state == UP and not self.fresh else self.state


class Window(Struct, frozen=True):
    """The time during which a fault was active."""

    id: str
    kind: str
    target: str
    since_ms: int
    until_ms: int | None = None


class SeenTrace(Struct, frozen=True):
    """The trace of an exchange."""

    trace: ExchangeTrace
    keys: int
    """About how many keys its partition had at that time."""
    ended_ms: int = 0
    """When it ended, by the console's clock."""


class Reshaping(Struct, frozen=True):
    """The last change of members."""

    ring: Ring
    """The first ring that was seen with its moves."""
    since_ms: int | None
    """None if its beginning was not seen."""
    until_ms: int | None = None


class ClusterView(Struct, frozen=True, kw_only=True):
    """Everything the pages show."""

    at_ms: int = 0
    """The time of the last sample; 0 before the first."""
    seen_ms: int = 0
    """The time of the last sample in which any node answered."""
    sample: Sample = Sample(at_ms=0)
    ring: Ring | None = None
    rows: tuple[NodeRow, ...] = ()
    quorums: Quorums = Quorums()
    hints: tuple[Held, ...] = ()
    faults: tuple[Listed, ...] = ()
    windows: tuple[Window, ...] = ()
    events: tuple[Event, ...] = ()
    points: tuple[Point, ...] = ()
    last_reports: Mapping[NodeId, LastReport] = {}
    traces: tuple[SeenTrace, ...] = ()
    """Exchanges that repaired keys, oldest first; while there are none, the last other one."""
    reshaping: Reshaping | None = None
    diagnosis: Diagnosis | None = None
    """The latest one."""
    handoffs: tuple[Handoff, ...] = ()
    convergence: Convergence | None = None
    """The repair that is under way, or that has ended in the last minute."""

    @property
    def partition_states(self) -> str:
        """Whether each partition is equal, differing, unknown or single, as one character."""
        states, partitions = self.sample.partition_states, self.ring.q if self.ring else 0
        is_valid = len(states) == partitions and set(states) <= STATES
        return states if is_valid else UNKNOWN * partitions

    @property
    def is_repair_paused(self) -> bool:
        """Whether a node that answers begins no exchanges."""
        return any(r is not None and r.repair and r.repair.paused for r in self.sample.reports)

    @property
    def full_nodes(self) -> set[NodeId]:
        """The nodes whose disk is full. They take neither hints nor repaired keys."""
        return {r.id for r in self.sample.reports if r is not None and r.disk_full}

    @property
    def problem(self) -> str:
        """Why nothing can be seen now; empty when something can."""
        return self.sample.problem

    @property
    def sorted_rows(self) -> list[NodeRow]:
        """The nodes as people count them: n2 before n10. `rows` has the order of the ring."""
        return sorted(self.rows, key=lambda row: natural_key(row.id))

    def row(self, node: str) -> NodeRow | None:
        """Find the row of a node."""
        return next((row for row in self.rows if row.id == node), None)

    @property
    def point(self) -> Point:
        """The newest figures."""
        return self.points[-1] if self.points else Point(0)

    @property
    def success_share(self) -> float | None:
        """The share of the last seconds' requests that succeeded. None without traffic."""
        recent = [p for p in self.points[-10:] if self.at_ms - p.at_ms < SUCCESS_MS]
        served = sum(point.ops_s or 0 for point in recent)
        requests = served + sum(point.unserved_s or 0 for point in recent)
        accepted = 1 - refused_share(filter(None, self.sample.reports))
        if requests < SUCCESS_REQUESTS_MIN:
            return accepted if accepted < 1 else None
        return accepted * served / requests


def node_list(nodes: Iterable[str], separator: str = ",") -> str:
    """Names of nodes for people, with n2 before n10."""
    return separator.join(map(show, sorted(nodes, key=natural_key)))


def fault_name(kind: str, *, brief: bool = False) -> str:
    """The kind of a fault, for people: a partition alone is a part of the ring."""
    if kind != "partition":
        return kind
    return "net split" if brief else "network partition"


def fault_label(fault: Listed) -> str:
    """The kind of this fault, for people. Between two single nodes, a partition is one link."""
    is_link = fault.kind == "partition" and "," not in fault.target
    return "cut link" if is_link else fault_name(fault.kind)


def advance(view: ClusterView, sample: Sample, ring: Ring | None) -> ClusterView:
    """Make the view after one more sample. `ring` is the sample's ring, or None to keep the last
    one.
    """
    if ring is not None and view.ring is not None and ring.cluster_id != view.ring.cluster_id:
        view = _new_cluster(ring, sample.at_ms)
    ring = ring or view.ring
    events = _joined(view.events, sample.events)
    if ring is None or sample.problem or len(sample.reports) != len(ring.members):
        return _blind(view, sample, ring, events)
    report = cluster_report(ring, sample)
    faults = (*sample.faults, *_inside(sample))
    quorums = quorums_of(ring, _without_returning(sample.reports))
    hints = tuple(
        sorted(held(report), key=lambda h: (natural_key(h.holder), natural_key(h.hints.owner)))
    )
    kept = dict(view.last_reports) | {
        r.id: LastReport(r, sample.at_ms) for r in sample.reports if r is not None
    }
    kept = {member.id: kept[member.id] for member in ring.members if member.id in kept}
    rates = {
        r.id: rates_of(view.last_reports.get(r.id), r, sample.at_ms)
        for r in sample.reports
        if r is not None
    }
    rows = _with_sides(_rows(ring, sample, kept, hints, faults, rates), quorums)
    rows = _with_sickness(rows, quorums.sickness)
    rows = _with_cpu(rows, view.sample, sample)
    point = _point(sample, ring, quorums, hints, rows, rates)
    earlier = {node: last.report for node, last in view.last_reports.items()}
    point = msgspec.structs.replace(point, repaired=_keys_repaired(earlier, sample))
    current = {row.id: row.current for row in rows}
    most = POINTS_MAX if len(rows) <= LARGE else POINTS_MAX_LARGE
    after = ClusterView(
        at_ms=sample.at_ms,
        seen_ms=sample.at_ms if sample.asked else view.seen_ms,
        sample=sample,
        ring=ring,
        rows=rows,
        quorums=quorums,
        hints=hints,
        faults=faults,
        windows=_windows(view.windows, faults, sample.at_ms),
        events=events,
        points=(*view.points[-most + 1 :], point),
        last_reports=kept,
        traces=_traces(view.traces, sample, ring),
        reshaping=_reshaping(view, ring, sample.at_ms),
        diagnosis=sample.diagnosis or view.diagnosis,
        handoffs=handoffs_after(view.handoffs, earlier, current, sample.at_ms),
    )
    is_blocked = after.is_repair_paused or quorums.split
    convergence = convergence_after(
        view.convergence, ring, sample, point.repaired, is_blocked=is_blocked
    )
    return msgspec.structs.replace(after, convergence=convergence)


def _without_returning(reports: Sequence[NodeReport | None]) -> list[NodeReport | None]:
    """Leave out the nodes that have just restarted, while others call them down for a silence that
    began before that start.
    """
    young = {r.id: r.uptime_ms for r in reports if r is not None and r.uptime_ms < RETURN_MS}
    returning = {
        peer.node
        for report in (reports if young else ())
        if report is not None
        for peer in report.peers
        if peer.state == DOWN and peer.node in young and peer.silent_ms > young[peer.node]
    }
    return [None if report is None or report.id in returning else report for report in reports]


def _new_cluster(ring: Ring, at_ms: int) -> ClusterView:
    """The view that follows one of another cluster: it keeps nothing, and says why."""
    occurrence = CONSOLE_NEW_CLUSTER(nodes=len(ring.members))
    return ClusterView(events=(occurrence.event(0, at_ms, "console"),))


def _keys_repaired(earlier: Mapping[NodeId, NodeReport], sample: Sample) -> int:
    """The keys that the nodes have repaired since their earlier reports."""
    keys = 0
    for report in sample.reports:
        if report is not None and report.repair is not None and report.id in earlier:
            last = earlier[report.id]
            before = last.repair.keys_repaired if last.repair and last.boot == report.boot else 0
            keys += max(0, report.repair.keys_repaired - before)
    return keys


def concealed(view: ClusterView) -> ClusterView:
    """The view without injected faults and findings, for a learner who is to find the cause."""
    return msgspec.structs.replace(
        view,
        rows=tuple(msgspec.structs.replace(row, faults=()) for row in view.rows),
        faults=(),
        windows=(),
        events=tuple(event for event in view.events if event.kind not in ("fault", "operator")),
        diagnosis=None,
    )


def _moves_between(old: Ring, new: Ring) -> Ring | None:
    """The ring of a change that began and ended between two samples; None if no copy has moved."""
    if old.epoch >= new.epoch or (old.cluster_id, old.q) != (new.cluster_id, new.q):
        return None
    members = (*old.members, *(member for member in new.members if old.member(member.id) is None))
    index = {member.id: place for place, member in enumerate(members)}
    goals = (Move(p, tuple(index[node] for node in new.owner_ids(p))) for p in range(new.q))
    moves = tuple(move for move in goals if set(move.owners) != set(old.owners[move.partition]))
    leaving = tuple(member.id for member in old.members if new.member(member.id) is None)
    return (
        msgspec.structs.replace(old, members=members, moves=moves, leaving=leaving)
        if moves
        else None
    )


def _reshaping(view: ClusterView, ring: Ring, at_ms: int) -> Reshaping | None:
    """Follow a change of members. One that was cancelled is forgotten."""
    last = view.reshaping
    if last is None or last.until_ms is not None:
        if ring.moves:
            return Reshaping(ring, at_ms if view.seen_ms else None)
        missed = view.ring and _moves_between(view.ring, ring)
        return Reshaping(missed, None, at_ms) if missed else last
    goals = settled(last.ring), settled(ring)
    if ring.q != last.ring.q or any(
        set(goals[0].owner_ids(p)) != set(goals[1].owner_ids(p)) for p in range(ring.q)
    ):
        return Reshaping(ring, at_ms) if ring.moves else None
    return last if ring.moves else msgspec.structs.replace(last, until_ms=at_ms)


def _traces(old: tuple[SeenTrace, ...], sample: Sample, ring: Ring) -> tuple[SeenTrace, ...]:
    """Add the traces of a sample."""
    known = [seen.trace for seen in old]
    ahead_ms = {r.id: r.wall_ms - sample.at_ms for r in sample.reports if r is not None}
    new = [
        SeenTrace(
            trace,
            keys_covered(trace, ring, sample.reports),
            trace.ended_ms - ahead_ms.get(trace.node, 0),
        )
        for trace in sample.traces
        if trace not in known and 0 <= trace.partition < ring.q
    ]
    repairs = [seen for seen in (*old, *new) if seen.trace.keys_repaired]
    return tuple(repairs[-TRACES_MAX:] or (*old, *new)[-1:])


def _blind(
    view: ClusterView, sample: Sample, ring: Ring | None, events: tuple[Event, ...]
) -> ClusterView:
    """Make the view after a sample that saw nothing: old reports stay, marked as old."""
    processes = {p.node: p for p in sample.processes}
    rows = tuple(
        msgspec.structs.replace(
            row,
            fresh=False,
            state=DOWN,
            seen_by=0,
            observers=0,
            point=NodePoint(),
            errors_s=None,
            process=processes.get(row.id),
            phi=None,
            side=None,
            sickness="",
            cpu=None,
            faults=tuple(f for f in sample.faults if row.id in f.nodes),
        )
        for row in view.rows
    )
    return msgspec.structs.replace(
        view,
        at_ms=sample.at_ms,
        sample=sample,
        ring=ring,
        rows=rows,
        events=events,
        hints=(),
        quorums=Quorums(),
        faults=sample.faults,
        windows=_windows(view.windows, sample.faults, sample.at_ms),
        points=(*view.points[-POINTS_MAX + 1 :], Point(sample.at_ms)),
    )


def _rows(
    ring: Ring,
    sample: Sample,
    kept: Mapping[NodeId, LastReport],
    hints: Sequence[Held],
    faults: Sequence[Listed],
    rates: Mapping[NodeId, Rates],
) -> tuple[NodeRow, ...]:
    processes = {p.node: p for p in sample.processes}
    seen = sights(cluster_report(ring, sample))
    owned, first = _places(ring)
    waiting: dict[NodeId, int] = {}
    for each in hints:
        waiting[each.hints.owner] = waiting.get(each.hints.owner, 0) + each.hints.count
    rows = []
    for i, member in enumerate(ring.members):
        last, report = kept.get(member.id), sample.reports[i]
        sight = seen[member.id]
        rate = rates.get(member.id, Rates())
        rows.append(
            NodeRow(
                id=member.id,
                address=member.address,
                state=sight.state,
                seen_by=sight.seen_by,
                observers=sight.observers,
                report=last.report if last else None,
                heard_ms=last.at_ms if last else None,
                fresh=report is not None,
                direct=member.id in sample.direct,
                process=processes.get(member.id),
                partitions=owned[i],
                primaries=first[i],
                hints_for_it=waiting.get(member.id, 0),
                point=NodePoint(
                    rate.ops_s,
                    percentiles([rate])[1],
                    sum(h.count for h in report.hints) if report else 0,
                ),
                errors_s=rate.errors_s,
                faults=tuple(f for f in faults if member.id in f.nodes),
                phi=sight.phi,
            )
        )
    return tuple(rows)


def _with_sides(rows: tuple[NodeRow, ...], quorums: Quorums) -> tuple[NodeRow, ...]:
    """Say on which side of a split each node is."""
    if not quorums.split:
        return rows
    sides = {node: number for number, side in enumerate(quorums.sides, 1) for node in side.nodes}
    return tuple(msgspec.structs.replace(row, side=sides.get(row.id)) for row in rows)


def _with_sickness(rows: tuple[NodeRow, ...], sickness: ClusterSickness) -> tuple[NodeRow, ...]:
    if not sickness:
        return rows
    return tuple(msgspec.structs.replace(row, sickness=sickness.of_node(row.id)) for row in rows)


def _with_cpu(rows: tuple[NodeRow, ...], last: Sample, now: Sample) -> tuple[NodeRow, ...]:
    """Say how busy the processes on this machine were between two samples."""
    before = {process.pid: process.cpu_ms for process in last.processes}
    took_ms = now.at_ms - last.at_ms
    return tuple(
        msgspec.structs.replace(row, cpu=(process.cpu_ms - before[process.pid]) / took_ms)
        if (process := row.process) is not None
        and process.cpu_ms
        and took_ms > 0
        and process.pid in before
        else row
        for row in rows
    )


def _places(ring: Ring) -> tuple[list[int], list[int]]:
    """For each member, count the partitions it owns, and those of which it is the first owner."""
    owned, first = [0] * len(ring.members), [0] * len(ring.members)
    for owners in ring.owners:
        for owner in owners:
            owned[owner] += 1
        first[owners[0]] += 1
    return owned, first


def _inside(sample: Sample) -> list[Listed]:
    """List the faults inside nodes."""
    return of_nodes(
        Told({r.id: r.faults for r in sample.reports if r is not None and r.faults}, {})
    )


def _windows(old: tuple[Window, ...], faults: Sequence[Listed], at_ms: int) -> tuple[Window, ...]:
    """Open a window for each new fault, and close those of faults that have ended."""
    there = {fault.id for fault in faults}
    open_ids = {window.id for window in old if window.until_ms is None}
    if there == open_ids:
        return old
    closed = [
        msgspec.structs.replace(w, until_ms=at_ms)
        if w.until_ms is None and w.id not in there
        else w
        for w in old
    ]
    fresh = [
        Window(fault.id, fault.kind, fault.target, _began_ms(fault, at_ms))
        for fault in faults
        if fault.id not in open_ids
    ]
    return (*closed, *fresh)[-WINDOWS_MAX:]


def _began_ms(fault: Listed, seen_ms: int) -> int:
    """When a fault began, by the console's clock: the clock of its node may be wrong."""
    if abs(seen_ms - fault.since) < SINCE_MS_MAX:
        return min(seen_ms, fault.since)
    return seen_ms


def _joined(old: tuple[Event, ...], new: Sequence[Event]) -> tuple[Event, ...]:
    """Merge events in the order of time."""
    if not new:
        return old
    recorded = {identity(event) for event in old if event.kind == "audit"}
    new = [event for event in new if identity(event) not in recorded]
    return tuple(sorted((*old, *new), key=lambda e: (e.wall_ms, e.node, e.number))[-EVENTS_MAX:])


def _point(
    sample: Sample,
    ring: Ring,
    quorums: Quorums,
    hints: Sequence[Held],
    rows: Sequence[NodeRow],
    rates: Mapping[NodeId, Rates],
) -> Point:
    """Sum up the figures of the whole cluster."""
    all_rates = list(rates.values())
    p50, p99, p999 = percentiles(all_rates)
    waiting: dict[NodeId, int] = {row.id: row.hints_for_it for row in rows if row.hints_for_it}
    return Point(
        at_ms=sample.at_ms,
        ops_s=total(r.ops_s for r in all_rates),
        gets_s=total(r.gets_s for r in all_rates),
        puts_s=total(r.puts_s for r in all_rates),
        errors_s=total(r.errors_s for r in all_rates),
        p50_ms=p50,
        p99_ms=p99,
        p999_ms=p999,
        hints=sum(h.hints.count for h in hints) if sample.asked else None,
        up=sum(row.state == UP for row in rows),
        served=quorums.served / ring.q,
        repaired_s=total(r.repaired_s for r in all_rates),
        hints_for=tuple(waiting.items()),
        nodes=tuple(row.point for row in rows),
        exchanges_left=exchanges_left(sample.reports),
        unserved_s=total(r.unserved_s for r in all_rates),
    )
