"""The name of a write in mode `strong`, which two attempts share: it counts once, and whoever is told
what it did is told the truth. Clocks differ by as much as is allowed.
"""

from __future__ import annotations

from functools import partial

import pytest

from kvctl.scenarios.sessions import SimSessions
from kvnode import config
from kvnode.config import Settings
from kvnode.core.functions.packing import unpack_reply
from kvnode.protocol.authors import TO_BE_NAMED, Name
from kvnode.protocol.messages import Condition, Error, Hello, Written
from kvnode.sim.world.clients import Call
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.sim.doors import ask, started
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


def test_a_first_attempt_whose_id_was_dropped_meanwhile_is_no_conflict(monkeypatch) -> None:
    """One peer has accepted Ann's lock. It is read and overwritten before her node hears of that."""
    monkeypatch.setattr(config, "WRITE_IDS_MAX", config.WRITE_IDS_MIN)
    world = World(seed=1)
    world.native = SimSessions(world)
    world.run(1_000)
    write = partial(world.put, mode="strong", name=Name(TO_BE_NAMED, 0))
    for via in ("n3", "n1"):
        assert world.wait(write("other", "v", via)).written
    for link in (("n1", "n3"), ("n2", "n1")):
        world.network.weather[link] = Weather(delay=1_500)

    lock = write("k", "ann", "n1", condition=Condition.ABSENT)
    world.run_until(lambda: b"ann" in world.disk("n2").accepted(b"k"))
    assert get(world, "n3").values == [b"ann"]
    for _ in range(config.WRITE_IDS_MAX + 1):
        assert world.wait(write("k", "bob", "n3")).written

    assert world.wait(lock).failed.error == Error.INDETERMINATE


def test_a_second_attempt_is_a_sure_conflict_only_if_its_condition_cannot_hold_again() -> None:
    world = World(seed=1)
    write = partial(world.put, "k", via="n1", mode="strong")
    replaced = world.wait(write("first"))
    world.wait(write("second"))

    def again(**condition) -> Call:
        return write("ann", name=world.name("k", "ann"), retry=True, **condition)

    assert not world.wait(again(condition=Condition.MATCH, context=replaced)).failed.maybe_applied
    assert world.wait(again(condition=Condition.ABSENT)).failed.maybe_applied


def test_a_node_with_a_slow_clock_tells_clients_the_date_of_the_cluster() -> None:
    world = World(seed=1)
    world.wall_skew("n1", -15_000)
    world.run(2_000)

    assert abs(world.ask("n1", Hello(1)).date_ms - world.wall_ms) < 100


@pytest.mark.parametrize(
    "commands",
    [
        ("MULTI", "INCR a", "INCRBY k 100", "EXEC"),
        ("MULTI", "INCR z", "INCRBY k 100", "EXEC"),
        ("MSET a 1 k 101",),
        ("SET a 101", "RENAME a k"),
        ("""EVAL "redis.call('incr', 'a') redis.call('incrby', 'k', 100)" 0""",),
    ],
)
def test_a_repeated_put_is_not_given_the_version_of_a_later_transaction(commands) -> None:
    world = started()
    ask(world, "n2", "MSET a 0 z 0")
    name = world.author("ann").name(b"k", world.node("n1").local.wall)
    put = partial(world.put, "k", mode="strong", client="ann")
    assert world.wait(put("1", "n1", name=name)).written
    world.run(100)
    ask(world, "n2", *commands)
    assert world.node("n2").local.counters["transactions_in_one_round"]
    world.run(100)

    again = world.wait(put("1", "n3", name=name, retry=True))

    following = world.wait(put("2", "n3", context=again.context, condition=Condition.MATCH))
    assert following.failed.error == Error.CONFLICT
    assert get(world, "n2").values == [b"101"]
