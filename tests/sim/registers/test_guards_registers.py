"""Scenarios for planted bugs of registers: votes, ballots, lost disks.

Each is the smallest story in which one line of the store is all that keeps a promise.
"""

from __future__ import annotations

import msgspec
import pytest

from kvnode import config
from kvnode.core.values.consensus import EMPTY, acceptable, promise
from kvnode.protocol import messages as m
from kvnode.protocol.types import STRONG, Ballot
from kvnode.sim.world.clock import WALL
from kvnode.sim.world.world import World
from tests.harness.core.hand import (
    CLIENT,
    N2,
    DictStore,
    Hand,
    blob,
    one,
    put,
    to,
    values,
    version,
)
from tests.harness.core.voting import (
    accept_of,
    prepare_of,
    register_in,
    vote_outbid,
    vote_promised,
    vote_yes,
)
from tests.harness.sim.guarding import HOUR_MS

# ---- registers -----------------------------------------------------------------------------------


def ballot(time: int) -> Ballot:
    return Ballot((WALL + time) << 16, 5)


def prepare(hand: Hand, time: int, until: int | None = None) -> list[m.Message]:
    """What n2 is told at once, before anything is durable."""
    until = hand.local.steady + 5_000 if until is None else until
    return to(
        N2, hand.hear(N2, prepare_of(rid=1, epoch=1, key=b"k", ballot=ballot(time), deadline=until))
    )


def accept(hand: Hand, time: int, until: int | None = None) -> list[m.Message]:
    until = hand.local.steady + 5_000 if until is None else until
    return to(
        N2,
        hand.hear(
            N2,
            accept_of(
                rid=2,
                epoch=1,
                key=b"k",
                ballot=ballot(time),
                record=blob(version(5, time)),
                deadline=until,
            ),
        ),
    )


def voter() -> Hand:
    hand = Hand()
    hand.wait(1)
    return hand


def test_no_vote_leaves_before_it_would_outlive_a_crash() -> None:
    """A promise and an acceptance, each told after its commit, and then kept."""
    hand = voter()
    assert prepare(hand, 1) == []
    assert to(N2, hand.commit()) == [vote_yes(1)]
    assert accept(hand, 1) == []
    assert to(N2, hand.commit()) == [vote_yes(2)]

    again = Hand(store=hand.store, seed=2)
    again.wait(1)
    assert prepare(again, 0) == [vote_outbid(1, ballot(1))]


def test_a_register_is_shown_only_once_it_is_durable() -> None:
    hand = voter()
    accept(hand, 1)
    assert to(N2, hand.hear(N2, m.ReadRegister(3, 1, b"k"))) == []
    _vote, read = to(N2, hand.commit())
    assert read.accepted == ballot(1)


def test_a_voter_on_rings_promises_nothing_below_its_promise() -> None:
    promised = promise(EMPTY, ballot(5))
    assert promise(promised, ballot(3)) is None
    assert promise(promised, ballot(5)) == promised


def test_a_damaged_register_is_not_repaired_with_a_value_later_than_its_ballot() -> None:
    assert acceptable(ballot(5), blob(version(5, 5)))
    assert not acceptable(ballot(5), blob(version(5, HOUR_MS << 16)))


def test_a_proposer_builds_on_the_value_that_a_promise_brings() -> None:
    hand = voter()
    increment = put(value=None, mode=STRONG, function=b"INCR")
    asked = one(N2, hand.say(CLIENT, increment), m.PrepareRegisters)
    sent = hand.say(N2, vote_promised(asked.rid, ballot(0), blob(version(5, 0, value=b"41"))))
    assert values(register_in(one(N2, sent, m.AcceptRegisters)).value) == [b"42"]


def test_an_acceptor_takes_nothing_below_its_promise() -> None:
    """Neither a ballot nor a value; and of a ballot it has promised it takes both, again."""
    hand = voter()
    prepare(hand, 5)
    hand.commit()
    accept(hand, 3)
    assert to(N2, hand.commit()) == [vote_outbid(2, ballot(5))]
    assert prepare(hand, 3) == [vote_outbid(1, ballot(5))]
    prepare(hand, 5)
    assert to(N2, hand.commit()) == [vote_yes(1)]
    accept(hand, 5)
    assert to(N2, hand.commit()) == [vote_yes(2)]


@pytest.mark.parametrize("ask", [prepare, accept])
def test_a_ballot_past_its_deadline_or_far_ahead_of_it_is_refused(ask: object) -> None:
    """A node that lost its votes waits for every ballot to die: none may live longer than that."""
    hand = voter()
    now = hand.local.steady
    for until in (now - 1, now + config.BALLOT_LIFE_MS + config.SKEW_MS + 1):
        assert callable(ask)
        (told,) = ask(hand, 1, until) + to(N2, hand.commit())
        assert "deadline" in told.votes[0].reason
        assert hand.store.kept_registers == {}


def test_no_two_boots_share_a_ballot() -> None:
    """docs/internals/requests.md "Unique numbers": the first proposal of two lives of one node, at the
    same moment, on the
    same disk.
    """
    ballots = set()
    for seed in (1, 2):
        hand = Hand(seed=seed, store=DictStore())
        sent = hand.hear(CLIENT, put(mode=STRONG))
        ballots |= {
            message.ballot for _, message in sent if isinstance(message, m.PrepareRegisters)
        }
    assert len(ballots) == 2


def test_two_rounds_of_a_node_whose_clock_does_not_follow_never_share_a_ballot() -> None:
    """Seed 229: both are outbid by a ballot an hour ahead, and go above it in the same moment."""
    hand = voter()
    two = [
        msgspec.structs.replace(put(key, mode=STRONG), rid=rid, timeout_ms=5_000)
        for key, rid in ((b"k", 1), (b"l", 2))
    ]
    asked = [
        message
        for ask in two
        for _, message in hand.hear(CLIENT, ask)
        if isinstance(message, m.PrepareRegisters)
    ]
    far = Ballot((hand.wall + HOUR_MS) << 16, 9)
    for rid in {message.rid for message in asked}:
        hand.hear(N2, vote_outbid(rid, far))
    again = [
        message
        for _, message in hand.wait(config.REGISTER_BACKOFF_MS_MAX)
        if isinstance(message, m.PrepareRegisters)
    ]
    assert len({message.rid for message in again}) == 2
    assert len({message.ballot for message in again}) == 2
    assert all(message.ballot > far for message in again)


def lost_votes(nodes: int) -> World:
    """n1 has a new disk, and is up; all own everything."""
    world = World(1, nodes=nodes, n=nodes)
    world.run(3_000)
    world.wipe("n1")
    world.restart("n1")
    return world


def test_a_wiped_acceptor_waits_until_every_ballot_it_may_have_promised_is_dead() -> None:
    """Everyone is up and has told it all they have; a ballot it promised away may be under way
    still.
    """
    world = lost_votes(3)
    world.run(config.BALLOTS_DEAD_MS - 2_000)
    assert world.node("n1").local.standing.voteless
    world.run(10_000)
    assert not world.node("n1").local.standing.voteless


def test_a_wiped_acceptor_of_five_copies_the_registers_of_a_majority() -> None:
    """Of the other four only two are up: what was chosen with its vote may be on the two that are
    not.
    """
    world = World(1, nodes=5, n=5)
    world.run(3_000)
    world.wipe("n1")
    world.crash("n4", "n5")
    world.restart("n1")
    world.run(config.BALLOTS_DEAD_MS + 20_000)
    assert world.node("n1").local.standing.voteless
    world.restart("n4")
    world.run(20_000)
    assert not world.node("n1").local.standing.voteless
