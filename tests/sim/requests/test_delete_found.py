"""A delete tells in its own reply whether it found a value, and never claims what it cannot know."""

import pytest

from kvnode.protocol.authors import Author
from kvnode.protocol.context import encode_context
from kvnode.protocol.messages import Put, Written
from kvnode.protocol.types import EVENTUAL, MAJORITY, QUORUM, STRONG
from kvnode.sim.world.world import World

KEY = b"cart"


def write(world, via, value, mode=EVENTUAL, **fields):
    reply = world.ask(
        via, Put(rid=1, key=KEY, value=value, w=MAJORITY, mode=mode, timeout_ms=2_000, **fields)
    )
    assert isinstance(reply, Written), reply
    return reply


@pytest.mark.parametrize("story", [False, True])
@pytest.mark.parametrize("mode", [EVENTUAL, QUORUM, STRONG])
def test_a_delete_says_whether_it_found_a_value_through_owners_and_others(mode, story):
    world = World(seed=1, nodes=4)
    for via in world.nodes:
        assert write(world, via, None, mode=mode, story=story).found is False
        assert write(world, via, b"", mode=mode).found is None
        assert write(world, via, None, mode=mode, story=story).found is True
        write(world, via, b"milk", mode=mode, ttl_ms=100)
        world.run(1_000)
        assert write(world, via, None, mode=mode, story=story).found is False


@pytest.mark.parametrize("mode", [EVENTUAL, QUORUM, STRONG])
def test_a_repeated_delete_does_not_say_that_there_was_no_value(mode):
    world = World(seed=1)
    write(world, "n1", b"milk", mode=mode)
    name = Author(world.randomness("ann")).name(KEY, world.node("n1").local.wall)
    fields = {"mode": mode, "author": name.author, "number": name.number}
    assert write(world, "n1", None, **fields).found is True
    assert write(world, "n2", None, retry=True, **fields).found is None


def test_a_delete_with_a_context_knows_only_the_copy_of_its_coordinator():
    world = World(seed=1)
    made = write(world, "n1", b"milk")
    context = encode_context(KEY, made.past | {made.actor: made.time}).encode()
    assert write(world, "n1", None, context=context).found is True
    assert write(world, "n1", None, context=context).found is None
