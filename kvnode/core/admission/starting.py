"""A start: until a node has met a majority, what it cannot serve is no lasting error.

Promises: such a failure says `starting`, so that clients try again, for `STARTING_MS_MAX` at most.
Never: refuses a request, or changes whether one may have been applied.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.state.outbox import Turn
from kvnode.protocol.messages import Error, Failed
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId


class Starting:
    """The first moments of a member that has been restarted."""

    def __init__(self, local: Local, votes: Callable[[NodeId], bool]) -> None:
        self._local = local
        self._votes = votes
        self._met_at: Millis = 0
        local.standing.starting = local.boot > 1 and bool(local.routes.others)

    def on_tick(self, now: Millis) -> None:
        """End the start once a majority has been ready for a moment."""
        local = self._local
        if not local.standing.starting:
            return
        ready = all(map(self._has_majority, set(local.routes.owners)))
        self._met_at = (self._met_at or now) if ready else 0
        settled = self._met_at and now >= self._met_at + config.STARTING_SETTLE_MS
        if settled or now >= local.started + config.STARTING_MS_MAX:
            local.standing.starting = False

    def _has_majority(self, owners: tuple[NodeId, ...]) -> bool:
        return sum(map(self._votes, owners)) >= majority(len(owners))

    def mark_failures(self, turn: Turn) -> None:
        """Mark what a turn tells clients that it could not serve."""
        for to, messages in (*turn.sends.items(), *turn.acks.items()):
            for place, message in enumerate(messages) if isinstance(to, bytes) else ():
                if type(message) is Failed and self._will_pass(message):
                    messages[place] = replace(message, starting=True)

    def _will_pass(self, failed: Failed) -> bool:
        standing = self._local.standing
        if failed.error == Error.REFUSED:
            refusal = standing.refusal
            return refusal is not None and failed.cause == refusal.cause and not standing.known
        return failed.error in (Error.UNAVAILABLE, Error.INDETERMINATE) and not failed.maybe_applied
