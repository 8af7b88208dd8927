"""Quiet worlds: nothing happens in them by itself that a story would have to wait for."""

from __future__ import annotations

from kvnode.config import Settings
from kvnode.protocol import messages as m
from kvnode.sim.world.world import World

HOUR_MS = 3_600_000
GRACE_MS = 130_000
RARE = Settings(repair_interval_ms=HOUR_MS)
QUICK = Settings(grace_ms=GRACE_MS, repair_interval_ms=5_000, scrub_interval_ms=5_000)


def world_of(nodes: int, settings: Settings = RARE, **more: int) -> World:
    """So many nodes, which have heard of each other."""
    world = World(1, nodes=nodes, settings=settings, **more)
    world.run(1_000)
    return world


def down(world: World, *names: str) -> None:
    """Kill nodes, and let everyone notice."""
    world.crash(*names)
    world.run(3_000)


def pause_repair(world: World, *names: str, paused: bool = True) -> None:
    """No exchange begins at these nodes, or they may again."""
    for name in names or tuple(world.nodes):
        world.order(name, m.PauseRepair(world.clients.next_number(), paused))
    world.run(10)
