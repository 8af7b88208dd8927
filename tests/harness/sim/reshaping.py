"""Worlds whose members change: nodes that join, leave and are replaced, and what must be there after it."""

from __future__ import annotations

from kvnode.config import Settings
from kvnode.protocol.messages import (
    ChangeKind,
    Committed,
)
from kvnode.sim.world.world import World

JOIN, LEAVE, REPLACE = ChangeKind.JOIN, ChangeKind.LEAVE, ChangeKind.REPLACE


FORCE = ChangeKind.FORCE_REMOVE
KEYS = 60
SLOW = Settings(transfer_bytes_per_s=2_000)
"""Transfers that take a while: something can happen meanwhile."""


def filled(
    seed: int = 1, nodes: int = 3, settings: Settings = SLOW, keys: int = KEYS, q: int = 16
) -> World:
    """A cluster with something in it."""
    world = World(seed, nodes=nodes, settings=settings, q=q)
    world.run(1_000)
    for i in range(keys):
        world.wait(world.put(f"k{i}", f"v{i}", via="n1", mode="quorum")).written  # noqa: B018
    return world


def outside(world: World, name: str) -> None:
    """A new machine, known to all."""
    world.add(name)
    world.run(1_500)


def read_back(world: World, via: str, keys: int = KEYS) -> None:
    """Every key is there."""
    for i in range(keys):
        call = world.wait(world.get(f"k{i}", via=via, mode="quorum"))
        assert call.values == [b"v%d" % i]


def until_shaped(world: World, within_ms: float = 120_000) -> None:
    """Until nothing is pending, and no copy is left over."""
    world.run_until(lambda: world.shaped, within_ms)


def committed(world: World, via: str, *changes: tuple[ChangeKind, str, str]) -> int:
    """Changes, staged and committed. The epoch."""
    told = world.reshape(via, *changes)
    assert isinstance(told, Committed), told
    return told.epoch


def n2_replaced() -> World:
    """Four nodes, of which n2 died and gave its places to n5."""
    world = filled(nodes=4)
    world.crash("n2")
    outside(world, "n5")
    world.run(5_000)
    committed(world, "n1", (REPLACE, "n2", "n5"))
    until_shaped(world)
    return world
