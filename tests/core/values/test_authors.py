"""Names of writes: one author's writes of a key follow each other, unless a context says
otherwise.
"""

from __future__ import annotations

from random import Random

from kvnode.protocol.authors import Author
from kvnode.protocol.types import AUTHOR_BIT

WALL = 1_790_000_000_000


def author(**more: bool) -> Author:
    return Author(Random(1), **more)


def test_blind_writes_of_one_author_follow_each_other() -> None:
    """The later one has the higher number, also where the clock stands still or is set back."""
    ann = author()
    names = [ann.name(b"k", wall) for wall in (WALL, WALL, WALL - 5_000, WALL + 1)]
    assert len({name.author for name in names}) == 1
    assert names == sorted(set(names))
    assert names[0].author & AUTHOR_BIT


def test_a_context_that_misses_the_last_write_of_its_author_makes_a_write_of_its_own() -> None:
    """What the context does not cover must stay beside the new value: no name of the same author
    may hide it.
    """
    ann = author()
    first = ann.name(b"k", WALL, {})

    informed = ann.name(b"k", WALL, {first.author: first.number})
    late = ann.name(b"k", WALL, {first.author: first.number})

    assert informed.author == first.author
    assert late.author != first.author


def test_a_context_of_a_key_this_author_never_wrote_costs_no_new_author() -> None:
    """Read, change, write back: pasts stay short."""
    ann = author()
    first = ann.name(b"a", WALL, {})
    assert ann.name(b"b", WALL, {}).author == first.author


def test_a_write_that_stands_alone_has_an_author_of_its_own() -> None:
    """On request, and for a client that is no session."""
    ann, loose = author(), author(ordered=False)
    assert ann.name(b"k", WALL).author != ann.name(b"k", WALL, alone=True).author
    assert loose.name(b"k", WALL).author != loose.name(b"k", WALL).author


def test_an_author_whose_clock_had_been_ahead_begins_anew() -> None:
    """A node told the wrong time. With a higher number still, all nodes would refuse each write for
    a year.
    """
    ann = author()
    wrong = ann.name(b"k", WALL + 365 * 86_400_000)
    names = [ann.name(b"k", WALL + i) for i in range(2)]
    assert wrong.author != names[0].author == names[1].author
    assert [name.number >> 16 for name in names] == [WALL, WALL + 1]
