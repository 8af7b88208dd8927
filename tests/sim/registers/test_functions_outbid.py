"""A function that was proposed and then outbid: its first proposal may still be chosen."""

from __future__ import annotations

from msgspec.structs import replace

from kvnode import config
from kvnode.core.registers import writeids
from kvnode.protocol import messages as m
from kvnode.protocol.messages import Failed, Written
from kvnode.protocol.types import NO_BALLOT, STRONG, Ballot, Version, decode_record
from tests.harness.core.hand import CLIENT, N2, N3, Hand, Sent, blob, one, put, to, values, version
from tests.harness.core.voting import (
    accept_of,
    register_in,
    vote_outbid,
    vote_promised,
    vote_yes,
)
from tests.harness.sim.guarding import HOUR_MS


def promised(hand: Hand, sent: Sent, there: Version | None) -> Sent:
    """The other two owners answer a Prepare, before the disk of this one does."""
    told = vote_promised(
        rid=one(N2, sent, m.PrepareRegisters).rid,
        accepted=Ballot(there.time, there.actor) if there else NO_BALLOT,
        record=blob(there) if there else b"",
    )
    return hand.hear(N2, told) + hand.hear(N3, told)


def outbid(hand: Hand, sent: Sent, by: Version) -> Sent:
    """The other two owners refuse an Accept, and the proposer begins anew."""
    told = vote_outbid(rid=one(N2, sent, m.AcceptRegisters).rid, promised=Ballot(by.time, by.actor))
    return hand.hear(N2, told) + hand.hear(N3, told) + hand.wait(100)


def test_a_function_that_finds_nothing_at_its_second_try_buries_its_first_proposal() -> None:
    """GETDEL finds a first SET that only n1 has accepted, and its deletion gets no further either.
    Then it finds nothing. If it said so at once, the deletion could be chosen later: the SET would be
    acknowledged, and its value gone without anybody having got it.
    """
    hand, first = Hand(), version(5, -10)
    hand.wait(1)
    ballot, until = Ballot(first.time, 5), hand.local.steady + 5_000
    hand.say(
        N3, accept_of(rid=1, epoch=1, key=b"k", ballot=ballot, record=blob(first), deadline=until)
    )
    prepare = one(
        N2, hand.say(CLIENT, put(value=None, mode=STRONG, function=b"GETDEL")), m.PrepareRegisters
    )
    sent = hand.say(N2, vote_promised(rid=prepare.rid, accepted=NO_BALLOT, record=b""))

    sent = promised(hand, outbid(hand, sent, by=version(6, 50)), None)
    assert not to(CLIENT, sent)
    burial = one(N2, sent, m.AcceptRegisters)
    assert values(register_in(burial).value) == [None]
    one(CLIENT, hand.say(N2, vote_yes(burial.rid)), Written)


def test_a_function_whose_id_another_clock_may_have_dropped_is_not_made_again() -> None:
    """Others have built on our INCR. By their clocks its id was an hour old, so they dropped it."""
    hand = Hand()
    hand.wait(1)
    sent = promised(hand, hand.hear(CLIENT, put(value=None, mode=STRONG, function=b"INCR")), None)
    theirs = version(6, HOUR_MS, value=b"9")
    writes = decode_record(register_in(one(N2, sent, m.AcceptRegisters)).value)[0].writes
    for node in range(config.WRITE_IDS_MIN):
        entry = writeids.of_ballot(Ballot(theirs.time, node))
        writes = writeids.with_entry(writes, entry, hand.wall + HOUR_MS)
    theirs = replace(theirs, writes=writes)
    sent = promised(hand, outbid(hand, sent, by=theirs), theirs)
    assert not to(N2, sent)
    assert one(CLIENT, sent, Failed).maybe_applied


def test_a_write_that_finds_itself_made_tells_its_version() -> None:
    """With another one, its client's next compare-and-set would fail though nobody has written."""
    hand = Hand()
    hand.wait(1)
    sent = promised(hand, hand.hear(CLIENT, put(mode=STRONG)), None)
    (ours,) = decode_record(register_in(one(N2, sent, m.AcceptRegisters)).value)
    sent = promised(hand, outbid(hand, sent, by=version(6, 50)), ours)
    written = one(CLIENT, hand.say(N2, vote_yes(one(N2, sent, m.AcceptRegisters).rid)), Written)
    assert (written.actor, written.time) == (ours.actor, ours.time)
