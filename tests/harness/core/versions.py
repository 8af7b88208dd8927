"""Versions by their dots, and the plainest merge there is, to compare the real one with."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

from kvnode.core.values.clock import HybridClock
from kvnode.core.values.versions import (
    Minter,
)
from kvnode.protocol.types import (
    Record,
    Version,
)

KEY = b"k"
WALL = 1_790_000_000_000
Dot = tuple[int, int]


def dot(version: Version) -> Dot:
    return version.actor, version.time


def dots(record: Iterable[Version]) -> set[Dot]:
    return {dot(v) for v in record}


def minter(seed: object = 1, wall: int = WALL) -> Minter:
    clock = HybridClock()
    clock.wall = wall
    return Minter(clock, Random(str(seed)))


def plainly_merged(*many: Record) -> set[Dot]:
    """Merge as the definition has it: every dot that no version's past covers."""
    union = {
        v
        for record in many
        for v in ((v.actor, v.time, tuple(sorted(v.past.items()))) for v in record)
    }
    return {
        (a, t) for a, t, _ in union if not any(dict(past).get(a, 0) >= t for _, _, past in union)
    }
