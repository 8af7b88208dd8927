"""Pipelines of one turn share a commit, and none suffers for the keys of another."""

from itertools import count, islice
from random import Random

import pytest

from kvnode import config
from kvnode.core.transactions.sharing import Outages
from kvnode.protocol import messages as m
from tests.harness.cases import later
from tests.harness.sim.doors import Client, ask, started
from tests.harness.sim.holding import HeldMessages

SIZE = 32


def keys_of(name):
    return [f"{name}:{number}" for number in range(SIZE)]


def increments(keys):
    return [f"INCR {key}" for key in keys]


def in_one_turn(world, node, *pipelines):
    """The replies to each pipeline, as they come."""
    clients = [Client(world, node) for _ in pipelines]
    world.run(5)
    world.pause(node)
    replies = [client.send(*lines) for client, lines in zip(clients, pipelines, strict=True)]
    world.run(5)
    world.resume(node)
    return replies


def is_refusal(reply):
    return getattr(reply, "text", "").startswith(("TRYAGAIN", "CLUSTERDOWN"))


def counted(world, name):
    nodes = world.nodes.values()
    return sum((node.earlier_counters + node.local.counters)[name] for node in nodes)


def test_pipelines_of_one_turn_have_one_commit_and_their_own_replies():
    world = started(nodes=5)
    ask(world, "n2", "SET b:3 text")

    a, b, c = in_one_turn(world, "n1", *(increments(keys_of(name)) for name in "abc"))
    world.run_until(lambda: len(a + b + c) == 3 * SIZE)

    assert "not an integer" in b.pop(3).text
    assert a + b + c == [1] * (3 * SIZE - 1)
    assert counted(world, "transactions_committed") == counted(world, "shared_commits") == 1


def test_a_locked_key_holds_up_only_its_own_pipeline(monkeypatch):
    world = started(nodes=5)
    messages = HeldMessages(world, monkeypatch)
    messages.holds = lambda to, each: type(each) is m.AcceptRegisters and b"a" in each.keys
    other = next(key for key in keys_of("b") if {*world.owners(key)} != {*world.owners("a")})
    Client(world, "n2").send("MULTI", "INCR a", f"INCR {other}", "EXEC")
    world.run_until(lambda: messages.held)
    world.pause("n2")
    messages.holds = lambda to, each: False

    began = world.now_ms
    held_up, free = in_one_turn(world, "n1", *(increments(keys_of(name)) for name in "bc"))
    world.run_until(lambda: len(free) == SIZE)

    assert world.now_ms - began < config.INTENT_WAIT_MS / 5 and not held_up
    world.run_until(lambda: len(held_up) == SIZE)
    assert free == held_up == [1] * SIZE
    assert counted(world, "shared_commits_split") == 1


def keys_owned(world, prefix, fits, size=SIZE):
    """Keys whose set of owners fits."""
    names = (f"{prefix}{number}" for number in count())
    return list(islice((key for key in names if fits({*world.owners(key)})), size))


def test_a_pipeline_does_not_depend_on_a_majority_that_it_does_not_use(monkeypatch):
    """It has keys on both nodes that die, but none on the two together. The other pipeline's record has."""
    world = started(nodes=5)
    dying = {*sorted({*world.owners("a")} - {"n1"})[:2]}
    spared = keys_owned(world, "z", lambda owners: not dying <= owners)
    assert {owner for key in spared for owner in world.owners(key)} == {*world.names}
    messages = HeldMessages(world, monkeypatch)
    messages.holds = lambda to, each: type(each) is m.AcceptRegisters and b"a" in each.keys

    _, replies = in_one_turn(world, "n1", increments(["a", *keys_of("a")]), increments(spared))
    world.run_until(lambda: messages.held)
    world.crash(*dying)
    messages.deliver()
    world.run_until(lambda: len(replies) == len(spared))

    assert replies == [1] * len(spared)
    assert [ask(world, "n1", f"INCR {key}") for key in spared] == [2] * len(spared)


def test_large_values_that_stay_unchanged_hold_up_only_their_own_pipeline(monkeypatch):
    """Alone, such a pipeline reads its keys twice, and waits for their locks."""
    world = started(nodes=5)
    large, small = (keys_owned(world, name, lambda owners: "n1" in owners, 40) for name in "bc")
    for keys, value in ((large, "x" * 9000), (small, "1")):
        for key in keys:
            ask(world, "n1", f"SET {key} {value}")
    world.run(1500)
    messages = HeldMessages(world, monkeypatch)
    messages.holds = lambda to, each: type(each) is m.AcceptRegisters and b"a" in each.keys
    locked = next(key for key in large if {*world.owners(key)} != {*world.owners("a")})
    Client(world, "n2").send("MULTI", "INCR a", f"APPEND {locked} y", "EXEC")
    world.run_until(lambda: messages.held)
    world.pause("n2")
    messages.holds = lambda to, each: False
    monkeypatch.setattr(Outages, "all_affect", lambda *_: True)  # n1 has to know all values

    began = world.now_ms
    _, free = in_one_turn(world, "n1", *([f"SETNX {k} 2" for k in keys] for keys in (large, small)))
    world.run_until(lambda: len(free) == len(small))

    assert free == [0] * len(small) and world.now_ms - began < config.INTENT_WAIT_MS / 5
    assert counted(world, "shared_commits_split") == 1


@pytest.mark.parametrize("is_owner", [True, False])
def test_a_large_collection_is_evaluated_only_for_its_own_pipeline(is_owner):
    world = started(nodes=5)
    (key,) = keys_owned(world, "list", lambda owners: ("n1" in owners) == is_owner, 1)
    for _ in range(4):
        length = ask(world, "n2", f"RPUSH {key}" + f" {'x' * 500}" * 15)
    world.node("n1").local.paged_keys.hinted.clear()

    pushing = [*increments(keys_of("a")), f"RPUSH {key} y"]
    a, b = in_one_turn(world, "n1", pushing, increments(keys_of("b")))
    world.run_until(lambda: len(a + b) == 2 * SIZE + 1)

    assert a == [1] * SIZE + [length + 1] and b == [1] * SIZE
    assert counted(world, "shared_commits_split") == 1


@pytest.mark.parametrize("seed", [2, *later(1, *range(3, 31))])
def test_each_pipeline_counts_once_beside_conflicts_and_crashes(seed, monkeypatch):
    """Some pipelines also use a key that all have in common. One that is refused, for that key or for want of
    a majority, is tried again in parts.
    """
    monkeypatch.setattr(config, "SHARING_PAUSE_MS", 0)
    world, rng = started(seed, nodes=4 + seed % 3), Random(seed)
    sent, down_max = [], 1 + seed % 2
    for number in range(25):
        batch = [(f"{number}.{place}", not rng.randrange(5)) for place in range(4)]
        pipelines = [increments(keys_of(name) + ["common"] * shares) for name, shares in batch]
        sent += zip(batch, in_one_turn(world, rng.choice(world.names), *pipelines), strict=True)
        world.run(rng.uniform(0, 10))
        if not rng.randrange(4):
            victims = rng.sample(world.names, rng.randint(1, down_max))
            world.crash(*victims)
            world.run(rng.choice((5, 600)))
            world.restart(*victims)
            world.run(700)
    world.run(config.QUEUE_MS_MAX)

    possible, counts = 0, []
    for (name, shares), replies in sent:
        values = ask(world, "n1", "MGET " + " ".join(keys_of(name)))
        assert len({*values}) == 1 or shares or down_max > 1, "a pipeline is torn"
        for reply, value in zip(replies, values, strict=False):
            assert value in (b"1", None) and (reply != 1 or value == b"1")
            assert not (value and is_refusal(reply))
        possible += shares and not any(map(is_refusal, replies[SIZE:]))
        counts += [reply for reply in replies[SIZE:] if isinstance(reply, int)]
    assert len(counts) == len(set(counts))
    assert len(counts) <= int(ask(world, "n1", "GET common")) <= possible
    assert counted(world, "shared_commits")
