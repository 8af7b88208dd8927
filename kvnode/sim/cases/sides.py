"""Sides: how many puts each side of a network partition could still serve.

Promises: only puts count whose whole time lay within the partition.
Never: judges: the expectations of a scenario do.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from kvnode.protocol.messages import Put, Written
from kvnode.sim.cases.case import Case
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, tenths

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
    puts = [call for call in calls if isinstance(call.ask, Put) and call.ask.value is not None]
    found = []
    for cut in (fault for fault in case.faults if fault.kind == "partition" and not fault.one_way):
        begins = START + tenths(cut.at_ms + SETTLES_MS)
        ends = START + tenths(min(cut.at_ms + cut.lasts_ms, case.lasts_ms) - case.load.timeout_ms)
        for mine, theirs in ((cut.nodes, cut.others), (cut.others, cut.nodes)):
            asked = [call for call in puts if call.node in mine and begins <= call.invoked <= ends]
            acked = sum(isinstance(call.result, Written) for call in asked)
            minor = len(mine) < len(theirs)
            found.append(PartitionSide(nodes=mine, minor=minor, puts=len(asked), acked=acked))
    return found
