"""A transaction has one time, whatever the clocks of the nodes say that its keys meet."""

from __future__ import annotations

import pytest

from kvnode.core.functions import GONE, Content
from kvnode.core.transactions.moment import moment_of
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask
from tests.harness.sim.guarding import world_of
from tests.harness.sim.scripts import SimLua, run_script

BOTH = b"return {redis.call('EXISTS', KEYS[1]), redis.call('EXISTS', KEYS[2])}"
LEADS_MS = range(0, 24, 2)


def skewed() -> World:
    """n1 is 40 ms ahead of the median and n2 as far behind, which nodes tolerate."""
    world = world_of(3)
    world.wall_skew("n1", 40)
    world.wall_skew("n2", -40)
    world.run(2_000)
    return world


def about_to_expire(world: World, lead_ms: int, *keys: str) -> None:
    """Give keys the value 100 and one expiry, and wait until so long before it at n1."""
    ends = world.wall_ms + 200
    ask(world, "n3", "MULTI", *[f"SET {key} 100 PXAT {ends}" for key in keys], "EXEC")
    world.run(ends - world.node("n1").local.cluster_wall - lead_ms)


@pytest.mark.parametrize(
    ("commands", "before", "after"),
    [
        (["INCR a", "INCR b"], [101, 101], [1, 1]),
        (["EXISTS a", "EXISTS b"], [1, 1], [0, 0]),
        (["EXISTS a", "COPY a c REPLACE"], [1, 1], [0, 0]),
    ],
)
def test_two_keys_with_one_expiry_are_both_there_or_both_gone(commands, before, after) -> None:
    world, seen = world_of(3), []
    for lead_ms in LEADS_MS:
        about_to_expire(world, lead_ms, "a", "b")
        seen.append(ask(world, "n1", "MULTI", *commands, "EXEC")[-1])

    assert {tuple(replies) for replies in seen} == {tuple(before), tuple(after)}


def test_a_script_has_one_time() -> None:
    world, seen = world_of(3), set()
    SimLua(world)
    for lead_ms in LEADS_MS:
        about_to_expire(world, lead_ms, "a", "b")
        replies = run_script(world, "n1", BOTH, b"a", b"b")
        world.run_until(replies.__len__)
        seen.add(tuple(replies[0]))

    assert seen == {(1, 1), (0, 0)}


@pytest.mark.parametrize(("command", "reply"), [("EXISTS", 0), ("INCR", 1)])
def test_a_key_that_a_fast_clock_has_ended_takes_its_twin_along(command, reply) -> None:
    world = skewed()
    about_to_expire(world, 0, "a", "b")
    assert ask(world, "n1", "GET a") == [None]

    assert ask(world, "n2", "MULTI", f"{command} a", f"{command} b", "EXEC")[-1] == [reply] * 2


@pytest.mark.parametrize("commands", [["RENAME a b"], ["MULTI", "GET a", "COPY x y", "EXEC"]])
def test_a_key_that_was_renamed_away_or_called_gone_does_not_return(commands) -> None:
    """It expires while it is locked, and the next client asks the node with the slowest clock."""
    world, gone = skewed(), 0
    for lead_ms in LEADS_MS:
        about_to_expire(world, lead_ms, "a")
        if ask(world, "n1", *commands)[-1] != [b"100", 0]:
            gone += 1
            assert ask(world, "n2", "GET a") == [None]

    assert gone


def test_keys_that_get_one_time_to_live_get_one_expiry() -> None:
    world = world_of(5)

    ask(world, "n1", "MULTI", *[f"SET {key} 1 PX 5000" for key in "abcd"], "EXEC")

    assert len(set(ask(world, "n2", *[f"PEXPIRETIME {key}" for key in "abcd"]))) == 1


@pytest.mark.parametrize(
    ("contents", "moment"),
    [
        ([GONE, Content(b"")], 5_000),
        ([Content(b"", 4_000)], 3_999),
        ([Content(None, 5_040), Content(b"", 6_000)], 5_040),
        ([Content(None, 5_040), Content(b"", 5_040)], None),
        ([Content(None, 90_000), Content(b"", 6_000)], 5_000),
    ],
)
def test_the_moment_is_the_nearest_time_that_fits_all_keys(contents, moment) -> None:
    assert moment_of(contents, 5_000) == moment
