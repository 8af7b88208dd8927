"""Echoes: a write that was sent twice is one write, whoever sees or writes over which attempt.

The first test is the example. Each record is built from versions that a name, a dot and a past are
given.
"""

from __future__ import annotations

from itertools import permutations

from hypothesis import given, settings
from hypothesis import strategies as st

from kvnode.core.values.echoes import echoes
from kvnode.core.values.versions import as_read, held_of, live, merge
from kvnode.protocol.authors import Name
from kvnode.protocol.context import join
from kvnode.protocol.types import Past, Record, Version, decode_record
from tests.harness.cases import many
from tests.harness.core.versions import minter

ANN, BOB = Name(1, 10), Name(2, 20)
WALL = 1_790_000_000_000


def version(
    name: Name, actor: int, value: bytes | None, past: Past | None = None, time: int = 0
) -> Version:
    """What the node with this actor minted of a write."""
    return Version(actor, time or actor, past or {}, value, 0, name.author, name.number)


def values(record: Record) -> list[bytes]:
    """What a reader gets."""
    return [v.value for v in live(record, WALL) if v.value is not None]


def test_who_wrote_over_one_attempt_has_written_over_the_other_one_too() -> None:
    """The picture at the top of echoes.py: the second attempt comes out of a node that was cut
    off.
    """
    first, second = version(ANN, 11, b"x"), version(ANN, 12, b"x")
    deleted = version(BOB, 13, None, join((first,)))

    met = merge(merge((first,), (deleted,)), (second,))

    assert met == (second, deleted)
    assert values(met) == []


def test_two_attempts_at_one_write_are_one_value() -> None:
    """Each node minted one; they stay in the record, for each covers what its node held."""
    both = merge((version(ANN, 11, b"x", {5: 5}),), (version(ANN, 12, b"x", {6: 6}),))
    assert len(both) == 2
    assert values(both) == [b"x"]


def test_a_write_that_was_made_is_not_made_again() -> None:
    """Its second attempt finds its name in what is held, though Bob has written over it."""
    node = minter()
    made = node.mint(None, None, b"x", author=ANN.author, number=ANN.number)
    over = node.mint(made.held, None, b"y", author=BOB.author, number=BOB.number)

    again = node.mint(over.held, None, b"x", author=ANN.author, number=ANN.number)

    assert again.repeated
    assert again.held is over.held


def test_a_later_write_of_the_same_author_stands_for_the_earlier_one() -> None:
    """One client writes one thing after another, each by way of another node."""
    both = merge(
        (version(ANN, 11, b"old", time=50),), (version(Name(ANN.author, 11), 12, b"new", time=40),)
    )
    assert values(both) == [b"new"]


def test_writes_of_different_authors_who_knew_nothing_of_each_other_are_siblings() -> None:
    """Only a name hides a value, never a time."""
    both = merge((version(ANN, 11, b"a"),), (version(BOB, 12, b"b"),))
    assert values(both) == [b"a", b"b"]
    nameless = merge((version(Name(0, 0), 11, b"a"),), (version(Name(0, 0), 12, b"b"),))
    assert values(nameless) == [b"a", b"b"]


def test_two_writes_that_were_both_sent_twice_and_met_crosswise_are_siblings() -> None:
    """Ann's second attempt covered Bob's second, and Bob's first had covered Ann's first. None may
    hide both.
    """
    ann = version(ANN, 11, b"a"), version(ANN, 14, b"a", {13: 13, BOB.author: BOB.number})
    bob = version(BOB, 12, b"b", {11: 11, ANN.author: ANN.number}), version(BOB, 13, b"b")

    for order in permutations((*ann, *bob)):
        record: Record = ()
        for one in order:
            record = merge(record, (one,))
        assert values(record) == [b"b", b"a"]


def test_an_echo_reads_as_a_tombstone_with_its_dot() -> None:
    """So the next writer's context covers it, and it goes."""
    record = merge((version(ANN, 11, b"x"),), (version(ANN, 12, b"x"),))
    held = held_of(record)

    shown = decode_record(as_read(held, WALL))

    assert [v.value for v in shown] == [None, b"x"]
    assert join(shown) == join(record)
    assert held.live_bytes == 1


_versions = st.builds(
    lambda author, number, dot, past, met: Version(
        actor=dot,
        time=dot,
        past={**past, **{a: n for a, n in met.items() if a != author}},
        value=b"v",
        expires_at=0,
        author=author,
        number=number,
    ),
    st.integers(1, 3),
    st.integers(1, 3),
    st.integers(10, 30),
    st.dictionaries(st.integers(10, 30), st.integers(1, 9), max_size=2),
    st.dictionaries(st.integers(1, 3), st.integers(1, 3), max_size=3),
)


@given(st.lists(_versions, min_size=1, max_size=6, unique_by=lambda v: v.actor))
@settings(max_examples=many(150, 400), deadline=None)
def test_a_record_always_has_a_version_that_is_no_echo(versions: list[Version]) -> None:
    """Whatever the pasts say, circles of any length too: what was acknowledged cannot hide itself
    away.
    """
    record = tuple(sorted(versions, key=lambda v: (v.time, v.actor)))
    hidden = echoes(record)
    assert len(hidden) < len(record)
    assert all(v in record for v in hidden)
