"""A flush deletes what was there when it began, and nothing newer."""

import pytest

from kvnode import config
from tests.harness.sim.doors import Client, ask, started

KEYS = [f"k{number:03}" for number in range(60)]
EVENTUAL = "KV.MODE eventual"


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(config, "FLUSH_KEYS", 4)


def filled(seed=1, **options):
    world = started(seed, **options)
    ask(world, "n1", *(f"SET {key} old" for key in KEYS[::2]))
    ask(world, "n1", EVENTUAL, *(f"SET {key} old" for key in KEYS[1::2]))
    return world


def begin_flush(world):
    """Returns the list for its reply, once a client has seen the first key gone."""
    replies = Client(world, "n1").send("FLUSHDB")
    while ask(world, "n2", f"GET {KEYS[0]}") is not None:
        pass
    assert not replies
    return replies


def left(world):
    return sorted(key.decode() for key in ask(world, "n2", "KEYS *"))


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("skew_ms", [0, -900])
def test_writes_after_the_first_visible_effect_stay(nodes, skew_ms):
    world = filled(nodes=nodes)
    world.wall_skew("n3", skew_ms)
    replies = begin_flush(world)
    assert ask(world, "n3", "MSET a new k058 new z new") == b"OK"
    assert ask(world, "n3", "SET k059 new") == b"OK"
    assert ask(world, "n3", EVENTUAL, "SET y new") == b"OK"
    assert not replies
    world.run_until(lambda: bool(replies))

    assert replies == [b"OK"]
    assert left(world) == ["a", "k058", "k059", "y", "z"]
    assert ask(world, "n1", "MGET k058 k059") == [b"new", b"new"]
    world.run(100)
    assert not any(node.node._moments.open for node in world.nodes.values())


@pytest.mark.parametrize("locks", [False, True])
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_transaction_that_was_answered_just_before_is_deleted_whole(seed, locks):
    world = started(seed, nodes=5)
    for node in world.nodes.values():
        node.local.short_paths = not locks
    pairs = " ".join(f"{key} old" for key in KEYS)
    assert ask(world, "n1", f"MSET {pairs}", "FLUSHDB") == b"OK"
    assert left(world) == []


def test_a_member_that_has_restarted_is_not_believed():
    world = filled()
    replies = begin_flush(world)
    assert ask(world, "n2", "SET k058 new") == b"OK"
    world.run(2)
    world.crash("n3")
    world.restart("n3")
    world.run_until(lambda: bool(replies))
    assert (replies, left(world)) == ([b"OK"], ["k058"])


def test_a_flush_that_cannot_tell_old_from_new_fails(monkeypatch):
    monkeypatch.setattr(config, "MOMENT_KEYS_MAX", 20)
    world = filled()
    replies = begin_flush(world)
    newer = [f"z{number:02}" for number in range(30)]
    assert ask(world, "n2", "MSET " + " ".join(f"{key} new" for key in newer)) == b"OK"
    world.run_until(lambda: bool(replies))
    assert replies[0].text.startswith("UNSURE") and left(world)[-30:] == newer
