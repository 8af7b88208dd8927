"""Polls: which owners a question about a register goes to, and how many of them must agree.

Promises: while a partition moves, a majority of each of its two sets of owners must agree.
Never: looks at which nodes can be reached.
"""

from __future__ import annotations

from kvnode.core.state.routes import Routes
from kvnode.core.values.consensus import Poll, poll_of
from kvnode.protocol.ring import majority


def poll_for(routes: Routes, partition: int) -> Poll:
    """A poll of all owners of a partition, the present and the next ones."""
    if partition not in routes.pending:
        owners = routes.owners[partition]
        return poll_of(owners, majority(len(owners)))
    sides = routes.sides(partition)
    both = tuple((frozenset(side), majority(len(side))) for side in sides)
    return poll_of(routes.holders(partition), majority(len(sides[0])), both)
