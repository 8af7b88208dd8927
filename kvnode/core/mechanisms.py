"""The register of a node's mechanisms. Each is added once, and is called for the hooks that it has.

Promises: hooks run in the order in which their mechanisms were added. Never: knows a mechanism by name.

    on_tick(now)            time has passed
    on_peer_lost(peer)      a peer cannot be reached
    busy and wake_at        whether a client waits for it, and when it needs a tick
    check_invariants()      what must hold between turns
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from kvnode.protocol.types import Millis, NodeId


class Working(Protocol):
    """A mechanism that has work under way."""

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""

    @property
    def wake_at(self) -> Millis:
        """When it needs the next tick."""


class Mechanisms:
    """The hooks of all mechanisms, by kind."""

    def __init__(self) -> None:
        self.at_tick: list[Callable[[Millis], None]] = []
        self.at_slow_tick: list[Callable[[Millis], None]] = []
        self.at_lost_peer: list[Callable[[NodeId], None]] = []
        self.invariants: list[Callable[[], None]] = []
        self.working: list[Working] = []

    def add(self, *mechanisms: Any, quick: bool = False) -> None:
        """Register mechanisms. quick: clients wait for their timers."""
        for mechanism in mechanisms:
            kind = type(mechanism)
            if hasattr(kind, "on_tick"):
                (self.at_tick if quick else self.at_slow_tick).append(mechanism.on_tick)
            if hasattr(kind, "on_peer_lost"):
                self.at_lost_peer.append(mechanism.on_peer_lost)
            if hasattr(kind, "check_invariants"):
                self.invariants.append(mechanism.check_invariants)
            if hasattr(kind, "busy") and hasattr(kind, "wake_at"):
                self.working.append(mechanism)
