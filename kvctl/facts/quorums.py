"""Quorums: which partitions can be read and written now, on which side of a split, and after one
more failure. Pure.

Promises: `status`, `check`, plans, the dry run of a fault and the console take their figures from
here, so that they cannot disagree. Two nodes are on one side only if neither considers the other
down, so a dead link makes no sides. Never: counts a node that reports nothing, whose disk hangs, or
that is still refilling its disk or casts no votes yet; nor a link that no answer crosses in time.

    who considers whom down ─► sides ──┐
    bad links and disks (sickness.py) ─┴► a `ReachTable` ─► kvnode/protocol/availability.py
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from operator import ge

from msgspec import Struct
from msgspec.structs import replace

from kvctl.facts.health import protocols, reached
from kvctl.facts.sentinels import named_nodes
from kvctl.facts.sickness import ClusterSickness, sickness_of
from kvctl.output import Json, natural_key, show
from kvnode.protocol.availability import (
    PartitionState,
    ReachTable,
    is_abstaining,
    mask_of,
    set_bits,
    takes_part,
)
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.ring import Ring

NO_SICKNESS = ClusterSickness()


class Side(Struct, frozen=True):
    """Nodes that all reach the same other nodes. If there are several sides, the network is split."""

    nodes: tuple[str, ...]
    served: int
    """How many partitions have a quorum on this side."""
    accepts_puts: bool = True
    """Whether puts are accepted here in mode `eventual`. That takes W nodes, owners or not."""


class Quorums(Struct, frozen=True):
    """Which partitions have a quorum. Each one is lost, one failure away from that, or safe."""

    live: tuple[int, ...] = ()
    """For each partition, how many owners the best placed one of them reaches."""
    need: tuple[int, ...] = ()
    """For each partition, how many owners are a majority."""
    sides: tuple[Side, ...] = ()
    one_failure_away: int = 0
    """How many partitions have a quorum that the failure of one certain node would take."""
    margin: float = 0.0
    """The share of partitions that still have a quorum after the worst further node failure."""
    writable: bool = False
    """Whether any side accepts puts in mode `eventual`."""
    mixed: bool = False
    """Whether members speak different protocols. Then that divides them, and not the network."""
    sickness: ClusterSickness = NO_SICKNESS
    """The bad links and slow disks. In a split, without the links between its sides."""
    cut: ClusterSickness = NO_SICKNESS
    """The links between the sides."""
    readable: frozenset[int] = frozenset()
    """The partitions that lack a quorum only for writes, because disks hang."""
    bridged: frozenset[int] = frozenset()
    """The lost partitions of which a node that is no owner still reaches a majority."""
    unreliable: frozenset[int] = frozenset()
    """The partitions whose quorum needs a slow or lossy link, or a slow disk."""
    without_puts: frozenset[int] = frozenset()
    """The partitions in which bad links or disks fail even the puts in mode `eventual`."""
    named: str = ""
    """The node that most Sentinel ports name."""
    lost_to_named: frozenset[int] = frozenset()
    """The partitions that have a quorum, but not for the clients of that node."""

    @property
    def served(self) -> int:
        """How many partitions have a quorum on some side."""
        return sum(map(ge, self.live, self.need))

    @property
    def lost(self) -> int:
        """How many partitions have no quorum on any side."""
        return len(self.live) - self.served

    @property
    def lost_partitions(self) -> list[int]:
        """The partitions that have no quorum on any side."""
        pairs = zip(self.live, self.need, strict=True)
        return [partition for partition, (have, need) in enumerate(pairs) if have < need]

    @property
    def safe(self) -> int:
        """How many partitions keep their quorum whichever single node fails next."""
        return self.served - self.one_failure_away

    @property
    def split(self) -> bool:
        """Whether the network keeps nodes that answer from reaching each other."""
        return len(self.sides) > 1 and not self.mixed

    @property
    def counts(self) -> str:
        """The three counts, for people."""
        return counts_text(self.lost, self.one_failure_away, self.safe)

    @property
    def side_texts(self) -> list[str]:
        """What each side can serve, for people."""
        return [side_text(side.nodes, side.served, len(self.live)) for side in self.sides]

    @property
    def puts_text(self) -> str:
        """Which sides accept puts in mode `eventual`, for people."""
        return puts_text([(side.nodes, side.accepts_puts) for side in self.sides])

    @property
    def still_works(self) -> str:
        """What becomes of reads, and of puts in mode `eventual`, where quorums are lost."""
        if not self.writable:
            puts = "nothing can be written"
        elif self.without_puts:
            puts = f"puts in mode eventual fail in {len(self.without_puts)} partitions"
        else:
            puts = "puts in mode eventual are accepted"
        if len(self.bridged) == self.lost and not self.readable:
            detour = "reads and strong writes work only through other nodes"
            return f"quorum writes fail there; {detour}; {puts}"
        if not self.readable:
            return f"quorum and strong reads and writes fail there; {puts}"
        some = "" if len(self.readable) == self.lost else f" in {len(self.readable)} of them"
        return f"quorum and strong writes fail there; reads work{some}; {puts}"

    @property
    def named_hangs(self) -> bool:
        """Whether the named node's disk hangs. It serves only what the other owners can commit alone."""
        return any(disk.hangs and disk.node == self.named for disk in self.sickness.disks)

    @property
    def doubts(self) -> list[str]:
        """Why requests may fail in partitions that have a quorum, for people."""
        doubts = []
        if self.lost_to_named:
            doubts.append(
                f"clients of the named node {show(self.named)} get no quorum in "
                f"{len(self.lost_to_named)} partitions"
            )
        if self.named_hangs:
            doubts.append(
                f"requests through the named node {show(self.named)} may time out, as its disk hangs"
            )
        if self.unreliable:
            doubts.append(
                f"requests may time out in {len(self.unreliable)} partitions, "
                "whose quorum needs a bad link or a slow disk"
            )
        return doubts

    def sickness_json(self) -> dict[str, Json]:
        """The bad links and disks and what they cost, as `status` has them in JSON."""
        return {
            "links": [link.json() for link in (*self.sickness.links, *self.cut.links)],
            "disks": [disk.json() for disk in self.sickness.disks],
            "lost_but_readable": len(self.readable),
            "unreliable": len(self.unreliable),
            "without_eventual_puts": len(self.without_puts),
            "lost_to_named_node": len(self.lost_to_named),
        }

    def sides_json(self) -> list[dict[str, Json]]:
        """The sides, as every command has them in JSON."""
        return [
            {
                "nodes": side.nodes,
                "served": side.served,
                "without_quorum": len(self.live) - side.served,
                "accepts_puts": side.accepts_puts,
            }
            for side in self.sides
        ]

    def json(self) -> dict[str, int]:
        """The three counts, as every command has them in JSON."""
        return {"lost": self.lost, "one_failure_away": self.one_failure_away, "safe": self.safe}


def counts_text(lost: int, one_failure_away: int, safe: int) -> str:
    """The counts of partitions by their quorum, in the words that every command uses."""
    return f"{lost} lost, {one_failure_away} one failure away, {safe} safe"


def side_text(nodes: Sequence[str], served: int, q: int) -> str:
    """What one side of a split can serve, in the words that every command uses."""
    return f"{','.join(sorted(nodes, key=natural_key))} can serve {served} of {q} partitions"


def puts_text(sides: Sequence[tuple[Sequence[str], bool]]) -> str:
    """Which sides of a split accept puts in mode `eventual`, in the words that every command uses."""
    accepting = [",".join(sorted(nodes, key=natural_key)) for nodes, accepts in sides if accepts]
    if len(accepting) == len(sides):
        return "every side accepts puts in mode eventual"
    if not accepting:
        return "no side accepts puts"
    return f"only {' and '.join(accepting)} accept puts in mode eventual"


def of_cluster(cluster: ClusterReport) -> Quorums:
    """Find the quorums from the reports of a cluster."""
    return quorums_of(cluster.ring, cluster.reports)


def quorums_of(ring: Ring, reports: Sequence[NodeReport | None]) -> Quorums:
    """Find the quorums from what each node reports about the others, and has measured."""
    answering = {place: report for place, report in enumerate(reports) if report is not None}
    able = mask_of(place for place, report in answering.items() if takes_part(report))
    abstaining = mask_of(place for place, report in answering.items() if is_abstaining(report))
    full = mask_of(place for place, report in answering.items() if report.disk_full)
    sides = reached(ring, reports)
    table = ReachTable({place: side & able for place, side in sides.items()}, abstaining)
    sickness, cut = _within_and_between_sides(ring, sides, sickness_of(reports))
    quorums = replace(
        quorums_among(ring, sickness.hinder(ring, table), sides, full),
        mixed=bool(protocols(reports)),
        sickness=sickness,
        cut=cut,
        named=next(iter(named_nodes(answering.values())), ""),
    )
    return _with_costs(ring, table, full, quorums) if sickness else quorums


def _within_and_between_sides(
    ring: Ring, reach: Mapping[int, int], sickness: ClusterSickness
) -> tuple[ClusterSickness, ClusterSickness]:
    index = _indexes(ring) if sickness.links else {}
    within, between = [], []
    for link in sickness.links:
        sender, receiver = (index.get(end) for end in link.ends)
        if sender is None or receiver is None:
            continue
        if reach.get(sender, 0) >> receiver & 1:
            within.append(link)
        else:
            between.append(link)
    return ClusterSickness(tuple(within), sickness.disks), ClusterSickness(tuple(between))


def _with_costs(ring: Ring, sound: ReachTable, full: int, quorums: Quorums) -> Quorums:
    """Add what the bad links and disks cost besides quorums. `sound` is the table without them."""
    sickness, lost = quorums.sickness, frozenset(quorums.lost_partitions)
    table = sickness.hinder(ring, sound)
    answering = mask_of(sound.reach)
    named = None if quorums.split or quorums.named_hangs else _indexes(ring).get(quorums.named)
    by_state: defaultdict[PartitionState, set[int]] = defaultdict(set)
    for partition, state in enumerate(table.states(ring.owners)):
        by_state[state].add(partition)
    without_puts: set[int] = set()
    lost_to_named: set[int] = set()
    bridged: set[int] = set()
    for state, partitions in by_state.items():
        # Clients turn to another node only if no owner answers.
        asked = set_bits(answering & state.owners or answering)
        if all(_with_room(table, node, full) < state.needed for node in asked):
            without_puts |= partitions
        if state.is_lost:
            if any(table.has_majority(node, state) for node in table.reach):
                bridged |= partitions
        elif named is not None and named in sound.reach and not table.serves(named, state):
            lost_to_named |= partitions
    # The other owners may differ there, and a read would have to write.
    refilling = {p for p, owners in enumerate(ring.owners) if mask_of(owners) & sound.abstaining}
    return replace(
        quorums,
        readable=lost
        - _lost(ring, ClusterSickness(sickness.links).hinder(ring, sound))
        - refilling,
        bridged=frozenset(bridged),
        unreliable=_lost(ring, sickness.hinder(ring, sound, also_slow=True)) - lost,
        without_puts=frozenset(without_puts),
        lost_to_named=frozenset(lost_to_named),
    )


def _lost(ring: Ring, table: ReachTable) -> frozenset[int]:
    return frozenset(p for p, state in enumerate(table.states(ring.owners)) if state.is_lost)


def _with_room(table: ReachTable, node: int, full: int) -> int:
    """How many members that take new data a node reaches, owners or not."""
    return (table.reach.get(node, 0) & ~full).bit_count()


def _indexes(ring: Ring) -> dict[str, int]:
    return {member.id: i for i, member in enumerate(ring.members)}


def quorums_if_up(
    ring: Ring, up: Collection[int], sickness: ClusterSickness = NO_SICKNESS
) -> Quorums:
    """Find the quorums if these members are up and on one side."""
    table = ReachTable.among(mask_of(up))
    return quorums_among(ring, sickness.hinder(ring, table), table.reach)


def quorums_among(
    ring: Ring, table: ReachTable, sides: Mapping[int, int], full: int = 0
) -> Quorums:
    """Sum up the states of all partitions.

    `sides` has for each node the members that it hears of, and `full` those that take no new data.
    """
    states = table.states(ring.owners)
    counted = Counter(states)
    fatal: Counter[int] = Counter()
    for state, partitions in counted.items():
        fatal.update(dict.fromkeys(set_bits(state.critical), partitions))
    by_side: defaultdict[int, list[int]] = defaultdict(list)
    for node, side in sides.items():
        by_side[side].append(node)
    w = max(state.needed for state in counted)
    found = tuple(
        Side(
            nodes=tuple(ring.members[node].id for node in sorted(nodes)),
            served=sum(n for state, n in counted.items() if state.serving & mask_of(nodes)),
            accepts_puts=any(_with_room(table, node, full) >= w for node in nodes),
        )
        for nodes in by_side.values()
    )
    served = sum(n for state, n in counted.items() if not state.is_lost)
    return Quorums(
        live=tuple(state.reached for state in states),
        need=tuple(state.needed for state in states),
        sides=found,
        one_failure_away=sum(n for state, n in counted.items() if state.critical),
        margin=(served - max(fatal.values(), default=0)) / ring.q,
        writable=any(side.accepts_puts for side in found),
    )
