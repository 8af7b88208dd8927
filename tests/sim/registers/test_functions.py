"""Functions decided by consensus: a command that changes a key by what is there is carried out once,
and its answer is that of the moment when it was.
"""

from __future__ import annotations

import pytest

from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.packing import unpack_reply
from kvnode.protocol.messages import Error, Failed, Written
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World
from tests.harness.cases import some


def run(world: World, name: bytes, *args: bytes, via: str = "n1", **more: object) -> Call:
    """Ask for a function of the key `k`."""
    return world.put("k", None, via, mode="strong", function=name, args=args, **more)  # type: ignore[arg-type]


def reply(call: Call) -> Reply:
    """What a function answered."""
    return unpack_reply(call.written.reply)


def maybe(call: Call) -> bool:
    """Whether it failed, and may have been carried out all the same."""
    return isinstance(call.result, Failed) and call.result.maybe_applied


@pytest.fixture
def world() -> World:
    """Three nodes, every key owned by all of them, nothing wrong yet."""
    return World(seed=1)


def test_every_increment_counts_once_whoever_proposes_it(world: World) -> None:
    """Thirty clients, ten by way of each node: the answers are 1 to 30."""
    calls = [
        run(world, b"INCR", via=f"n{i % 3 + 1}", client=f"c{i}", timeout_ms=9_000)
        for i in range(30)
    ]
    assert sorted(reply(world.wait(call)) for call in calls) == [*range(1, 31)]  # type: ignore[type-var]


def test_a_node_that_does_not_own_the_key_passes_the_function_on() -> None:
    """And the answer back."""
    five = World(seed=1, nodes=5)
    calls = [run(five, b"INCR", via=via, client=via, timeout_ms=9_000) for via in five.nodes]
    assert sorted(reply(five.wait(call)) for call in calls) == [1, 2, 3, 4, 5]  # type: ignore[type-var]


def test_a_function_that_changes_nothing_writes_nothing(world: World) -> None:
    """SETNX over a value answers 0, an INCR of a text is an error, and both leave it as it is."""
    assert reply(world.wait(run(world, b"SETNX", b"milk"))) == 1
    assert reply(world.wait(run(world, b"SETNX", b"eggs", via="n2"))) == 0
    assert isinstance(reply(world.wait(run(world, b"INCR"))), Problem)
    assert world.wait(world.get("k", "n3", mode="strong")).values == [b"milk"]


def test_a_function_in_another_mode_is_refused(world: World) -> None:
    """There a key may have several values."""
    told = world.wait(world.put("k", None, "n1", function=b"INCR"))
    assert (told.failed.error, told.failed.maybe_applied) == (Error.INVALID, False)


@pytest.mark.parametrize("seed", some(range(1, 7), 1, 2))
def test_under_faults_the_counter_is_exact_but_for_unknown_outcomes(seed: int) -> None:
    """Nodes are killed and cut off in turn. No two increments get one answer, and the sum is what
    was acknowledged, and perhaps some of what nobody knows.
    """
    world = World(seed=seed)
    calls: list[Call] = []
    for step in range(60):
        victim = f"n{step % 3 + 1}"
        if step % 10 == 3:
            world.crash(victim)
        elif step % 10 == 7:
            world.restart(f"n{(step - 4) % 3 + 1}")
            world.partition({victim}, {name for name in world.nodes if name != victim})
        elif step % 10 == 9:
            world.heal()
        for name in world.nodes:
            calls.append(run(world, b"INCR", via=name, client=f"c{len(calls)}", timeout_ms=2_000))
        world.run(200)
    world.heal()
    world.run(10_000)

    answers = [reply(call) for call in calls if isinstance(call.result, Written)]
    unknown = sum(call.result is None or maybe(call) for call in calls)
    total = int(world.wait(world.get("k", "n1", mode="strong")).values[0])
    assert len(answers) == len(set(answers)) > 60
    assert len(answers) <= total <= len(answers) + unknown
