"""Requests that reach a new or restored disk before it has learnt which databases are caches.

Promises: they go on in their order once a member has answered, and are refused if none does in time.
Never: holds a vote or a replica's write, which do not depend on declarations.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from kvnode import config
from kvnode.core.admission.stopping import refuse_unbegun
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.messages import Get, Put, Transact
from kvnode.protocol.types import Address, Millis


class HeldRequests:
    """Those of one node."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._held: list[tuple[Millis, Address, Any]] = []
        """Each with the time at which it has arrived."""

    def takes(self, sender: Address, message: object) -> bool:
        """Hold a request, unless it can be served, or is refused for another reason."""
        local = self._local
        if local.caches.learnt or not isinstance(message, Get | Put | Transact):
            return False
        if isinstance(sender, str) and sender not in local.routes.known:
            return False
        if local.standing.refusal and not isinstance(message, Transact):
            return False
        if not local.routes.is_member:
            return False
        if len(self._held) < config.UNDECLARED_REQUESTS_MAX:
            self._held.append((local.now, sender, message))
        else:
            refuse_unbegun(local, sender, message, causes.CACHES_UNKNOWN())
        return True

    def release(self) -> list[tuple[Address, Any]]:
        """The declarations are known: returns the requests that can go on, with the time that they have left."""
        now = self._local.now
        self.on_tick(now)
        held, self._held = self._held, []
        return [
            (sender, replace(request, timeout_ms=self._timeout(request) - int(now - since)))
            for since, sender, request in held
        ]

    def _timeout(self, request: Get | Put | Transact) -> int:
        return request.timeout_ms or self._local.settings.deadline_ms

    def on_tick(self, now: Millis) -> None:
        """Refuse what has waited for too long."""
        if not self._held:
            return
        local = self._local
        held, self._held = self._held, []
        for since, sender, request in held:
            if now - since < min(config.UNDECLARED_MS_MAX, self._timeout(request)):
                self._held.append((since, sender, request))
            else:
                refuse_unbegun(
                    local, sender, request, local.standing.refusal or causes.CACHES_UNKNOWN()
                )

    @property
    def busy(self) -> bool:
        """Whether a client waits."""
        return bool(self._held)

    @property
    def wake_at(self) -> Millis:
        """At once while one does, so that the members are asked again."""
        return AT_ONCE if self._held else NO_TIMER

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not (self._held and self._local.caches.learnt), "requests wait for nothing"
