"""Quorums: which partitions can be read and written now, on which side of a split, and after one
more failure. Pure.

Promises: `status`, `check`, plans, the dry run of a fault and the console take their figures from
here, so that they cannot disagree. Two nodes are on one side only if neither considers the other
down, so a dead link makes no sides. Never: counts a node that reports nothing, whose disk hangs, or
that is still refilling its disk or casts no votes yet; nor a link that no answer crosses in time.

Clients send their requests to an owner, and only an owner coordinates a write in mode `quorum`. So a
partition has a quorum if one of its owners reaches a majority of them.

    who considers whom down ─► sides ──┐
    bad links and disks (sickness.py) ─┴► whom each node reaches ─► for each partition, its best owner
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from operator import ge
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from kvctl.facts.health import protocols, reached, set_bits, unsure
from kvctl.facts.sentinels import named_nodes
from kvctl.facts.sickness import ClusterSickness, sickness_of
from kvctl.output import Json, natural_key, show
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.ring import Ring, majority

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


class Reach(NamedTuple):
    """Nodes that reach the same owners, as bit masks over the members of a ring."""

    nodes: int
    reach: int
    unsure: int = 0
    """The members that take writes and count for no quorum."""
    full: int = 0
    """The members that take no new data."""


class Obstacles(NamedTuple):
    """What keeps requests from owners on their own side, as bit masks over the members of a ring."""

    cut_off: Mapping[int, int] = {}
    """Member -> those that it does not reach."""
    hanging: int = 0
    """The members that neither store nor acknowledge a write."""


NO_OBSTACLES = Obstacles()


class _Coordinator(NamedTuple):
    """A node that can coordinate requests."""

    side: int
    voters: int
    """The members that it reaches and that count for quorums."""
    with_room: int
    """How many members it reaches that take new data."""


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
    able = sum(1 << i for i, r in enumerate(reports) if r and (r.writable or r.disk_full))
    weak = sum(1 << i for i, r in enumerate(reports) if r is not None and unsure(r))
    full = sum(1 << i for i, r in enumerate(reports) if r is not None and r.disk_full)
    reach = reached(ring, reports)
    groups = [group._replace(full=full) for group in grouped(reach, able, weak)]
    sickness, cut = _within_and_between_sides(ring, reach, sickness_of(reports))
    quorums = quorums_among(ring, groups, obstacles_of(ring, sickness))
    quorums = replace(
        quorums,
        mixed=bool(protocols(reports)),
        sickness=sickness,
        cut=cut,
        named=next(iter(named_nodes(filter(None, reports))), ""),
    )
    return _with_costs(ring, groups, quorums) if sickness else quorums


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


def _with_costs(ring: Ring, groups: Sequence[Reach], quorums: Quorums) -> Quorums:
    """Add what the bad links and disks cost besides quorums."""
    lost, obstacles = frozenset(quorums.lost_partitions), obstacles_of(ring, quorums.sickness)
    for_reads = quorums_among(ring, groups, obstacles._replace(hanging=0))
    prompt = quorums_among(ring, groups, obstacles_of(ring, quorums.sickness, also_slow=True))
    coordinators = _coordinators(groups, obstacles)
    answering = {node for group in groups for node in set_bits(group.nodes)}
    named = None if quorums.split or quorums.named_hangs else _indexes(ring).get(quorums.named)
    by_owners: defaultdict[tuple[int, ...], set[int]] = defaultdict(set)
    for partition, owners in enumerate(ring.owners):
        by_owners[owners].add(partition)
    without_puts: set[int] = set()
    lost_to_named: set[int] = set()
    bridged: set[int] = set()
    for owners, partitions in by_owners.items():
        mask, need = _mask(owners), majority(len(owners))
        # Clients turn to another node only if no owner answers.
        asked = answering.intersection(owners) or answering
        if all(coordinators[node].with_room < need for node in asked & coordinators.keys()):
            without_puts |= partitions
        if partitions <= lost:
            if any((each.voters & mask).bit_count() >= need for each in coordinators.values()):
                bridged |= partitions
        elif named in answering and not _serves(named, owners, coordinators, obstacles):
            lost_to_named |= partitions
    return replace(
        quorums,
        readable=lost.difference(for_reads.lost_partitions),
        bridged=frozenset(bridged),
        unreliable=frozenset(prompt.lost_partitions) - lost,
        without_puts=frozenset(without_puts),
        lost_to_named=frozenset(lost_to_named),
    )


def _serves(
    node: int,
    owners: Sequence[int],
    coordinators: Mapping[int, _Coordinator],
    obstacles: Obstacles,
) -> bool:
    """Whether a request that enters at this node gets a quorum. An owner forwards none."""
    mask, cut_off = _mask(owners), obstacles.cut_off.get(node, 0)
    asked = [node] if node in owners else [node, *set_bits(mask & ~cut_off)]
    return node in coordinators and any(
        (coordinators[each].voters & mask).bit_count() >= majority(len(owners))
        for each in asked
        if each in coordinators
    )


def obstacles_of(ring: Ring, sickness: ClusterSickness, *, also_slow: bool = False) -> Obstacles:
    """The links and disks that miss a request's deadline. `also_slow` adds those that may miss it."""
    if not sickness:
        return NO_OBSTACLES
    index = _indexes(ring)
    cut_off: dict[int, int] = {}
    for link in sickness.links:
        if (also_slow or not link.is_usable) and index.keys() >= set(link.ends):
            first, second = (index[end] for end in link.ends)
            cut_off[first] = cut_off.get(first, 0) | 1 << second
            cut_off[second] = cut_off.get(second, 0) | 1 << first
    hanging = {disk.node for disk in sickness.disks if also_slow or disk.hangs}
    return Obstacles(cut_off, _mask(index[node] for node in hanging & index.keys()))


def quorums_if_up(
    ring: Ring, up: Collection[int], sickness: ClusterSickness = NO_SICKNESS
) -> Quorums:
    """Find the quorums if these members are up and on one side."""
    everyone = _mask(up)
    groups = [Reach(everyone, everyone)] if up else []
    return quorums_among(ring, groups, obstacles_of(ring, sickness))


def _indexes(ring: Ring) -> dict[str, int]:
    return {member.id: i for i, member in enumerate(ring.members)}


def _mask(members: Iterable[int]) -> int:
    return sum(1 << i for i in members)


def grouped(reach: dict[int, int], able: int = -1, unsure: int = 0) -> list[Reach]:
    """Put together the nodes that reach the same others.

    Only members in `able` count as owners. Those in `unsure` take writes, and count for no quorum.
    """
    groups: dict[int, int] = {}
    for node, mask in reach.items():
        groups[mask] = groups.get(mask, 0) | 1 << node
    return [Reach(nodes, mask & able, unsure) for mask, nodes in groups.items()]


def quorums_among(
    ring: Ring, groups: Sequence[Reach], obstacles: Obstacles = NO_OBSTACLES
) -> Quorums:
    """Find the quorums if the nodes of each group can ask the owners in its reach."""
    coordinators = _coordinators(groups, obstacles)
    need = tuple(majority(len(each)) for each in ring.owners)
    served = [0] * len(groups)
    fatal = [0] * len(ring.members)
    live = {}
    lost = away = 0
    # Many partitions have the same owners. Each list of them is judged once.
    for owners, partitions in Counter(ring.owners).items():
        live[owners], serving, victims = _judge(owners, coordinators)
        lost += 0 if serving else partitions
        away += partitions if victims else 0
        for victim in victims:
            fatal[victim] += partitions
        for side in serving:
            served[side] += partitions
    w = max(need)
    accepting = {each.side for each in coordinators.values() if each.with_room >= w}
    return Quorums(
        live=tuple(live[owners] for owners in ring.owners),
        need=need,
        sides=tuple(
            Side(
                nodes=tuple(ring.members[i].id for i in set_bits(group.nodes)),
                served=served[side],
                accepts_puts=side in accepting,
            )
            for side, group in enumerate(groups)
        ),
        one_failure_away=away,
        margin=(ring.q - lost - max(fatal, default=0)) / ring.q,
        writable=bool(accepting),
    )


def _coordinators(groups: Sequence[Reach], obstacles: Obstacles) -> dict[int, _Coordinator]:
    """A node whose disk hangs is none: clients pass it by, and some of its replies wait for that disk."""
    found = {}
    for side, group in enumerate(groups):
        for node in set_bits(group.nodes & ~obstacles.hanging):
            reach = group.reach & ~obstacles.hanging & ~obstacles.cut_off.get(node, 0)
            with_room = (reach & ~group.full).bit_count()
            found[node] = _Coordinator(side, reach & ~group.unsure, with_room)
    return found


class _Judged(NamedTuple):
    """What holds for all partitions with the same owners."""

    best: int
    serving: set[int]
    """The sides that have a quorum."""
    victims: list[int]
    """The nodes whose failure would take the last quorum."""


def _judge(owners: Sequence[int], coordinators: Mapping[int, _Coordinator]) -> _Judged:
    mask, need = _mask(owners), majority(len(owners))
    best, serving, fatal = 0, set(), -1
    for owner in owners:
        coordinator = coordinators.get(owner)
        if coordinator is None:
            continue
        voters = coordinator.voters & mask
        have = voters.bit_count()
        best = max(best, have)
        if have >= need:
            serving.add(coordinator.side)
            # This owner needs itself, and each voter if it has none to spare. The partition loses
            # its quorum with a node that all its serving owners need.
            fatal &= 1 << owner | (voters if have == need else 0)
    return _Judged(best, serving, set_bits(fatal) if serving else [])
