"""Worlds in which copies differ, and what it costs to make them equal."""

from __future__ import annotations

from collections import Counter

from kvnode.config import Settings
from kvnode.core.values.versions import held_of
from kvnode.protocol import messages as m
from kvnode.protocol.types import Version
from kvnode.sim.world.clock import WALL
from kvnode.sim.world.world import World

RARE = Settings(repair_interval_ms=3_600_000)


def three(settings: Settings = RARE, seed: int = 1) -> World:
    """Three nodes that own everything and have heard of each other."""
    world = World(seed, settings=settings)
    world.run(1_000)
    return world


def fill(
    world: World, keys: int, *, nodes: tuple[str, ...] = ("n1", "n2", "n3"), value: bytes = b"v"
) -> None:
    """Put keys on disks behind the nodes' backs, the same versions on each."""
    for i in range(keys):
        for name in nodes:
            plant(world, name, b"key%06d" % i, value)


def plant(world: World, name: str, key: bytes, value: bytes, time: int = 1) -> None:
    """One version on one disk, as if it had been there for long."""
    disk = world.disk(name)
    held = held_of((Version(99, (WALL + time) << 16, {}, value),))
    disk.plant(key, held)


def repair(world: World) -> Counter[str]:
    """Run every exchange once, by an operator's order; what it cost in all."""
    before = totals(world)
    for name, node in world.nodes.items():
        if node.up:
            world.order(name, m.RunRepair(1, -1))
    world.run(100)
    world.run_until(
        lambda: all(n.node.rounds.quiet for n in world.nodes.values() if n.up), within_ms=120_000
    )
    after = totals(world)
    return Counter({name: after[name] - before[name] for name in after})


def totals(world: World) -> Counter[str]:
    """What all exchanges of all nodes have cost so far."""
    total: Counter[str] = Counter()
    for node in world.nodes.values():
        view = node.node.rounds.view()
        for name in (
            "exchanges",
            "nodes_compared",
            "keys_compared",
            "keys_repaired",
            "bytes_sent",
            "failed",
        ):
            total[name] += getattr(view, name)
    return total
