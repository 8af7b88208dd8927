"""Full disks: what is refused, and what goes on. `tests/hosts/test_full_disk.py` fills real ones."""

from __future__ import annotations

import pytest

from kvnode.core.values.store import EXHAUSTED, FULL, OVERFULL, ROOMY
from kvnode.protocol import causes
from kvnode.protocol.messages import ChangeKind, Error, Failed
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask
from tests.harness.sim.guarding import QUICK, world_of
from tests.harness.sim.scripts import COUNT, SimLua, run_script


def fill(world: World, fullness: int, *names: str) -> None:
    """Make disks so full, and let the others hear of it."""
    for name in names:
        world.disk(name).fullness = fullness
    world.run(600)


@pytest.mark.parametrize("fullness", [FULL, OVERFULL])
def test_what_adds_data_is_refused_without_a_trace_and_all_else_goes_on(fullness: int) -> None:
    world = world_of(3)
    ask(world, "n1", "MSET a 1 b 2 c 3 n 1", "HSET h f 1 g 2")
    assert world.wait(world.put("e", "1", "n1")).written
    fill(world, fullness, *world.names)

    lines = "SET new 1", "APPEND a x", "MSET a 2 z 1", "HSET h i 3", "SET e 2", "RPUSH l 1"
    for line in (*lines, "COPY a z", "COPY a A"):
        (reply,) = ask(world, "n2", line)
        assert causes.DISK_FULL.appears_in(reply.text), line
        assert not reply.text.startswith("UNSURE")
    for mode in ("eventual", "quorum", "strong"):
        failed = world.wait(world.put("new", "1", "n1", mode=mode)).failed
        assert (failed.error, failed.maybe_applied) == (Error.REFUSED, False)
    assert not any(world.disk(name).register(b"new") for name in world.names)
    lines = "MGET a e new", "INCR n", "HDEL h f", "EXPIRE a 99", "DEL b c", "DEL e", "MGET b e"
    replies = [ask(world, "n3", line)[0] for line in lines]
    assert replies == [[b"1", b"1", None], 2, 1, 1, 2, 1, [None, None]]

    fill(world, ROOMY, *world.names)
    assert ask(world, "n2", "SET new 1") == [b"OK"]


def test_a_script_that_has_read_the_time_adds_no_data_to_full_disks_either() -> None:
    world = world_of(3)
    SimLua(world, takes=(0, 0))
    fill(world, FULL, *world.names)

    replies = run_script(
        world, "n2", b"return redis.call('rpush', KEYS[1], redis.call('time')[2])", b"log"
    )
    world.run_until(lambda: bool(replies))

    assert causes.DISK_FULL.appears_in(replies[0].text)


def test_without_any_room_deletes_are_refused_too_and_reads_go_on() -> None:
    world = world_of(3)
    ask(world, "n1", "SET a 1")
    fill(world, EXHAUSTED, *world.names)

    assert causes.DISK_EXHAUSTED.appears_in(ask(world, "n1", "DEL a")[0].text)
    assert ask(world, "n1", "GET a") == [b"1"]


def test_the_others_go_on_without_one_full_node_which_catches_up_later() -> None:
    world = world_of(3, QUICK)
    fill(world, OVERFULL, "n3")

    assert ask(world, "n1", "SET s 1") == [b"OK"]
    assert world.wait(world.put("e", "1", "n1")).written
    assert world.wait(world.get("e", "n3")).values == [b"1"]
    assert ask(world, "n3", "GET s") == [b"1"]
    world.run(12_000)
    assert world.disk("n3").live_keys == 0

    fill(world, ROOMY, "n3")
    world.converge()
    assert world.disk("n3").live_keys == 2


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("fullness", [FULL, OVERFULL, EXHAUSTED])
def test_one_full_disk_refuses_nobody(nodes: int, fullness: int) -> None:
    """Neither its own clients, nor those of a node that would forward their writes to it."""
    world = world_of(nodes, QUICK)
    SimLua(world)
    ask(world, "n3", "MSET old 1 big 1234567890")
    fill(world, fullness, "n3")

    for via in world.names:
        keys = [f"{via}:{number}" for number in range(6)]
        for key in keys:
            assert ask(world, via, f"SET {key} 1") + ask(world, via, f"APPEND {key} 0") == [
                b"OK",
                2,
            ]
            for mode in ("eventual", "quorum"):
                assert ask(world, via, f"KV.MODE {mode}", f"SET {mode}:{key} 1") == [b"OK"] * 2
        assert ask(world, via, *(f"INCRBY {key} 90" for key in keys)) == [100] * 6
        assert (
            ask(world, via, f"RENAME {keys[0]} {via}", f"MSET {via}:a 1 {via}:b 2") == [b"OK"] * 2
        )
        replies = run_script(world, via, COUNT, b"n")
        world.run_until(lambda replies=replies: bool(replies))
        assert replies == [int(via[1:])]
    assert ask(world, "n3", "DEL old big", "MGET n1 n3:b old") == [2, [b"100", b"2", None]]

    fill(world, ROOMY, "n3")
    world.converge()


def test_a_node_with_room_begins_no_write_that_too_few_others_could_take() -> None:
    world = world_of(3)
    fill(world, OVERFULL, "n2", "n3")

    for mode in ("eventual", "strong"):
        failed = world.wait(world.put("k", "1", "n1", mode=mode)).failed
        assert (
            failed.cause == causes.DISK_FULL
            and " and of n" in failed.message
            and not failed.maybe_applied
        )
    assert ask(world, "n1", "GET k") == [None]
    assert world.wait(world.put("k", "1", "n1", w=1)).written


def test_partitions_wait_until_their_receiver_has_room() -> None:
    world = world_of(3)
    world.add("n4")
    world.run(2_000)
    fill(world, FULL, "n4")
    world.reshape("n1", (ChangeKind.JOIN, "n4", ""))
    world.run(3_000)
    assert world.node("n4").node.report().moves.waiting == "the disk of this node is full"

    fill(world, ROOMY, "n4")
    world.run_until(lambda: world.shaped)


def test_an_owner_whose_disk_has_room_again_does_not_vote_as_a_fallback_too():
    world = world_of(4, QUICK, n=2)
    asked, other = world.owners(b"k")
    fill(world, FULL, asked)
    world.network.weather[asked, other] = Weather(tenths(9_000))
    call = world.put(b"k", b"v", asked, timeout_ms=5_000)
    world.run(10)
    fill(world, ROOMY, asked)
    world.node(other).crash()
    result = world.wait(call).result
    assert isinstance(result, Failed) and result.error == Error.INDETERMINATE
    world.run(10_000)
