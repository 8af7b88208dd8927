"""Workers that ask for more scripts than a node can run."""

from types import SimpleNamespace

import pytest

from kvnode import config
from kvnode.shell.lua.interpreter import Interpreter
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.lua import SimLua
from kvnode.sim.world.world import World

BOTH = b"redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[#KEYS])"


def run_workers(world, nodes, workers, script_ms, seconds, keys=(b"a", b"b")):
    interpreter = Interpreter(1)
    lua = SimLua(world, lambda job: interpreter.evaluate(job, lambda *_: True))
    lua.script_takes = lambda _: tenths(script_ms)
    world.run(500)
    ends, counts, errors, waits = world.now_ms + seconds * 1000, [], [], []
    working = {world.node(nodes[n % len(nodes)]).door.connect(): None for n in range(workers)}

    def send(wire):
        began = world.now_ms

        def hear(reply):
            waits.append(world.now_ms - began)
            (counts if isinstance(reply, int) else errors).append(reply)
            send(wire)

        if began < ends:
            wire.send([(b"EVAL", BOTH, b"%d" % len(keys), *keys)], hear)
        else:
            del working[wire]

    for wire in list(working):
        send(wire)
    world.run(seconds * 1000)
    commits, evaluated = len(counts), lua.transactions
    world.run_until(lambda: not working, 20_000)
    assert len(set(counts)) == len(counts)
    print(len(nodes), "nodes:", commits, "of", evaluated, len(errors), "errors,", max(waits), "ms")
    return SimpleNamespace(commits=commits, evaluated=evaluated, errors=errors, longest=max(waits))


@pytest.mark.parametrize(
    ("workers", "script_ms", "seconds"),
    [
        pytest.param(60, 100, 30, marks=pytest.mark.slow),
        (150, 100, 30),
        pytest.param(90, 50, 40, marks=pytest.mark.slow),
        pytest.param(240, 20, 40, marks=pytest.mark.slow),
    ],
)
def test_three_nodes_commit_about_as_much_as_one(workers, script_ms, seconds):
    alone = run_workers(World(1), ["n1"], workers, script_ms, seconds)
    spread = run_workers(World(1), ["n1", "n2", "n3"], workers, script_ms, seconds)
    assert alone.commits > 0.85 * seconds * 1000 / script_ms
    assert spread.commits >= 0.9 * alone.commits
    for run in (alone, spread):
        assert run.longest <= config.QUEUE_MS_MAX + config.BATCH_WORK_MS
        assert run.evaluated < 1.2 * run.commits
        assert all(error.text.startswith("TRYAGAIN") for error in run.errors)
        assert bool(run.errors) == (workers * script_ms > config.QUEUE_MS_MAX)


@pytest.mark.parametrize(
    ("nodes", "keys"),
    [(3, (b"a",)), pytest.param(5, (b"a",), marks=pytest.mark.slow), (5, (b"a", b"b"))],
)
def test_the_same_holds_for_one_key_and_for_five_nodes(nodes, keys):
    world = World(1, nodes=nodes)
    run = run_workers(world, world.names, 60, 100, 15, keys)
    assert run.commits > 0.75 * 150
    assert run.longest <= config.QUEUE_MS_MAX
    assert not run.errors


def test_a_leader_that_hands_everything_back_is_passed_over():
    healthy, broken = World(1, nodes=5), World(1, nodes=5)
    broken.node("n1").clock.skew_ms = 3_600_000
    broken.run_until(lambda: broken.node("n1").local.standing.refusal, 20_000)
    usual, beside = [run_workers(world, world.names[1:], 12, 0, 5) for world in (healthy, broken)]
    assert beside.commits > 0.8 * usual.commits
    assert not beside.errors
