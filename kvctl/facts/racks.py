"""Racks: what the loss of each one would cost, what helps, and where a new node is of use. Pure.

Promises: a loss follows from the ring, so it holds for a planned ring as for the present one. Never:
looks at who is up now: `quorums.py` does.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kvctl.output import Json, show, tally
from kvnode.protocol.availability import ReachTable, mask_of
from kvnode.protocol.checks import changed_rack
from kvnode.protocol.requests import ClusterReport, Racks
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.shares import exact_shares, rack_limit, racks_suffice

UPDATE_RACKS = "kvctl cluster plan --update-racks"


class RackLoss(Struct, frozen=True):
    """A rack, and what would be left without it."""

    rack: str
    """Its name. Members without a rack count as one rack with an empty name."""
    nodes: tuple[str, ...]
    without_quorum: int
    """How many partitions would have no majority of their owners."""
    without_copy: int
    """How many of those would have no owner at all."""

    @property
    def name(self) -> str:
        """Its name, for people."""
        return show(self.rack) or "(none)"

    @property
    def cost_text(self) -> str:
        """What its loss would cost, in a few words."""
        if not self.without_quorum:
            return "no quorum"
        gone = f", and {self.without_copy:,} all their copies" * bool(self.without_copy)
        return f"{tally(self.without_quorum, 'partition')} their quorum{gone}"


def rack_losses(ring: Ring) -> list[RackLoss]:
    """Each rack that holds a copy, by name. Empty if no member names a rack."""
    if not any(member.rack for member in ring.members):
        return []
    losses = []
    for rack in sorted({ring.members[i].rack for owners in ring.owners for i in owners}):
        inside = {i for i, member in enumerate(ring.members) if member.rack == rack}
        outside = mask_of(range(len(ring.members))) & ~mask_of(inside)
        states = ReachTable.among(outside).states(ring.owners)
        losses.append(
            RackLoss(
                rack,
                tuple(ring.members[i].id for i in sorted(inside)),
                sum(state.is_lost for state in states),
                sum(not state.reached for state in states),
            )
        )
    return losses


def racks_text(losses: Sequence[RackLoss]) -> str:
    """Whether each rack can be lost, in a sentence. Empty without racks."""
    costly = [
        f"losing rack {loss.name} costs {loss.cost_text}" for loss in losses if loss.without_quorum
    ]
    names = ", ".join(loss.name for loss in losses)
    return "; ".join(costly) or (
        f"quorums survive the loss of any one of the racks {names}" if losses else ""
    )


def changed_racks(cluster: ClusterReport) -> Racks:
    """The members that run with another `--rack` than the ring has. One without the flag keeps its rack."""
    return tuple(
        (member.id, rack)
        for member, report in zip(cluster.ring.members, cluster.reports, strict=True)
        if report and (rack := changed_rack(member, report))
    )


def changed_racks_text(cluster: ClusterReport, ring: Ring) -> str:
    """Both racks of each such member, unless this ring, which may be a planned one, has the new rack."""
    return "; ".join(
        f"{node} runs in rack {show(rack)}, but the ring has {show(member.rack) or 'none'}"
        for node, rack in changed_racks(cluster)
        if (member := ring.member(node)) and member.rack != rack
    )


def actual_ring(cluster: ClusterReport) -> Ring:
    """The ring, with each member in the rack in which it runs."""
    return cluster.ring.with_racks(changed_racks(cluster))


def staying(ring: Ring) -> list[Member]:
    """The members that are not leaving."""
    return [member for member in ring.members if member.id not in ring.leaving]


def racks_advice(ring: Ring) -> str:
    """What lets any one rack be lost, for a ring in which one cannot."""
    members = staying(ring)
    copies = min(ring.n, len(members))
    if unnamed := [show(member.id) for member in members if not member.rack]:
        return f"restart {', '.join(unnamed)} with --rack"
    if racks_suffice(members, copies):
        return "kvctl cluster plan"
    racks = -(-copies // rack_limit(copies))
    return f"join nodes of other racks: {copies} copies need {racks} racks"


def busiest(members: Sequence[Member], n: int) -> tuple[str, float]:
    """The rack whose members own the most for their weight, and how many such members would share all
    copies. Where racks go before balance, that is fewer than there are.
    """
    copies = min(n, len(members))
    weight = sum(member.weight for member in members) / len(members)
    loads = [
        (float(share) * weight / member.weight, member.rack)
        for member, share in zip(members, exact_shares(members, 1, copies), strict=True)
        if member.weight
    ]
    load, rack = max(loads, key=lambda pair: pair[0], default=(copies / len(members), ""))
    return rack, copies / load


def racks_json(losses: Sequence[RackLoss]) -> Json:
    """The same for programs."""
    return [
        {
            "rack": loss.rack,
            "nodes": list(loss.nodes),
            "without_quorum": loss.without_quorum,
            "without_copy": loss.without_copy,
        }
        for loss in losses
    ]
