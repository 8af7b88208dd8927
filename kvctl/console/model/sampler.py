"""Polls a running cluster once a second, in a thread of its own, through any node that answers.

Promises: a poll takes a bounded time, whatever the nodes do; it finds the cluster while any node
answers; when none does, it posts a sample that says why. Never: blocks the console; polls more than
once a period; gives up.

    one node collects all reports ──► silent nodes are asked directly ──► every node is asked for its events
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING

import msgspec

from kvctl.client.blocking import Client
from kvctl.client.call import Call
from kvctl.client.errors import KvError
from kvctl.console.model.diagnoser import Diagnoser
from kvctl.console.model.sample import GONE, HELD, RUNS, NodeProcess, Sample, nonsense
from kvctl.facts.happenings import identity
from kvctl.facts.roots import RootComparison
from kvctl.facts.rules import OK, Finding
from kvctl.operate.modes import check_modes
from kvctl.target import Target
from kvnode.config import DIFFERENCES_TOLD, HISTORY_STEPS_S
from kvnode.protocol import requests as m
from kvnode.protocol.reports import ExchangeTrace, NodeReport
from kvnode.protocol.ring import Ring
from kvnode.protocol.storedevents import upgraded
from kvnode.protocol.types import NodeId

if TYPE_CHECKING:
    from kvctl.local.cluster import Cluster
    from kvctl.render.faults import Listed

PERIOD_S = 1.0
STATUS_S = 0.5
"""How long the node that collects the reports waits for the others."""
REQUEST_S = 1.2
"""How long the poller waits for that node before it asks others."""
OTHERS = 3
"""How many other nodes are asked at the same time."""
DIRECT_S = 0.5
"""How long the poller waits for nodes that are asked directly."""
OWN_MS = 50
"""How long those wait for the others: only their own reports are needed."""
EVENTS_S = 0.3
EARLIER_MS, EARLIER_S = 2 * 3_600_000, 0.6
"""How far back the events from before a node's last start are fetched, and how long that may take."""
LATE_EVENT_MS = 2_000
"""An event that is dated further behind its report comes from a clock that has jumped."""
TRACES_A_SAMPLE = 4
PARTITIONS_A_POLL = 1_024
"""A ring with k times as many partitions has its roots compared in every k-th poll."""
ADDRESSES_MAX = 256
STOP_S = 2.0
SCAN_PAUSE_S, SCAN_SHARE = 60.0, 0.005
"""The least pause between two scans for the rule `modes`, and their greatest share of the time."""

Post = Callable[[Sample, Ring | None], None]


def wall_ms() -> int:
    """The current time."""
    return time.time_ns() // 1_000_000


def _is_in(report: NodeReport, event: m.Event) -> bool:
    """False for an event that came just after a report. The next poll gets it, with figures that agree."""
    return not 0 < event.wall_ms - report.wall_ms < LATE_EVENT_MS


def _without_roots(report: NodeReport) -> NodeReport:
    """A report as it is without a request for roots, which would fill a recording."""
    differences = report.differences[:DIFFERENCES_TOLD]
    return msgspec.structs.replace(report, roots=(), differences=differences)


def _before_start(client: Client, reports: Sequence[NodeReport]) -> list[m.Event]:
    """The events that these nodes have only in their history. Audit records outlive a restart anyway."""
    started = {str(report.id): report.wall_ms - report.uptime_ms for report in reports}
    since_ms = min(report.wall_ms for report in reports) - EARLIER_MS
    try:
        history = client.admin.history(
            since_ms, step_s=HISTORY_STEPS_S[-1], nodes=started, timeout=EARLIER_S
        )
    except KvError:
        return []
    return [
        event
        for node, stored in history.nodes.items()
        for event in stored.events
        if event.wall_ms < started[node] and event.kind != "audit"
    ]


class Poller:
    """Polls the cluster once for each call. It keeps its connections and what it has learnt."""

    def __init__(
        self,
        addresses: Sequence[str],
        cluster: Cluster | None = None,
        target: Target | None = None,
        diagnoser: Diagnoser | None = None,
    ) -> None:
        """`cluster` is set for a cluster on this machine, whose processes can be seen too. A
        `target` has the credential, and is scanned now and then for the rule `modes`.
        """
        self._target = target
        self._diagnoser = diagnoser
        self._scanned: tuple[Finding, ...] = ()
        self._scan_due = 0.0
        self._addresses = list(addresses)
        self._cluster = cluster
        self._client: Client | None = None
        self._ring: Ring | None = None
        self._told: dict[NodeId, tuple[int, int]] = {}
        """For each node, its boot and the number of the last event received."""
        self._acted: list[m.Event] = []
        """What was done to the nodes from outside, as far as it was told."""
        self._silent: list[NodeId] = []
        """Nodes that the collecting node did not reach in the last poll."""
        self._was: set[NodeId] = set()
        self._asked = NodeId("")
        """The node that answered last."""
        self._roots = RootComparison()
        self._polls_until_roots = 0
        self._compared: tuple[object, str] = (None, "")
        """The epoch and the boots of the last comparison of roots, and its result."""
        self._late = False
        """Whether the node that is asked first did not answer in time."""

    def poll(self) -> tuple[Sample, Ring | None]:
        """Poll the cluster. This takes up to three seconds."""
        begun = time.monotonic()
        processes, faults = self._local()
        try:
            sample = self._ask({p.node for p in processes if p.state == GONE})
        except KvError as error:
            self.close()
            sample = self._blind(error.message)
        if self._target and not sample.problem and begun >= self._scan_due:
            self._scan_due = math.inf
            threading.Thread(target=self._scan, args=(self._target,), daemon=True).start()
        took = round((time.monotonic() - begun) * 1000)
        done = msgspec.structs.replace(
            sample,
            at_ms=wall_ms(),
            took_ms=took,
            processes=processes,
            faults=faults,
            events=(*sample.events, *self._acts()),
        )
        return done, self._ring

    def _blind(self, problem: str) -> Sample:
        nobody = () if self._ring is None else (None,) * len(self._ring.members)
        return Sample(at_ms=0, problem=problem, reports=nobody)

    def _ask(self, gone: set[str]) -> Sample:
        """Collect the reports and events of all nodes. Raises `KvError`."""
        client = self._connected()
        # Nodes that were silent in the last poll are asked while the reports are collected, so
        # that the two waits overlap.
        silent = [node for node in self._silent if node not in gone]
        try:
            answer, direct = self._status(client, silent)
        except KvError as error:
            answer, direct = self._elsewhere(client, error), {}
        problem = nonsense(answer)
        if problem:
            self._avoid(answer.asked)
            return self._blind(problem)
        if self._learn(answer.ring):
            self.close()  # a client asks only the members of the ring that it knows
            client = self._connected()
        before, self._asked = self._asked, answer.asked
        reports = direct | {r.id: r for r in answer.reports if r is not None}
        self._silent = [
            m.id for m, r in zip(answer.ring.members, answer.reports, strict=True) if r is None
        ]
        fresh = [node for node in self._silent if node not in reports.keys() | gone | self._was]
        reports |= self._direct(client, fresh)
        self._was = set(self._silent)
        reported_ms = round(time.monotonic() * 1000)
        events, traces = self._events(client, reports)
        if self._late:
            self._late = False
            self._avoid(before)
        unreachable = [node for node in self._silent if node not in reports]
        in_order = [reports.get(member.id) for member in answer.ring.members]
        return Sample(
            at_ms=0,
            asked=answer.asked,
            reports=tuple(report and _without_roots(report) for report in in_order),
            partition_states=self._compare_roots(answer.ring, in_order, reported_ms),
            outliers=self._roots.outliers,
            stale_copies=self._roots.stale_copies,
            unsettled=self._roots.unsettled,
            direct=tuple(node for node in self._silent if node in reports),
            events=events,
            traces=traces,
            outside=answer.outside,
            scanned=self._scanned,
            diagnosis=self._diagnoser.take(unreachable) if self._diagnoser else None,
        )

    @property
    def _wants_roots(self) -> bool:
        return self._polls_until_roots <= 0

    def _compare_roots(self, ring: Ring, reports: Sequence[NodeReport | None], now_ms: int) -> str:
        """The states of the partitions. Between comparisons they hold while the same nodes answer."""
        answering = ring.cluster_id, ring.epoch, [report and report.boot for report in reports]
        if self._wants_roots:
            self._compared = answering, self._roots.update(ring, reports, now_ms)
            self._polls_until_roots = ring.q // PARTITIONS_A_POLL
        compared, states = self._compared
        if compared != answering:
            self._polls_until_roots = 0
            return ""
        self._polls_until_roots -= 1
        return states

    def _scan(self, target: Target) -> None:
        begun = time.monotonic()
        with suppress(KvError), target.client() as client:
            finding = check_modes(client)
            self._scanned = () if finding.state == OK else (finding,)
        ended = time.monotonic()
        self._scan_due = ended + max(SCAN_PAUSE_S, (ended - begun) / SCAN_SHARE)

    def _status(
        self, client: Client, silent: Sequence[NodeId]
    ) -> tuple[m.ClusterReport, dict[NodeId, NodeReport]]:
        """Let one node collect the reports, and ask the silent nodes directly meanwhile. Raises
        `KvError`.
        """
        pump = client.admin.pump()
        session = pump.session
        request = m.Status(session.next_rid(), round(STATUS_S * 1000), roots=self._wants_roots)
        call = Call(request, session.now + REQUEST_S)
        session.start(call)
        direct = self._direct(client, silent)
        pump.finish((call,))
        if isinstance(call.outcome, m.ClusterReport):
            return call.outcome, direct
        if isinstance(call.outcome, KvError):
            raise call.outcome
        raise KvError("the node sent an unexpected answer")

    def _elsewhere(self, client: Client, error: KvError) -> m.ClusterReport:
        """Ask a few other nodes at once, because the first one does not answer. Raises `error`."""
        members = self._ring.members if self._ring is not None else ()
        away = {self._asked, *self._silent}
        others = [member.id for member in members if member.id not in away]
        if not others:
            raise error
        wait_ms = round(STATUS_S * 1000)
        outcomes = client.admin.ask_each(
            lambda rid, _: m.Status(rid, wait_ms, roots=self._wants_roots),
            others[:OTHERS],
            REQUEST_S,
        )
        for answer in outcomes.values():
            if isinstance(answer, m.ClusterReport) and not nonsense(answer):
                self._was.add(self._asked)  # it has just failed to answer: do not ask it again
                self._late = True
                return answer
        raise error

    def _connected(self) -> Client:
        if self._client is None:
            key = self._target.key_file() if self._target else None
            if self._cluster is not None and self._ring is not None:
                self._addresses = list(dict.fromkeys((*self._addresses, *self._cluster.addresses)))
            self._client = Client(",".join(self._addresses[:ADDRESSES_MAX]), REQUEST_S, key=key)
        return self._client

    def _direct(self, client: Client, silent: Sequence[NodeId]) -> dict[NodeId, NodeReport]:
        """Ask silent nodes for their own reports: they may be cut off only from other nodes."""
        if not silent:
            return {}
        outcomes = client.admin.ask_each(
            lambda rid, _: m.Status(rid, OWN_MS, roots=self._wants_roots), silent, DIRECT_S
        )
        found: dict[NodeId, NodeReport] = {}
        for node, outcome in outcomes.items():
            if (
                isinstance(outcome, m.ClusterReport)
                and not nonsense(outcome)
                and outcome.asked == node
            ):
                found |= {r.id: r for r in outcome.reports if r is not None and r.id == node}
        return found

    def _events(
        self, client: Client, reports: Mapping[NodeId, NodeReport]
    ) -> tuple[tuple[m.Event, ...], tuple[ExchangeTrace, ...]]:
        """Fetch the new events and traces of each node that reported. A restarted node counts its
        events from 1 again.
        """
        after = {}
        strangers = [report for node, report in reports.items() if node not in self._told]
        for node, report in reports.items():
            boot, number = self._told.setdefault(node, (report.boot, 0))
            after[node] = number if boot == report.boot else 0
        outcomes = client.admin.ask_each(
            lambda rid, node: m.Events(rid, after[node], traces=True), after, EVENTS_S
        )
        found: list[m.Event] = []
        traces: list[ExchangeTrace] = []
        for node, outcome in outcomes.items():
            if isinstance(outcome, m.EventList):
                events = [e for e in outcome.events if e.node == node and e.number > after[node]]
                events = list(takewhile(partial(_is_in, reports[node]), events))
                found += map(upgraded, events)
                traces += [trace for trace in outcome.traces if trace.node == node]
                last = max((e.number for e in events), default=after[node])
                self._told[node] = (reports[node].boot, last)
        if strangers:
            known = set(map(identity, found))
            found += [e for e in _before_start(client, strangers) if identity(e) not in known]
        traces.sort(key=lambda trace: trace.ended_ms)
        repairs = [trace for trace in traces if trace.keys_repaired][-TRACES_A_SAMPLE:]
        return tuple(found), tuple(repairs or traces[-1:])

    def _learn(self, ring: Ring) -> bool:
        """Remember the addresses of all members, in case the known ones disappear. Returns whether
        the members have changed.
        """
        known = self._ring
        if ring == known:
            return False
        if known is not None and known.cluster_id != ring.cluster_id:
            self._forget_cluster()
        self._ring = ring
        self._addresses = list(
            dict.fromkeys((*(member.address for member in ring.members), *self._addresses))
        )
        return known is not None and known.members != ring.members

    def _forget_cluster(self) -> None:
        """Another cluster answers at these addresses. Its nodes may have the same names."""
        self._told, self._acted = {}, []
        self._scanned, self._scan_due = (), 0.0
        self._polls_until_roots, self._compared = 0, (None, "")
        if self._diagnoser is not None:
            self._diagnoser.start_over()

    def _avoid(self, node: NodeId) -> None:
        """Ask this node last from now on."""
        self.close()
        ring = self._ring
        bad = ring.member(node) if ring is not None else None
        address = bad.address if bad is not None else self._addresses[0]
        self._addresses.sort(key=lambda each: each == address)

    def _local(self) -> tuple[tuple[NodeProcess, ...], tuple[Listed, ...]]:
        """List the processes of a local cluster and their faults."""
        from kvctl.local import processes
        from kvctl.local.ends import ending_faults
        from kvctl.render.faults import of_process

        if self._cluster is None:
            return (), ()
        cluster = self._cluster = self._cluster.reloaded()
        found = []
        for node in cluster.spec.nodes:
            process = cluster.process(node.name)
            if process is None:
                end = cluster.end_of(node.name)
                found.append(NodeProcess(node.name, GONE, ended="" if end is None else end[0]))
                continue
            state = HELD if processes.stopped(process) else RUNS
            found.append(NodeProcess(node.name, state, process.pid, processes.cpu_ms(process.pid)))
        faults: tuple[Listed, ...] = ()
        with suppress(OSError, msgspec.MsgspecError):
            is_any_gone = any(process.state == GONE for process in found)
            ending = ending_faults(cluster) if is_any_gone else ()
            faults = tuple(map(of_process, (*cluster.faults().faults, *ending)))
        return tuple(found), faults

    def _acts(self) -> list[m.Event]:
        """What was done to the processes of a local cluster since the last poll."""
        from kvctl.local.ends import happened

        if self._cluster is None:
            return []
        with suppress(OSError, msgspec.MsgspecError):
            acts = happened(self._cluster)
            new = [act for act in acts if act not in self._acted]
            self._acted = acts
            return new
        return []

    def close(self) -> None:
        """Close the connections. The next poll opens new ones."""
        if self._client is not None:
            self._client.close()
            self._client = None


class Sampler:
    """The thread that polls."""

    def __init__(self, poller: Poller, period_s: float = PERIOD_S) -> None:
        self._poller = poller
        self._period_s = period_s
        self._stop = threading.Event()
        self._now = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self, post: Post) -> None:
        """Start to poll. `post` is called in the thread."""
        self._thread = threading.Thread(target=self._run, args=(post,), name="sampler", daemon=True)
        self._thread.start()

    def poll_now(self) -> None:
        """Poll at once, because something has just changed."""
        self._now.set()

    def stop(self) -> None:
        """Stop the thread. A poll in progress ends by itself."""
        self._stop.set()
        self._now.set()
        if self._thread is not None:
            self._thread.join(STOP_S)

    def _run(self, post: Post) -> None:
        due = time.monotonic()
        try:
            while not self._stop.is_set():
                post(*self._poller.poll())
                due = max(due + self._period_s, time.monotonic())
                self._now.wait(due - time.monotonic())
                if self._now.is_set():
                    self._now.clear()
                    due = time.monotonic()
        finally:
            self._poller.close()
