"""Turns stay short, whatever the background does: all requests at a node wait for its turn.

A clock would make these tests depend on the machine. They count the calls of functions in a turn
instead. What a real engine and its threads add is measured by `make bench-joins`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.driver import Driver
from kvnode.protocol.messages import Scan, Scanned
from kvnode.protocol.ring import partition_of
from kvnode.sim.world.disk import SimDisk
from kvnode.sim.world.world import World
from tests.harness.sim.repairs import plant
from tests.harness.sim.repairs import repair as run_exchanges
from tests.harness.sim.reshaping import JOIN, committed, outside, until_shaped

Q = 16
KEYS = [key for i in range(30_000) if partition_of(key := b"key%06d" % i, Q) < 6]
"""All in six partitions, so that a turn which took a whole one would show."""
CALLS_MAX = 16_000
"""A call takes about a microsecond, so these are 16 ms."""


def join(world: World) -> None:
    """A new node copies its share, and the others drop it."""
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)
    assert world.disk("n4").keys


def repair(world: World) -> None:
    """A node on a new disk gets all keys."""
    world.wipe("n3")
    world.restart("n3")
    world.run_until(lambda: len(world.disk("n3").keys) == len(KEYS))


def exchange(world: World) -> None:
    """One node has a later version of every key, and the hash trees find them."""
    for key in KEYS:
        plant(world, "n1", key, b"w", time=2)
    run_exchanges(world)
    assert all(world.disk("n3").get(key) == world.disk("n1").get(key) for key in KEYS)


def scan(world: World) -> None:
    """A client asks for the largest page there is."""
    ask = Scan(rid=1, after=b"", prefix=b"", limit=config.SCAN_PAGE_MAX, r=0, timeout_ms=0)
    page = world.ask("n1", ask)
    assert isinstance(page, Scanned)
    assert page.rows


@pytest.mark.parametrize("work", [join, repair, exchange, scan])
def test_no_turn_is_long_beside(
    work: Callable[[World], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The work is done in slices."""
    world = World(1, q=Q, settings=Settings(transfer_bytes_per_s=0))
    world.run(1_000)
    for name in world.nodes:
        for key in KEYS:
            plant(world, name, key, b"v")
    calls: list[int] = []
    turn = Driver.turn

    def count(*_: object) -> None:
        calls[-1] += 1

    def counted(*args: Any) -> None:
        calls.append(0)
        before = sys.gettrace()
        sys.settrace(count)
        try:
            turn(*args)
        finally:
            sys.settrace(before)

    def on_its_thread(*args, take_in=SimDisk.take_in, **options):
        before = calls[-1]
        job = take_in(*args, **options)
        calls[-1] = before  # a real engine stores row files beside the turns
        return job

    monkeypatch.setattr(Driver, "turn", counted)
    monkeypatch.setattr(SimDisk, "take_in", on_its_thread)
    work(world)
    assert max(calls) < CALLS_MAX
