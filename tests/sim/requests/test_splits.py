"""The first seconds of a split, before any member counts as down: nobody waits for the other side."""

from __future__ import annotations

import pytest

from kvnode.protocol.messages import Error
from kvnode.sim.world.world import World

LEFT, RIGHT = {"n1", "n2"}, {"n3", "n4", "n5"}
KEYS = [f"k{i}" for i in range(8)]


def split() -> World:
    """Five nodes that worked together until this moment."""
    world = World(seed=1, nodes=5)
    world.run(5_000)
    world.partition(LEFT, RIGHT)
    return world


def test_both_sides_write_from_the_first_moment_of_a_split() -> None:
    """Whoever owns the key, and whoever is asked: W copies are found on this side of the split."""
    world = split()
    began = world.now_ms
    writes = [world.put(key, via, via) for key in KEYS for via in ("n1", "n4")]
    assert all(world.wait(write).written.acked >= 2 for write in writes)
    assert world.now_ms - began < 1_000
    world.heal()
    world.converge()
    for key in KEYS:
        assert set(world.wait(world.get(key, "n1")).values) == {b"n1", b"n4"}
    assert not world.violations()


@pytest.mark.parametrize("mode", ["quorum", "eventual"])
def test_the_larger_side_passes_requests_on_to_owners_that_it_can_reach(mode: str) -> None:
    """A node that owns nothing of a key asks an owner of its own side, though the first one is on the
    other.
    """
    world = split()
    keys = [
        (f"k{i}", via)
        for i in range(100)
        for via in RIGHT - set(world.owners(f"k{i}"))
        if len(LEFT & set(world.owners(f"k{i}"))) == 1
    ]
    assert len(keys) > 10
    began = world.now_ms
    writes = [world.put(key, "v", via, mode=mode) for key, via in keys]
    assert all(world.wait(write).written for write in writes)
    assert world.now_ms - began < 1_000


@pytest.mark.parametrize("mode", ["eventual", "quorum", "strong"])
@pytest.mark.parametrize("since", ["put", "get"])
def test_a_request_lost_in_a_split_is_not_held_against_who_has_answered_since(
    since: str, mode: str
) -> None:
    """Its deadline passes seconds after the split has ended. By then n1 needs n2 for each quorum."""
    world = World(seed=1, nodes=3)
    world.run(5_000)
    world.partition({"n1"}, {"n2"}, one_way=True)
    world.network.holds_cut = 0
    deadline = world.now_ms + 10_000
    assert world.wait(world.put("lost", "v", "n1", timeout_ms=10_000)).written
    world.heal()
    world.crash("n3")
    world.run(5_000)
    if since == "put":
        assert world.wait(world.put("since", "v", "n1", mode=mode)).written
    else:
        assert world.wait(world.get("since", "n1", mode=mode)).values == []

    world.run(deadline + 60 - world.now_ms)

    assert world.wait(world.put("next", "v", "n1")).written.acked == 2


def test_a_read_is_not_refused_for_an_owner_that_has_only_missed_heartbeats() -> None:
    """A node that has just started answers before its first heartbeat has come through."""
    world = World(seed=1, nodes=5)
    world.run(1_000)
    first, second, _ = world.owners("k")
    assert world.wait(world.put("k", "v", first, w=3)).written
    world.node(first).local.peers.silent.add(second)

    assert world.wait(world.get("k", first, r=3)).values == [b"v"]


def test_a_read_that_needs_the_other_side_is_refused_long_before_its_deadline() -> None:
    """The silent owners are asked once more, and not waited for."""
    world = split()
    key = next(key for key in KEYS if len(LEFT & set(world.owners(key))) == 1)
    (via,) = LEFT & set(world.owners(key))
    began = world.now_ms
    assert world.wait(world.get(key, via, timeout_ms=5_000)).failed.error == Error.UNAVAILABLE
    assert world.now_ms - began < 1_000
