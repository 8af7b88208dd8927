"""Sides: how many puts each side of a network partition could still serve.

Promises: only puts count whose whole time lay within the partition.
Never: judges: the expectations of a scenario do.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from kvnode.protocol.messages import Put, Written
from kvnode.sim.cases.case import Case, PlannedFault
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, Tenths, tenths

SETTLES_MS = 500
"""How long after its beginning a partition may not be in force everywhere."""


class PartitionSide(Struct, frozen=True, kw_only=True):
    """One side of one partition."""

    nodes: tuple[str, ...]
    minor: bool
    """Whether the other side has more nodes."""
    puts: int
    acked: int


def sides(case: Case, calls: Iterable[Call]) -> list[PartitionSide]:
    """Both sides of every partition that cuts both ways, ordered by time."""
    calls = [call for call in calls if isinstance(call.ask, Put) and call.ask.value is not None]
    return [
        _side(case, cut, mine, theirs, calls)
        for cut in case.faults
        if cut.kind == "partition" and not cut.one_way
        for mine, theirs in ((cut.nodes, cut.others), (cut.others, cut.nodes))
    ]


def _side(
    case: Case,
    cut: PlannedFault,
    mine: tuple[str, ...],
    theirs: tuple[str, ...],
    puts: Iterable[Call],
) -> PartitionSide:
    begins = _at(cut.at_ms + SETTLES_MS)
    ends = _at(min(cut.at_ms + cut.lasts_ms, case.lasts_ms) - case.load.timeout_ms)
    asked = [call for call in puts if call.node in mine and begins <= call.invoked <= ends]
    acked = sum(isinstance(call.result, Written) for call in asked)
    return PartitionSide(nodes=mine, minor=len(mine) < len(theirs), puts=len(asked), acked=acked)


def _at(ms: int) -> Tenths:
    return START + tenths(ms)
