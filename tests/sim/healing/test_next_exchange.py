"""Without clients, an exchange begins when the last one ends."""

from __future__ import annotations

from kvnode import config
from kvnode.config import Settings
from kvnode.protocol.messages import RunRepair
from kvnode.sim.world.world import World


def test_an_ordered_repair_does_not_wait_for_ticks() -> None:
    world = World(seed=1, q=256, settings=Settings(repair_interval_ms=3_600_000))
    world.run(3_000)
    node = world.node("n1").node
    before, began = node.exchanges.totals.exchanges, world.now_ms
    world.ask("n1", RunRepair(world.clients.next_number(), -1))
    world.run_until(lambda: node.rounds.quiet)
    exchanges = node.exchanges.totals.exchanges - before
    assert exchanges > 200
    by_ticks = exchanges / config.EXCHANGES_ACTIVE_MAX * config.SLOW_TICK_MS
    assert world.now_ms - began < by_ticks / 2
