"""Commands of many clients on one key share a round."""

from __future__ import annotations

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Reply, Simple, pack_step
from kvnode.core.functions.content import NOT_AN_INTEGER, too_large
from kvnode.core.functions.packing import unpack_reply
from kvnode.protocol import causes
from kvnode.protocol import messages as m
from kvnode.protocol.types import AUTHOR_BIT, NO_BALLOT, STRONG, Ballot
from tests.harness.core.hand import (
    CLIENT,
    N2,
    N3,
    WALL,
    Hand,
    Sent,
    blob,
    get,
    one,
    put,
    to,
    values,
    version,
)
from tests.harness.core.voting import (
    accept_of,
    register_in,
    vote_outbid,
    vote_promised,
    vote_yes,
)


def command(function: bytes, *args: bytes) -> m.Put:
    """What a front door asks of its node."""
    return put(value=None, mode=STRONG, function=function, args=args)


INCR = command(b"INCR")


def counting(hand: Hand) -> m.AcceptRegisters:
    """The first INCR of a key is under way."""
    prepare = one(N2, hand.say(CLIENT, replace(INCR, rid=0)), m.PrepareRegisters)
    return one(N2, hand.say(N2, vote_promised(prepare.rid, NO_BALLOT, b"")), m.AcceptRegisters)


def behind(hand: Hand, first: m.AcceptRegisters, *asks: m.Put) -> m.AcceptRegisters:
    """These wait until the first round is over. What is proposed then."""
    assert not hand.say(CLIENT, *(replace(ask, rid=rid) for rid, ask in enumerate(asks, 1)))
    prepare = one(N2, hand.say(N2, vote_yes(first.rid)), m.PrepareRegisters)
    return one(N2, hand.say(N2, vote_yes(prepare.rid)), m.AcceptRegisters)


def replies(sent: Sent) -> list[Reply]:
    """What the commands answered, each under its own request id."""
    told = to(CLIENT, sent)
    assert [written.rid for written in told] == list(range(1, len(told) + 1))
    return [unpack_reply(written.reply) for written in told]


def test_three_hundred_increments_take_one_round_and_each_gets_its_own_number() -> None:
    """More than 64 were refused, and `redis-benchmark -c 256` ended with that error."""
    hand = Hand()
    second = behind(hand, counting(hand), *[INCR] * 300)
    assert values(register_in(second).value) == [b"301"]
    assert replies(hand.say(N2, vote_yes(second.rid))) == list(range(2, 302))


def test_a_command_that_fails_costs_its_neighbours_nothing() -> None:
    """Its value would be too large."""
    hand = Hand()
    second = behind(hand, counting(hand), INCR, command(b"APPEND", bytes(10_000)), INCR)
    assert replies(hand.say(N2, vote_yes(second.rid))) == [2, too_large(10_000), 3]


def test_a_version_is_outdated_by_an_edit_in_the_same_round() -> None:
    hand = Hand()
    first = counting(hand)
    cas = command(b"mc:cas", b"7", b"0", b"0", b"%d" % register_in(first).accepted.time)
    second = behind(hand, first, command(b"APPEND", b"0"), cas)
    assert replies(hand.say(N2, vote_yes(second.rid))) == [2, Simple("EXISTS")]


def test_of_those_that_name_one_version_only_the_first_finds_it() -> None:
    """Two `cas` of memcached, and a transaction that has watched the key."""
    hand = Hand()
    first = counting(hand)
    cas = command(b"mc:cas", b"7", b"0", b"0", b"%d" % register_in(first).accepted.time)
    watched = command(
        b"kv:exec", b"%d 1" % register_in(first).accepted.time, pack_step(b"INCR", ())
    )
    second = behind(hand, first, cas, cas, watched)
    told = replies(hand.say(N2, vote_yes(second.rid)))
    assert told == [Simple("STORED"), Simple("EXISTS"), None]


def test_a_write_that_its_client_has_named_takes_a_round_of_its_own() -> None:
    """The register must remember that name: the client may send the write again."""
    hand = Hand()
    named = replace(INCR, author=AUTHOR_BIT | 8, number=WALL << 16)
    assert values(register_in(behind(hand, counting(hand), INCR, named, INCR)).value) == [b"2"]


def test_riders_that_were_outbid_are_made_once() -> None:
    """Their value was accepted here, and is carried on under a higher ballot."""
    hand = Hand()
    second = behind(hand, counting(hand), INCR, INCR)
    hand.say(N2, vote_outbid(second.rid, Ballot(register_in(second).accepted.time + 1, 9)))
    prepare = one(N2, hand.wait(200) + hand.commit(), m.PrepareRegisters)
    third = one(N2, hand.say(N2, vote_promised(prepare.rid, NO_BALLOT, b"")), m.AcceptRegisters)
    assert register_in(third).value == register_in(second).value
    assert replies(hand.say(N2, vote_yes(third.rid))) == [2, 3]


def test_riders_share_an_unknown_outcome() -> None:
    """Both other owners are lost after the value has left."""
    hand = Hand()
    behind(hand, counting(hand), INCR, INCR)
    told = to(CLIENT, hand.lose(N2, N3))
    assert [(failed.rid, failed.maybe_applied) for failed in told] == [(1, True), (2, True)]


def test_a_command_that_says_it_did_nothing_does_not_come_true_later() -> None:
    """SET XX finds a value that only this owner accepted, and so is its own. Its second try hears the
    other two, which have nothing. Unless that is chosen, the next read carries its value on.
    """
    hand, half = Hand(), version(9, -5)
    hand.say(N3, accept_of(7, 1, b"k", Ballot(half.time, 9), blob(half), WALL + 1_000))
    prepare = one(N2, hand.say(CLIENT, command(b"SET", b"mine", b"XX")), m.PrepareRegisters)
    first = one(N2, hand.say(N2, vote_promised(prepare.rid, NO_BALLOT, b"")), m.AcceptRegisters)
    hand.say(N2, vote_outbid(first.rid, Ballot(register_in(first).accepted.time + 1, 9)))

    nothing = vote_promised(one(N2, hand.wait(200), m.PrepareRegisters).rid, NO_BALLOT, b"")
    second = one(N2, hand.hear(N2, nothing) + hand.hear(N3, nothing), m.AcceptRegisters)
    assert values(register_in(second).value) == [None]
    assert replies(hand.say(N2, vote_yes(second.rid))) == [None]


def test_a_long_line_that_finds_no_majority_is_answered() -> None:
    """Their deadlines differ, so none rides, and each fails as it begins. That stopped the node."""
    hand = Hand()
    counting(hand)
    hand.say(CLIENT, *[INCR, replace(INCR, timeout_ms=9_000)] * 300)
    hand.suspect(N2, N3)
    assert len(to(CLIENT, hand.wait(20))) == 601


def test_flags_that_cannot_be_stored_do_not_close_the_key() -> None:
    """The round ended in an exception and kept its lane, so that no later write of the key began."""
    hand = Hand()
    giant = command(b"kv:write", b"v", b"0", b"%d" % (1 << 62), b"0")
    second = behind(hand, counting(hand), giant)
    assert replies(hand.say(N2, vote_yes(second.rid))) == [NOT_AN_INTEGER]


def test_a_node_that_refuses_requests_by_now_proposes_nothing():
    """Its clock has jumped while it waited for promises, so it cannot tell what has expired."""
    hand = Hand()
    prepare = one(N2, hand.say(CLIENT, INCR), m.PrepareRegisters)
    hand.local.standing.refuse("a test", causes.CLOCK_WRONG(seconds=99, direction="behind"))
    sent = hand.say(N2, vote_promised(prepare.rid, NO_BALLOT, b""))
    failed = one(CLIENT, sent, m.Failed)
    assert (failed.error, failed.maybe_applied, to(N2, sent)) == (m.Error.REFUSED, False, [])


def test_a_ballot_dies_at_the_deadline_of_its_request_if_that_is_before_its_timeout():
    hand = Hand()
    hand.wait(0)
    late = replace(INCR, deadline=hand.local.steady + 100)
    assert one(N2, hand.say(CLIENT, late), m.PrepareRegisters).deadline == late.deadline


def test_a_read_behind_a_write_that_does_not_end_takes_a_ballot_of_its_own():
    """The two owners that answer have promised more than they accepted, each time it asks."""
    hand = Hand()
    one(N2, hand.say(CLIENT, INCR), m.PrepareRegisters)
    sent = hand.say(CLIENT, replace(get(mode=STRONG), rid=2))
    for _ in range(config.REREADS_MAX + 1):
        asked = one(N2, sent, m.ReadRegister)
        hand.say(N2, m.RegisterRead(asked.rid, Ballot(WALL << 16, 9), NO_BALLOT, b""))
        sent = hand.wait(config.HEDGE_MS + config.TICK_MS)
    assert one(N2, sent, m.PrepareRegisters).keys[0] == b"k"
