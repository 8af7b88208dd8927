"""Quorums: which partitions can be read and written now, on which side of a split, and after one
more failure. Pure.

Promises: `status`, `check`, plans, the dry run of a fault and the console take their figures from
here, so that they cannot disagree. Two nodes reach each other only if neither considers the other
down. Never: counts a node that reports nothing, or one that is still refilling its disk or casts no
votes yet: a quorum with it serves mode `eventual`, and fails the other modes.

    who reaches whom ─► groups of nodes that reach the same others ─► for each partition, the group
                                                                     that has most of its owners
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from operator import ge
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from kvctl.facts.health import protocols, reached, set_bits, unsure
from kvctl.output import Json, natural_key
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.ring import Ring, majority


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
    """For each partition, how many owners the best placed node reaches."""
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

    @property
    def with_room(self) -> int:
        """How many members in reach take new data."""
        return (self.reach & ~self.full).bit_count()

    @property
    def sure(self) -> int:
        """The members in reach that count for quorums."""
        return self.reach & ~self.unsure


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
    """Find the quorums from what each node reports about the others."""
    able = sum(1 << i for i, r in enumerate(reports) if r and (r.writable or r.disk_full))
    weak = sum(1 << i for i, r in enumerate(reports) if r is not None and unsure(r))
    full = sum(1 << i for i, r in enumerate(reports) if r is not None and r.disk_full)
    groups = grouped(reached(ring, reports), able, weak)
    quorums = quorums_among(ring, [group._replace(full=full) for group in groups])
    return replace(quorums, mixed=True) if protocols(reports) else quorums


def quorums_if_up(ring: Ring, up: Collection[int]) -> Quorums:
    """Find the quorums if these members are up and reach each other."""
    everyone = sum(1 << i for i in up)
    return quorums_among(ring, [Reach(everyone, everyone)] if up else [])


def grouped(reach: dict[int, int], able: int = -1, unsure: int = 0) -> list[Reach]:
    """Put together the nodes that reach the same others.

    Only members in `able` count as owners. Those in `unsure` take writes, and count for no quorum.
    """
    groups: dict[int, int] = {}
    for node, mask in reach.items():
        groups[mask] = groups.get(mask, 0) | 1 << node
    return [Reach(nodes, mask & able, unsure) for mask, nodes in groups.items()]


def quorums_among(ring: Ring, groups: Sequence[Reach]) -> Quorums:
    """Find the quorums if the nodes of each group can ask the owners in its reach."""
    owners = [sum(1 << o for o in each) for each in ring.owners]
    need = tuple(majority(len(each)) for each in ring.owners)
    # Many partitions have the same owners. Each set of them is judged once.
    judged = {pair: _judge(*pair, groups) for pair in set(zip(owners, need, strict=True))}
    served = [0] * len(groups)
    fatal = [0] * len(ring.members)
    lost = away = 0
    for pair in zip(owners, need, strict=True):
        best, serving, victims = judged[pair]
        lost += best < pair[1]
        away += bool(victims)
        for victim in victims:
            fatal[victim] += 1
        for group in serving:
            served[group] += 1
    return Quorums(
        live=tuple(judged[pair].best for pair in zip(owners, need, strict=True)),
        need=need,
        sides=tuple(
            Side(
                nodes=tuple(ring.members[i].id for i in set_bits(group.nodes)),
                served=count,
                accepts_puts=group.with_room >= max(need),
            )
            for group, count in zip(groups, served, strict=True)
        ),
        one_failure_away=away,
        margin=(ring.q - lost - max(fatal, default=0)) / ring.q,
        writable=any(group.with_room >= max(need) for group in groups),
    )


class _Judged(NamedTuple):
    """What holds for all partitions with the same owners."""

    best: int
    serving: tuple[int, ...]
    victims: tuple[int, ...]
    """The nodes whose failure would take the last quorum."""


def _judge(owners: int, need: int, groups: Iterable[Reach]) -> _Judged:
    best, serving, fatal = 0, [], -1
    for i, group in enumerate(groups):
        have = (group.sure & owners).bit_count()
        best = max(best, have)
        if have >= need:
            serving.append(i)
            # This group loses the quorum with any owner if it has none to spare, and with its node
            # if it has only one. The partition loses it with a node that all its groups need.
            needed = group.sure & owners if have == need else 0
            fatal &= needed | (group.nodes if group.nodes.bit_count() == 1 else 0)
    return _Judged(best, tuple(serving), tuple(set_bits(fatal)) if serving else ())
