"""A register's list of write ids says "made", "not made" or "unknown", and is never wrong."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvnode import config
from kvnode.core.registers import writeids
from kvnode.core.registers.choice import NOT_MADE, Choice, choose
from kvnode.protocol.requests import Put
from kvnode.protocol.types import AUTHOR_BIT, MAJORITY, STRONG, Ballot, Version

EMPTY = writeids.listed(())
FIRST, SECOND = Ballot(10, 1), Ballot(20, 1)
UNNAMED = Put(rid=1, key=b"k", value=None, w=MAJORITY, mode=STRONG, timeout_ms=1_000)


def after(*ballots: Ballot) -> bytes:
    """The list after writes under these ballots."""
    writes = EMPTY
    for ballot in ballots:
        writes = writeids.with_entry(writes, writeids.of_ballot(ballot), 0)
    return writes


def test_a_round_learns_which_of_its_proposals_was_chosen() -> None:
    """Also after other nodes have written over it. So it knows what its function answered."""
    for won in (FIRST, SECOND):
        writes = after(won, Ballot(30, 2), Ballot(40, 3), Ballot(50, 2))
        found = choose(UNNAMED, writes, [FIRST, SECOND], first=False, reaped=0)
        assert found == Choice(made=True, under=won)
    earlier = after(Ballot(5, 1), Ballot(30, 2))
    assert choose(UNNAMED, earlier, [FIRST, SECOND], first=False, reaped=0) == NOT_MADE


def test_a_key_that_nodes_write_keeps_one_id_for_each() -> None:
    """However often they write it."""
    assert after(*(Ballot(time, time % 3) for time in range(999))) == after(
        Ballot(996, 0), Ballot(997, 1), Ballot(998, 2)
    )


def test_a_proposal_that_may_have_been_dropped_has_an_unknown_outcome() -> None:
    """Its first one counts for that, although the second is above the watermark."""
    writes = after(FIRST, *(Ballot(30 + n, 2 + n) for n in range(config.WRITE_IDS_MAX)))
    assert choose(UNNAMED, writes, [FIRST, SECOND], first=False, reaped=0).unknown


def test_the_names_in_a_register_of_format_2_count_as_dropped() -> None:
    """An attempt that is repeated across an upgrade is not made twice."""
    old = Version(1, 9, {AUTHOR_BIT + 1: 7}, b"v", author=AUTHOR_BIT + 2, number=5)
    assert writeids.watermark(writeids.listed((old,))) == 7


@given(
    st.lists(
        st.tuples(st.integers(0, 3), st.integers(1, 60), st.integers(0, 60)),
        unique_by=lambda w: w[:2],
    )
)
def test_a_write_that_was_made_is_listed_or_below_the_watermark(made) -> None:
    """Whatever the clocks of its client and of later proposers say. And no other one is listed."""
    writes, names = EMPTY, [(AUTHOR_BIT + who, s * 1_000 << 16) for who, s, _ in made]
    for name, (_, _, wall_s) in zip(names, made, strict=True):
        assert not writeids.has(writes, writeids.of_name(*name))
        writes = writeids.with_entry(writes, writeids.of_name(*name), wall_s * 1_000)
    for name in names:
        assert writeids.has(writes, writeids.of_name(*name)) or name[1] <= writeids.watermark(
            writes
        )
