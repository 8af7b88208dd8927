"""Words for one register in a world of three nodes."""

from __future__ import annotations

from kvnode.core.values.consensus import decode_register
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World


def put(world: World, value: str | None, via: str = "n1", **more: object) -> Call:
    return world.put("k", value, via, mode="strong", **more)  # type: ignore[arg-type]


def put_key(world: World, key: str, value: str | None, **more: object) -> Call:
    return world.put(key, value, "n1", mode="strong", **more)  # type: ignore[arg-type]


def get(world: World, via: str = "n1", **more: object) -> Call:
    return world.wait(world.get("k", via, mode="strong", **more))  # type: ignore[arg-type]


def counter(world: World, name: str) -> int:
    return sum(node.local.counters[name] for node in world.nodes.values())


def accepted(world: World) -> list[bool]:
    """On whose disk the register has a value."""
    return [decode_register(node.disk.accepted(b"k")).value != b"" for node in world.nodes.values()]


def part_of_it(world: World, name: str, *, ms: float = 2_500) -> None:
    """This node is cut off from the others, and they know of each other's silence."""
    world.partition({name}, {n for n in world.nodes if n != name})
    world.run(ms)


def prepare_next_write(world: World, via: str) -> None:
    """Have a node's next write take two trips, as after its start."""
    world.node(via).node._proposer.batches.voters.clear()
