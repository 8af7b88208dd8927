"""A change of the ring, and the stages in which a node's mechanisms act on it.

Promises: a mechanism can rely on all earlier stages. Never: calls a mechanism; `mechanisms.py` does.

    @ring_hook(RingStage.HINTS)
    def on_ring(self, change: RingChange) -> None: ...
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum, auto
from typing import Any, TypeVar

from msgspec import Struct, field

from kvnode.core.state.routes import Routes
from kvnode.protocol.messages import Get, Put
from kvnode.protocol.types import Address


class RingChange(Struct):
    """The node has another ring, which is in `Local.routes` already."""

    before: Routes
    partitions: frozenset[int]
    """Those with other owners or moves."""
    retries: list[tuple[Address, Get | Put]] = field(default_factory=list)
    """Requests that mechanisms have given up, with their clients."""


class RingStage(IntEnum):
    """In this order: what the node may lack, the work under way, and new work."""

    LOST_RING = auto()
    TRANSFERS = auto()
    VOTES = auto()
    """After this stage the node knows in which partitions it counts and votes."""
    EXCHANGES = auto()
    HINTS = auto()
    WRITES = auto()
    READS = auto()
    QUESTIONS = auto()
    """Forwarded requests, and inquiries."""
    RETRIES = auto()
    """`RingChange.retries` begin again. No later stage may add to them."""
    SETTLED = auto()
    """No request goes on with the old owners. For mechanisms that need no special place."""
    TOPOLOGY = auto()
    """The last stage: it replays the messages that waited for this ring."""


Hook = TypeVar("Hook", bound=Callable[[Any, RingChange], None])


def ring_hook(stage: RingStage) -> Callable[[Hook], Hook]:
    """Have a method of a registered mechanism called in this stage of each change."""

    def mark(method: Hook) -> Hook:
        vars(method)["ring_stage"] = stage
        return method

    return mark
