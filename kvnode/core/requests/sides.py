"""Sides: a partition that is moving has two sets of owners, and a quorum needs votes in each.

Promises: a write gets its W votes in each set, and a strict read its R. A number that one of the
sets is too small for is refused. Never: looks at who can be reached.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.requests.quorum import Quorum, Side
from kvnode.core.requests.rules import needed_r
from kvnode.core.state.routes import Routes
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Get, Put
from kvnode.protocol.requests import wants_local
from kvnode.protocol.ring import majority
from kvnode.protocol.types import LOCAL, NodeId

Needed = Callable[[int, int, int], tuple[int, Failure | None]]
"""`needed_r` or `needed_w`: how many votes are needed of a number of owners, or what is wrong."""


def counted_sides(routes: Routes, partition: int, *, local: bool) -> tuple[tuple[NodeId, ...], ...]:
    """The sets of owners whose votes count. local: only those in this node's rack, while there are any."""
    sides = routes.sides(partition)
    if not local:
        return sides
    return tuple(filter(None, map(routes.in_rack, sides))) or sides


def set_sides(
    routes: Routes, me: NodeId, partition: int, quorum: Quorum, need: Callable[[int], int]
) -> None:
    """Let a quorum count in both sets, if there are two. need: votes needed of a number of owners."""
    local = quorum.request is not None and wants_local(quorum.request)
    if local or partition in routes.pending:
        sides = counted_sides(routes, partition, local=local)
        quorum.sides = tuple(Side(quorum.bits_of(side, me), need(len(side))) for side in sides)
        quorum.need = quorum.sides[0].need
        quorum.recount()


def needed_in_each(
    needed: Needed, ask: Get | Put, asked: int, owners: int, routes: Routes
) -> tuple[int, Failure | None]:
    """How many votes are needed of the present owners, or what is wrong with the number for them or
    for the next owners.
    """
    if not routes.pending and asked != LOCAL:
        return needed(asked, ask.mode, owners)
    sides = counted_sides(routes, routes.partition(ask.key), local=asked == LOCAL)
    found = [needed(asked, ask.mode, len(side)) for side in sides]
    return found[0][0], next((problem for _, problem in found if problem), None)


def needed_by(ask: Get | Put, owners: int) -> int:
    """How many owners a request must hear. For the read before a put that is a majority."""
    return needed_r(ask.r, ask.mode, owners)[0] if isinstance(ask, Get) else majority(owners)
