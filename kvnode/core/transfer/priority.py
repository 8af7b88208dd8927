"""Which kind of background work a row file is.

Promises: source and receiver decide alike, as far as they suspect the same members. Never: has state.
"""

from __future__ import annotations

from kvnode.core.state.budget import Background
from kvnode.core.state.local import Local
from kvnode.protocol.topology import AskFile, Purpose


def task_of(local: Local, request: AskFile) -> Background:
    """A move away from a dead owner restores a lost copy, as a refill does."""
    if request.purpose is not Purpose.MOVE:
        return Background.REFILL
    step = local.routes.pending.get(request.partition)
    if step is not None and step.lost in local.peers.suspected:
        return Background.REFILL
    return Background.MOVE
