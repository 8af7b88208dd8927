"""The register of a node's mechanisms. Each is added once, and is called for the hooks that it has.

Promises: hooks run in the order in which their mechanisms were added, and those of a ring by stage
first. A name that nearly matches a hook is an error. Never: knows a mechanism by name.

    rows_for_clients()      the messages that it takes from clients (`state/dispatch.py`)
    rows_for_nodes()        the same from members
    on_ring(change)         the ring has changed; also any other `ring_hook` (`state/ringchange.py`)
    on_tick(now)            time has passed
    on_peer_lost(peer)      a peer cannot be reached
    busy and wake_at        whether a client waits for it, and when it needs a tick
    check_invariants()      what must hold between turns
"""

from __future__ import annotations

from collections.abc import Callable
from difflib import get_close_matches
from functools import cache
from typing import Any, Protocol

from kvnode.core.state.dispatch import Handled
from kvnode.core.state.ringchange import RingChange, RingStage
from kvnode.core.state.routes import Routes
from kvnode.protocol.types import Millis, NodeId

HOOKS = (
    "rows_for_clients",
    "rows_for_nodes",
    "on_ring",
    "on_tick",
    "on_peer_lost",
    "busy",
    "wake_at",
    "check_invariants",
)
MISSPELT = 0.8
"""The similarity to a hook from which a name is taken for a misspelling."""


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
        self.client_rows: list[Handled] = []
        self.node_rows: list[Handled] = []
        self._at_ring: dict[RingStage, list[Callable[[RingChange], None]]] = {
            stage: [] for stage in RingStage
        }
        self.at_tick: list[Callable[[Millis], None]] = []
        self.at_slow_tick: list[Callable[[Millis], None]] = []
        self.at_lost_peer: list[Callable[[NodeId], None]] = []
        self._invariants: list[Callable[[], None]] = []
        self.working: list[Working] = []

    def add(self, *mechanisms: Any, quick: bool = False) -> None:
        """Register mechanisms. quick: clients wait for their timers. Raises TypeError."""
        for mechanism in mechanisms:
            kind: type = type(mechanism)
            _check_hooks(kind)
            if hasattr(kind, "rows_for_clients"):
                self.client_rows += mechanism.rows_for_clients()
            if hasattr(kind, "rows_for_nodes"):
                self.node_rows += mechanism.rows_for_nodes()
            for name, stage in _ring_stages(kind).items():
                self._at_ring[stage].append(getattr(mechanism, name))
            if hasattr(kind, "on_tick"):
                (self.at_tick if quick else self.at_slow_tick).append(mechanism.on_tick)
            if hasattr(kind, "on_peer_lost"):
                self.at_lost_peer.append(mechanism.on_peer_lost)
            if hasattr(kind, "check_invariants"):
                self._invariants.append(mechanism.check_invariants)
            if hasattr(kind, "busy") and hasattr(kind, "wake_at"):
                self.working.append(mechanism)

    def check_invariants(self) -> None:
        """What must hold of each between turns. Raises AssertionError."""
        for check in self._invariants:
            check()

    def on_ring(self, before: Routes, partitions: frozenset[int]) -> None:
        """The node has another ring, in which these partitions have other owners or moves."""
        change = RingChange(before, partitions)
        for hooks in self._at_ring.values():
            for hook in hooks:
                hook(change)


@cache
def _ring_stages(kind: type) -> dict[str, RingStage]:
    """The ring hooks of a class, by name."""
    stages = {name: getattr(getattr(kind, name, None), "ring_stage", None) for name in dir(kind)}
    return {name: stage for name, stage in stages.items() if stage is not None}


@cache
def _check_hooks(kind: type) -> None:
    """Raise TypeError if a class has a hook that would never be called."""
    for name in dir(kind):
        if name.startswith("_") or name in HOOKS:
            continue
        if meant := get_close_matches(name, HOOKS, 1, MISSPELT):
            raise TypeError(f"{kind.__name__}.{name} is no hook: did you mean {meant[0]}?")
    if hasattr(kind, "on_ring") and "on_ring" not in _ring_stages(kind):
        raise TypeError(f"{kind.__name__}.on_ring has no stage: mark it with ring_hook")
