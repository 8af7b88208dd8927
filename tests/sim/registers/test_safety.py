"""A node asserts the rules of consensus at the step that would break them, and refuses bad input first.

Most tests here take away what normally keeps a rule, and expect the assertion.
"""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from kvnode.core.registers.safety import assert_acceptable, assert_decided_once
from kvnode.core.state.promises import Promises
from kvnode.core.values.consensus import NOT_ACCEPTED, Register, encode_register
from kvnode.protocol.consensus import KeyVote, Verdict, Votes
from kvnode.protocol.messages import Put
from kvnode.protocol.refusals import SECOND_VALUE
from kvnode.protocol.transactions import ABORT, COMMIT, HOLD
from kvnode.protocol.types import STRONG, Ballot, Intent, Version
from kvnode.sim.world.clock import WALL
from kvnode.sim.world.world import World
from tests.harness.core.hand import N2, Hand, blob, to
from tests.harness.core.voting import accept_of, prepare_of, vote_yes


def ballot(time):
    return Ballot((WALL + time) << 16, 5)


def record(value):
    return blob(Version(5, 1, {}, value))


@pytest.fixture
def hand():
    voter = Hand()
    voter.wait(1)
    return voter


def fields(hand, time):
    deadline = hand.local.steady + 5_000
    return {"rid": 1, "epoch": 1, "key": b"k", "ballot": ballot(time), "deadline": deadline}


def prepare(hand, time):
    hand.hear(N2, prepare_of(**fields(hand, time)))
    hand.commit()


def accept(hand, time, value=b"v"):
    at_once = to(N2, hand.hear(N2, accept_of(**fields(hand, time), record=record(value))))
    return at_once or to(N2, hand.commit())


@pytest.mark.parametrize("earlier", [prepare, accept])
@pytest.mark.parametrize(("later", "rule"), [(prepare, "goes down"), (accept, "accepted below")])
def test_a_node_that_overlooks_a_promise_stops(hand, monkeypatch, earlier, later, rule):
    earlier(hand, 9)
    monkeypatch.setattr(Promises, "of", lambda _, keys, *__: [NOT_ACCEPTED] * len(keys))

    with pytest.raises(AssertionError, match=rule):
        later(hand, 3)


def test_a_peer_that_sends_a_second_value_under_one_ballot_is_refused(hand):
    assert accept(hand, 1, b"first") == accept(hand, 1, b"first") == [vote_yes(1)]

    refusal = KeyVote(0, Verdict.REFUSED, reason=SECOND_VALUE)
    assert accept(hand, 1, b"second") == [Votes(1, [refusal])]
    assert hand.local.outbox.register(b"k").endswith(record(b"first"))


def test_a_node_that_would_store_such_a_value_stops():
    old, new = (encode_register(Register(ballot(1), ballot(1), record(v))) for v in (b"a", b"b"))

    with pytest.raises(AssertionError, match="one ballot has two values"):
        assert_acceptable(b"k", old, new, {})


@pytest.mark.parametrize(("nodes", "rule"), [(1, "counts its own vote"), (3, "a vote leaves")])
def test_a_node_that_votes_before_its_commit_stops(monkeypatch, nodes, rule):
    world = World(1, nodes=nodes, n=nodes)
    world.run(500)
    hasty = world.node(world.names[-1])
    hasty.disk.commit = (500, 500)
    monkeypatch.setattr(hasty.local.outbox, "ack", hasty.local.outbox.send)

    with pytest.raises(AssertionError, match=rule):
        world.wait(world.put("k", "v", via="n1", mode="strong"))


OPEN = Intent(7, 1, b"k")
FREE = Version(1, 1, {}, b"old")
HELD = replace(FREE, intent=OPEN)
COMMITTED = Version(1, 2, {}, b"new", intent=replace(OPEN, committed=True))


@pytest.mark.parametrize(
    ("function", "old", "new", "rule"),
    [
        (ABORT, COMMITTED, FREE, "is undone"),
        (HOLD, COMMITTED, HELD, "is undone"),
        (COMMIT, FREE, COMMITTED, "an aborted transaction commits"),
        (ABORT, HELD, COMMITTED, "without being told to"),
        (ABORT, HELD, replace(COMMITTED, intent=None), "without a commit"),
        (HOLD, replace(FREE, intent=replace(OPEN, id=8)), HELD, "two transactions"),
        (b"DEL", HELD, FREE, "a plain write"),
    ],
)
def test_a_transaction_is_decided_once(function, old, new, rule):
    write = Put(
        1, b"k", None, 0, STRONG, 100, function=function, args=(msgspec.msgpack.encode(OPEN),)
    )

    with pytest.raises(AssertionError, match=rule):
        assert_decided_once(write, old, new)
