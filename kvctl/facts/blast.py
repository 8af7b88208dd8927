"""The blast radius of a fault: which partitions would lose their quorum. Pure.

Promises: every figure follows from the ring, from who is up, from the faults, and from the bad links
and disks that the nodes have measured. Never: guesses
what is slow. Whatever may take longer than a request counts as lost.

A partition has a quorum while one of its owners can talk, in both directions, to a majority of them.
Nodes that hear of each other through a third one are on one side.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct

from kvctl.facts.quorums import NO_SICKNESS, Quorums, quorums_among
from kvctl.facts.sickness import ClusterSickness
from kvctl.output import Object
from kvnode.protocol.availability import ReachTable, mask_of_names, set_bits
from kvnode.protocol.faultkinds import FAULT_KINDS, QuorumLoss
from kvnode.protocol.faults import Fault
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NodeId


class Blast(Struct, frozen=True):
    """What a fault would change."""

    q: int
    before: Quorums
    after: Quorums

    @property
    def newly_lost(self) -> list[int]:
        """The partitions that have a quorum now and would have none."""
        return sorted(set(self.after.lost_partitions) - set(self.before.lost_partitions))

    @property
    def risk(self) -> str:
        """What the fault would break, as a sentence. Empty if every partition keeps its quorum."""
        lost = len(self.newly_lost)
        return f"{lost} of {self.q} partitions would lose their quorum" if lost else ""

    @property
    def outlook(self) -> str:
        """What the next failure would break after this fault, as a sentence. Empty if that is no
        more than now.
        """
        away = self.after.one_failure_away
        more = away > self.before.one_failure_away
        return f"{away} of {self.q} partitions would be one failure away from that" * more

    def json(self) -> Object:
        """The object that `--dry-run -o json` shows."""
        return {
            "partitions": self.q,
            "lose_quorum": self.newly_lost,
            "lose_quorum_count": len(self.newly_lost),
            "margin_before": round(self.before.margin, 4),
            "margin": round(self.after.margin, 4),
            "quorums_before": self.before.json(),
            "quorums": self.after.json(),
            "sides": self.after.sides_json(),
        }

    def lines(self) -> list[str]:
        """The lines that `--dry-run` shows to people."""
        return [
            self.risk or "every partition keeps a quorum of its owners on some side",
            *((*self.after.side_texts, self.after.puts_text) if self.after.split else ()),
            f"quorums after it: {self.after.counts} (now {self.before.counts})",
        ]


def blast(
    ring: Ring,
    up: Collection[str],
    there: Sequence[Fault],
    new: Fault,
    unsure: Collection[str] = (),
    sickness: ClusterSickness = NO_SICKNESS,
) -> Blast:
    """What this fault would change, in addition to the faults that are in force.

    `unsure` are the nodes that count for no quorum yet, as `health.unsure_of` finds them.
    """
    return Blast(
        ring.q,
        reach(ring, up, there, unsure, sickness),
        reach(ring, up, [*there, new], unsure, sickness),
    )


def loss(
    ring: Ring,
    up: Collection[str],
    there: Sequence[Fault],
    nodes: Iterable[str],
    unsure: Collection[str] = (),
    sickness: ClusterSickness = NO_SICKNESS,
) -> Blast:
    """What would change if these nodes were down."""
    after = reach(ring, set(up).difference(nodes), there, unsure, sickness)
    return Blast(ring.q, reach(ring, up, there, unsure, sickness), after)


def reach(
    ring: Ring,
    up: Collection[str],
    faults: Sequence[Fault],
    unsure: Collection[str] = (),
    sickness: ClusterSickness = NO_SICKNESS,
) -> Quorums:
    """The quorums while these nodes are up and these faults are in force."""
    names = [member.id for member in ring.members]
    down = {node for fault in _costing(faults, QuorumLoss.REPLICA) for node in fault.nodes}
    unfit = {node for fault in _costing(faults, QuorumLoss.COORDINATOR) for node in fault.nodes}
    cuts = _costing(faults, QuorumLoss.LINK)
    working = [i for i, name in enumerate(names) if name in up and name not in down]
    masks = {i: 1 << i for i in working}
    for i in working:
        for j in working:
            if i != j and not any(_separates(fault, names[i], names[j]) for fault in cuts):
                masks[i] |= 1 << j
    sides = {i: _side_of(i, masks) for i in working if names[i] not in unfit}
    table = ReachTable({i: masks[i] for i in sides}, mask_of_names(ring, unsure))
    return quorums_among(ring, sickness.hinder(ring, table), sides)


def _side_of(node: int, masks: Mapping[int, int]) -> int:
    """The nodes that this one reaches, directly or through others."""
    side, visited = masks[node], 1 << node
    while unvisited := side & ~visited:
        visited = side
        for other in set_bits(unvisited):
            side |= masks[other]
    return side


def _costing(faults: Iterable[Fault], loses: QuorumLoss) -> list[Fault]:
    """The faults that are strong enough to cost a quorum this, as their rows say."""
    found = []
    for fault in faults:
        kind = FAULT_KINDS.get(fault.kind)
        cost = kind.cost if kind else None
        if cost and cost.loses is loses and abs(fault.amount) >= cost.from_amount:
            found.append(fault)
    return found


def _separates(fault: Fault, one: NodeId, other: NodeId) -> bool:
    """Whether a fault is on the link between two nodes, in either direction."""
    return fault.strikes(one, other) or fault.strikes(other, one)
