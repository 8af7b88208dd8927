"""The name of a write in mode `strong`, which two attempts share: it counts once, and whoever is told
what it did is told the truth. Clocks differ by as much as is allowed.
"""

from __future__ import annotations

from kvnode.config import Settings
from kvnode.core.functions.packing import unpack_reply
from kvnode.protocol.messages import Error, Written
from kvnode.sim.world.clients import Call
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.sim.registers import get

HURRIED = Settings(
    deadline_ms=1_000,
    write_deadline_ms=1_000,
    grace_ms=2_000,
    repair_interval_ms=1_000,
    scrub_interval_ms=1_000,
)
"""Deleted registers go after half a minute."""


def test_a_second_attempt_is_not_a_first_one_because_its_clock_was_ahead() -> None:
    """Ann's client has the time from a node that is 30 s ahead. Her write is made, and its answer is
    lost. The value is read and deleted, and its register is reaped. Her second attempt seems so young
    that no earlier one could have been forgotten.
    """
    world = World(seed=1, settings=HURRIED)
    world.wall_skew("n1", 30_000)
    world.run(2_000)
    name = world.author("ann").name(b"k", world.node("n1").local.wall)
    first = world.wait(world.put("k", "v", "n2", mode="strong", client="ann", name=name))
    assert first.written
    assert world.wait(world.put("k", None, "n2", mode="strong", client="bob")).written
    world.run_until(lambda: not any(node.disk.kept_registers for node in world.nodes.values()))

    again = world.put("k", "v", "n3", mode="strong", client="ann", name=name, retry=True)

    assert world.wait(again).failed.error in (Error.INDETERMINATE, Error.REFUSED)
    assert get(world, "n2").values == []


def test_a_register_remembers_a_name_for_as_long_as_any_clock_takes_it_for_young() -> None:
    """Ann adds 1. Bob adds 10 by way of a node that is 40 s ahead, and may forget her name. Her second
    attempt reaches a node that is 40 s behind, and takes it for young. Each clock is as right as it
    must be.
    """
    world = World(seed=1)
    world.wall_skew("n1", 40_000)
    world.wall_skew("n3", -40_000)
    world.run(2_000)

    def add(number: bytes, client: str, via: str, **more: object) -> Call:
        call = world.put(
            "k",
            None,
            via,
            mode="strong",
            client=client,
            function=b"INCRBY",
            args=(number,),
            **more,  # type: ignore[arg-type]
        )
        return world.wait(call)

    name = world.name("k", "ann")
    assert add(b"1", "ann", "n2", name=name).written
    world.run(85_000)
    assert add(b"10", "bob", "n1").written

    add(b"1", "ann", "n3", name=name, retry=True)

    assert get(world, "n2").values == [b"11"]


def test_no_attempt_is_told_what_another_one_did_not_answer() -> None:
    """Ann's INCR is under way at a slow node when her second attempt is made by another one. Bob has
    counted before that and after it, so the slow node finds her name in the past, and not her number.
    """
    world = World(seed=1)
    world.run(1_000)

    def incr(client: str, via: str, **more: object) -> Call:
        return world.put(
            "k",
            None,
            via,
            mode="strong",
            client=client,
            function=b"INCR",
            timeout_ms=5_000,
            **more,  # type: ignore[arg-type]
        )

    def counted(call: Call) -> object:
        return unpack_reply(world.wait(call).written.reply)

    assert counted(incr("bob", "n1")) == 1  # now n1 may propose in one trip
    for to in ("n2", "n3"):
        world.network.weather["n1", to] = Weather(delay=5_000)  # type: ignore[index]
    name = world.name("k", "ann")
    first = incr("ann", "n1", name=name)
    world.run(50)
    assert counted(incr("bob", "n2")) == 2
    assert counted(incr("ann", "n3", name=name, retry=True)) == 3
    assert counted(incr("bob", "n2")) == 4
    world.network.weather.clear()

    told = world.wait(first).result

    assert get(world, "n2").values == [b"4"]
    assert not isinstance(told, Written) or unpack_reply(told.reply) == 3
