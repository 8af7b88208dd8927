"""Registers that differ between their owners, and what each owner holds of them."""

from __future__ import annotations

from kvnode.config import Settings
from kvnode.core.values.consensus import Register, decode_register
from kvnode.protocol.messages import Error, Written
from kvnode.protocol.types import Ballot
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World
from tests.harness.sim.registers import prepare_next_write

OFTEN = Settings(repair_interval_ms=2_000)


def put(world: World, key: str, value: str | None = "v", via: str = "n1", **more: object) -> Call:
    return world.wait(world.put(key, value, via, mode="strong", **more))  # type: ignore[arg-type]


def get(world: World, key: str, via: str = "n1") -> Call:
    return world.wait(world.get(key, via, mode="strong", timeout_ms=5_000))


def kept(world: World, key: str) -> dict[str, Register]:
    return {
        name: decode_register(node.disk.accepted(key.encode()))
        for name, node in world.nodes.items()
    }


def ballots(world: World, key: str) -> set[Ballot]:
    return {register.accepted for register in kept(world, key).values()}


def counter(world: World, name: str) -> int:
    return sum(node.local.counters[name] for node in world.nodes.values())


def miss_a_write(world: World, *keys: str) -> None:
    """n3 is down while these are written, and comes back."""
    world.crash("n3")
    world.run(3_000)
    for key in keys:
        assert isinstance(put(world, key, "new").result, Written)
    world.restart("n3")


def half_done(world: World, key: str, value: str) -> None:
    """Only n1 accepts this; its client is told that nobody knows."""
    world.network.holds_cut = 0.0
    world.run(20)
    prepare_next_write(world, "n1")
    before = counter(world, "strong_writes")
    call = world.put(key, value, "n1", mode="strong", timeout_ms=300)
    world.run_until(lambda: counter(world, "strong_writes") > before)
    world.partition({"n1"}, {"n2", "n3"})
    assert world.wait(call).failed.error == Error.INDETERMINATE
    world.heal()
