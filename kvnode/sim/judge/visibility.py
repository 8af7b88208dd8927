"""The claims on visibility: what a read must see of earlier writes and earlier reads.

Promises: each claim takes one sweep over the operations of a key, ordered by time, and near linear
time. Never: compares each read with each write. It keeps one time for each actor, and a read either
reaches that or does not.

    quorum_reads_see    a `quorum` read shows or covers every write acknowledged in that mode before
    read_your_writes    the same for writes of its own client, reported apart because a client notices
    monotonic_reads     it shows or covers what any earlier `quorum` read showed, acknowledged or not
    deletes_are_seen    it shows no value that a delete, acknowledged in that mode before, covers
    stale reads         are counted in all modes, but break a promise only in `quorum`
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from kvnode.protocol.types import Actor, Past, Record, Time
from kvnode.sim.judge.history import Dot, Op, dot_of
from kvnode.sim.judge.story import KeyStory, covers, raise_to


class Expected:
    """The versions that a read must show or cover."""

    def __init__(self, story: KeyStory) -> None:
        self._story = story
        self._latest: dict[Actor, Time] = {}
        self._all: dict[Actor, list[tuple[Time, int]]] = {}
        """Actor -> its times, ascending, each with the operation that told of it."""
        self._added: set[Dot] = set()

    def add(self, dot: Dot, number: int) -> None:
        """Add a version."""
        if dot not in self._added:
            self._added.add(dot)
            self._latest[dot.actor] = max(self._latest.get(dot.actor, 0), dot.time)
            insort(self._all.setdefault(dot.actor, []), (dot.time, number))

    def missing(self, shown: Record) -> Iterator[tuple[Dot, int]]:
        """The versions that a record neither shows nor covers, each with the operation that told of
        it.
        """
        reach = self._story.reach_of(shown)
        dots = {dot_of(version) for version in shown}
        for actor, latest in self._latest.items():
            seen = reach.get(actor, 0)
            if seen < latest:
                times = self._all[actor]
                for time, number in times[bisect_right(times, (seen, 1 << 62)) :]:
                    if (dot := Dot(actor, time)) not in dots:
                        yield dot, number


class Moment(NamedTuple):
    """A moment at which an operation begins to count, or at which a read is judged."""

    at: int
    over: bool
    """True if the operation ends here and counts from now on. False if a read begins here, and is
    judged before anything that ends at the same time."""
    op: Op


def moments(ops: Sequence[Op]) -> list[Moment]:
    """The moments at which acknowledged writes and answered reads begin to count, and at which
    reads are judged, ordered by time.
    """
    found = [Moment(op.invoked, False, op) for op in ops if op.reads]
    found += [
        Moment(op.ended, True, op)
        for op in ops
        if op.ended is not None and (op.reads or op.dot is not None)
    ]
    return sorted(found, key=lambda moment: (moment.at, moment.over, moment.op.number))


def missed(
    story: KeyStory, ops: Sequence[Op], *, reads_count: bool = False
) -> Iterator[tuple[Op, Iterator[tuple[Dot, int]]]]:
    """Each read, with what it has not seen of earlier writes, or of what earlier reads showed."""
    expected = Expected(story)
    for _, over, op in moments(ops):
        if not over:
            yield op, expected.missing(op.shown)
        elif op.dot is not None:
            expected.add(op.dot, op.number)
        elif reads_count:
            for dot in map(dot_of, op.shown):
                expected.add(dot, op.number)


def _unseen(story: KeyStory, ops: Sequence[Op], *, reads_count: bool = False) -> Iterator[str]:
    for read, missing in missed(story, [op for op in ops if op.quorum], reads_count=reads_count):
        for dot, number in missing:
            yield (
                f"read {read.number} of {read.client} does not see {story.versions[dot].value!r}, "
                f"which operation {number} had {'read' if reads_count else 'written'} before"
            )


def quorum_reads_see(story: KeyStory) -> Iterator[str]:
    """A `quorum` read shows or covers every write that was acknowledged in that mode before."""
    return _unseen(story, story.ops)


def read_your_writes(story: KeyStory) -> Iterator[str]:
    """A `quorum` read sees what its own client was told was written in that mode."""
    for _, own in groupby(sorted(story.ops, key=lambda op: op.client), lambda op: op.client):
        yield from _unseen(story, list(own))


def monotonic_reads(story: KeyStory) -> Iterator[str]:
    """A `quorum` read sees what any earlier one saw, because that was written back."""
    return _unseen(story, story.reads, reads_count=True)


def deletes_are_seen(story: KeyStory) -> Iterator[str]:
    """A `quorum` read shows no value that a delete, acknowledged in that mode before, covers."""
    buried: Past = {}
    for _, over, op in moments([op for op in (*story.writes, *story.reads) if op.quorum]):
        if op.dot is not None and op.value is None:
            raise_to(buried, story.reach[op.dot])
        elif op.reads and not over:
            for v in op.shown:
                if v.value is not None and covers(buried, dot_of(v)):
                    yield (
                        f"read {op.number} shows {v.value!r} ({dot_of(v)}), deleted before it began"
                    )


def stale_reads(story: KeyStory) -> int:
    """How many reads missed a write that had been acknowledged, in any mode, before they began."""
    return sum(any(missing) for _, missing in missed(story, story.ops))
