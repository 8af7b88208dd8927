"""The size limits that a seed makes tiny, and the bounds of work that it scales with the cost of a byte.

Promises: a constant counts as reached only if the product has compared it with something that is as large.
Never: is left in force after a run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from random import Random
from typing import Self

from msgspec.structs import force_setattr

from kvnode import config
from kvnode.protocol import causes
from kvnode.sim.world.costs import SCALE
from kvnode.sim.world.world import World

TINY = {
    "ELEMENTS_AT_ONCE_MAX": (10, 30),
    "PAGES_READ_BYTES_MAX": (200, 700),
    "PAGES_WRITTEN_BYTES_MAX": (300, 900),
    "COMBINED_KEYS_MAX": (2, 4),
    "COMBINED_ELEMENTS_MAX": (10, 40),
    "PICKED_BYTES_MAX": (50, 300),
    "SCRIPT_BYTES_MAX": (250, 400),
    "SCRIPT_REPLY_BYTES_MAX": (100, 300),
    "SCRIPT_REPLY_ITEMS_MAX": (10, 30),
    "SCRIPT_RUNS_MAX": (2, 4),
    "KEYS_MAX": (6, 12),
    "QUEUED_MAX": (6, 7),
    "TRANSACTION_KEYS_MAX": (20, 24),
    "TRANSACTION_KEY_BYTES_MAX": (1_000, 1_200),
    "TRANSACTION_STEPS_MAX": (24, 30),
    "PUBLISHED_BYTES_MAX": (20, 200),
    "PUBLISHED_TOGETHER_BYTES_MAX": (150, 300),
    "CHANNEL_BYTES_MAX": (8, 20),
    "max_transaction_bytes": (1_500, 3_000),
}
"""Limit -> the range of its tiny values. The requests of groups stay below all of them."""
SETTINGS = ("max_pair_bytes", "max_transaction_bytes")
"""The limits that are settings. One counts as reached if an error names it."""
SIZE_CAUSES = (
    causes.TOO_MANY_ELEMENTS,
    causes.READS_TOO_MANY_PAGES,
    causes.WRITES_TOO_MANY_PAGES,
    causes.TOO_MANY_SCRIPT_RUNS,
    causes.TRANSACTION_OVER_BUDGET,
)
WORK_BYTES = (
    "TURN_BYTES_MAX",
    "BATCH_BYTES_TARGET",
    "BATCHED_BYTES_MAX",
    "SCAN_PAGE_BYTES_MAX",
    "SNAPSHOT_PAGE_BYTES",
    "EXCHANGE_BYTES_TARGET",
    "FILE_BYTES_MIN",
    "FILE_BYTES_MAX",
    "FILE_GENTLE_BYTES",
    "GROUP_BYTES_MAX",
    "BACKGROUND_BYTES_MAX",
    "EVICTION_CANDIDATE_BYTES",
    "STAGING_BYTES_MAX",
    "SLICE_WORK",
    "PADDING_BYTES",
)
"""The bounds of what a node does at once."""


def draw_limits(rng: Random) -> tuple[tuple[str, int], ...]:
    """Tiny values for about half of the limits: the lowest one hides those behind it."""
    return tuple((name, rng.randint(*span)) for name, span in TINY.items() if rng.randrange(2))


def names_size_limit(error: str) -> bool:
    """Whether a command on a stream, or one before it in its pipeline, has exceeded a tiny limit."""
    texts = "reply of a script has at most", "earlier command of this pipeline could not read"
    return any(text in error for text in texts) or any(c.appears_in(error) for c in SIZE_CAUSES)


def scaled_bounds() -> dict[str, int]:
    """The bounds of work, for a run whose bytes are charged."""
    return {name: getattr(config, name) // SCALE for name in WORK_BYTES}


class WatchedLimit(int):
    """A limit that counts how often it is reached, whatever the text of the refusal is.

    Python evaluates `size > limit` as `limit < size`, because this is a subclass of `int`.
    """

    _name: str
    _reached: Counter[str]

    def __new__(cls, value: int, name: str, reached: Counter[str]) -> Self:
        limit = super().__new__(cls, value)
        limit._name = name
        limit._reached = reached
        return limit

    def _count(self, *, reached: bool) -> bool:
        self._reached[self._name] += reached
        return reached

    def __lt__(self, size: int) -> bool:
        return self._count(reached=int(self) < size)

    def __le__(self, size: int) -> bool:
        return self._count(reached=int(self) <= size)

    def __gt__(self, size: int) -> bool:
        return not self <= size

    def __ge__(self, size: int) -> bool:
        return not self < size


@contextmanager
def in_force(limits: Mapping[str, int]) -> Iterator[None]:
    """Change some limits of all simulated nodes."""
    usual = {name: getattr(config, name) for name in limits}
    vars(config).update(limits)
    try:
        yield
    finally:
        vars(config).update(usual)


@contextmanager
def tiny_limits(world: World, limits: Mapping[str, int]) -> Iterator[None]:
    """Put limits in force. Each constant counts under its name in `world.happened`."""
    constants = {
        name: WatchedLimit(value, name, world.happened)
        for name, value in limits.items()
        if name not in SETTINGS
    }
    usual = {name: getattr(world.settings, name) for name in SETTINGS}
    for name in SETTINGS:
        force_setattr(world.settings, name, limits.get(name, usual[name]))
    try:
        with in_force(constants):
            yield
    finally:
        for name in SETTINGS:
            force_setattr(world.settings, name, usual[name])
