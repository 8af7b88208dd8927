"""A strong put that was outbid half-way: what its node may still propose, and what it has to tell
its client.

The node under test proposes; the hands answer for the two other owners.
"""

from __future__ import annotations

import msgspec
import pytest

from kvnode import config
from kvnode.core.registers import writeids
from kvnode.protocol import messages as m
from kvnode.protocol.messages import Condition, Written
from kvnode.protocol.types import (
    NO_BALLOT,
    STRONG,
    Ballot,
    Version,
    decode_record,
    encode_record,
)
from tests.harness.core.hand import CLIENT, N2, N3, Hand, blob, one, put, to
from tests.harness.core.voting import (
    register_in,
    vote_outbid,
    vote_promised,
    vote_yes,
)


def outbid(
    hand: Hand, condition: Condition = Condition.NONE
) -> tuple[m.AcceptRegisters, m.PrepareRegisters, Ballot]:
    """n2 takes a put's value, then promises a rival, like n3: the proposal, the next try, the
    rival's ballot.
    """
    ask = msgspec.structs.replace(put(mode=STRONG, condition=condition), timeout_ms=5_000)
    first = one(N2, hand.say(CLIENT, ask), m.PrepareRegisters)
    proposed = one(N2, hand.say(N2, vote_promised(first.rid, NO_BALLOT, b"")), m.AcceptRegisters)
    rival = Ballot(register_in(proposed).accepted.time + (1 << 16), 9)
    hand.say(N2, vote_outbid(proposed.rid, rival))
    hand.say(N3, vote_outbid(proposed.rid, rival))
    again = one(N2, hand.wait(config.REGISTER_BACKOFF_MS_MAX), m.PrepareRegisters)
    hand.commit()
    assert again.ballot > rival
    return proposed, again, rival


@pytest.mark.parametrize("condition", [Condition.NONE, Condition.ABSENT])
def test_a_put_that_was_made_and_written_over_is_not_made_again(condition: Condition) -> None:
    """What replaced it lists its id: to write it once more would undo that. Its client hears that it
    was made, with a context that covers nothing else.
    """
    hand = Hand()
    hand.wait(1)
    proposed, again, rival = outbid(hand, condition)
    (mine,) = decode_record(register_in(proposed).value)
    writes = writeids.with_entry(mine.writes, writeids.of_ballot(rival), hand.wall)
    theirs = blob(Version(rival.by, rival.time, {}, b"theirs", writes=writes))

    left = hand.say(N2, vote_promised(again.rid, rival, theirs))
    more = one(N3, left, m.AcceptRegisters)
    told = one(CLIENT, hand.say(N2, vote_yes(more.rid)), Written)

    assert to(CLIENT, left) == []
    assert register_in(more).value == theirs
    assert (told.actor, told.time, told.past) == (0, 0, {})


def test_a_put_that_a_majority_never_took_is_made_again_and_one_it_took_is_finished() -> None:
    """The promises prove it: nothing later was accepted, so nothing can have come between."""
    for kept in (True, False):
        hand = Hand()
        hand.wait(1)
        proposed, again, _ = outbid(hand)

        held = (
            (register_in(proposed).accepted, register_in(proposed).value)
            if kept
            else (NO_BALLOT, b"")
        )
        more = one(N3, hand.say(N2, vote_promised(again.rid, *held)), m.AcceptRegisters)

        assert (register_in(more).accepted, register_in(more).value) == (
            again.ballot,
            register_in(proposed).value,
        )
        assert isinstance(one(CLIENT, hand.say(N2, vote_yes(more.rid)), Written), Written)


def test_a_later_value_of_a_register_has_a_later_time() -> None:
    """Two nodes may draw ballots of one millisecond. The second one finds the first one's value, and
    writes over it. Who has read the first value holds its time as a token, which must not fit the
    second one.
    """
    hand = Hand()
    hand.wait(1)
    asked = one(N2, hand.say(CLIENT, put(mode=STRONG)), m.PrepareRegisters)
    there = Ballot(asked.ballot.time, asked.ballot.by - 1)
    theirs = encode_record((Version(there.by, there.time, {}, b"theirs"),))

    left = hand.say(N2, vote_promised(asked.rid, there, theirs))
    while isinstance(to(N2, left)[0], m.PrepareRegisters):
        left = hand.say(N2, vote_promised(one(N2, left, m.PrepareRegisters).rid, there, theirs))

    (mine,) = decode_record(register_in(one(N2, left, m.AcceptRegisters)).value)
    assert mine.value == b"v"
    assert mine.time > there.time
