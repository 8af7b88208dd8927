"""The claims on versions: none is lost, none invented, none has another's name, none returns.

Promises: each claim takes time near linear in the operations on its key, and yields one text for
each violation. Never: judges what one client sees after another: that is in `visibility.py`.

When may a version V be gone? If a version W covers its dot, in one of two ways. Either the writer
of W had a context that came from a record with V in it; or W was written blind, after V was asked
for. And W itself must be there in the end, or be gone in the same way.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator

from kvnode.protocol.authors import Name
from kvnode.protocol.types import Actor, Past, Record, Time
from kvnode.sim.judge.history import NAMELESS, Dot, Fate, Op, dot_of, name_of
from kvnode.sim.judge.story import KeyStory, Writers, covers, raise_to


def one_dot_one_value(story: KeyStory) -> Iterator[str]:
    """A dot names one version, everywhere and always."""
    for known in story.sightings:
        first = story.versions[known.dot]
        if (known.value, known.past) != (first.value, first.past) and not (
            known.hidden and known.past == first.past
        ):
            yield f"{known.dot} is {first.value!r} {first.where}, but {known.value!r} {known.where}"


def no_invention(story: KeyStory) -> Iterator[str]:
    """Every version that is shown or held was written to that key, by an operation that was not
    told to have failed.
    """
    for known in story.versions.values():
        writers = story.writers(known.dot)
        if not writers.ops:
            yield f"{known.value!r} ({known.dot}), {known.where}, was never written"
        elif writers.all_failed:
            yield f"{known.value!r} is {known.where}, but its write was reported as failed"
    for read in story.reads:
        for v in read.shown:
            writers = story.writers(dot_of(v))
            if writers.ops and read.ended is not None and writers.asked > read.ended:
                yield f"{v.value!r} was shown by {read.number} before it was written"


def past_is_given(story: KeyStory) -> Iterator[str]:
    """A version covers what its writer's context covered, and nothing else."""
    for known in story.versions.values():
        ops = story.writers(known.dot).ops
        if ops and not any(_may_cover(op, known.past) for op in ops):
            given = [op.given for op in ops]
            yield (
                f"{known.value!r} ({known.where}) covers {known.past}, but its writer gave {given}"
            )


def _may_cover(op: Op, past: Past) -> bool:
    if op.given is not None:
        return all(op.given.get(actor, 0) >= time for actor, time in past.items())
    return not (op.covers_nothing and past)


# ---- nothing is lost ---------------------------------------------------------------------------


class Buried:
    """Knows which versions may be gone, given the versions that are there."""

    def __init__(self) -> None:
        self._seen: dict[Dot, list[Past]] = {}
        """Dot -> pasts of the versions whose writers had seen it."""
        self._blind: dict[Actor, tuple[list[Time], list[int]]] = {}
        """Actor -> two lists for blind writes: times, ascending, and until when a writer that
        covers up to that time may have met a version. The second list is descending, because only
        what is covered longest or furthest matters."""

    def add(self, past: Past, writers: Writers) -> None:
        """Add a version that is there in the end, or is rightly gone."""
        for op in writers.ops:
            if op.given is not None:
                for dot in op.saw:
                    self._seen.setdefault(dot, []).append(past)
        if writers.blind_until is not None:
            for actor, time in past.items():
                self._stand(actor, time, writers.blind_until)

    def _stand(self, actor: Actor, time: Time, until: int) -> None:
        times, untils = self._blind.setdefault(actor, ([], []))
        at = bisect_left(times, time)
        if at < len(times) and untils[at] >= until:
            return
        end = at + (at < len(times) and times[at] == time)
        while at and untils[at - 1] <= until:
            at -= 1
        times[at:end], untils[at:end] = [time], [until]

    def rightly(self, dot: Dot, asked: int) -> bool:
        """Whether a version that was asked for at this time may be gone."""
        if any(covers(past, dot) for past in self._seen.get(dot, ())):
            return True
        times, untils = self._blind.get(dot.actor, ((), ()))
        at = bisect_left(times, dot.time)
        return at < len(times) and asked <= untils[at]


def no_lost_write(story: KeyStory) -> Iterator[str]:
    """Every version that was acknowledged or shown is there in the end, or is rightly gone."""
    buried = Buried()
    # A dot is later than its whole past. So in this order, whatever covers a version comes before
    # it.
    for dot, known in sorted(
        story.versions.items(), key=lambda item: (item[0].time, item[0].actor), reverse=True
    ):
        writers = story.writers(dot)
        if dot in story.final or buried.rightly(dot, writers.asked):
            buried.add(known.past, writers)
        elif not story.disks_lost or dot in story.acknowledged:
            over = [k.value for k in story.versions.values() if covers(k.past, dot)]
            yield (
                f"{known.value!r} ({dot}), {known.where}, is lost; superseded by "
                f"{over[:5] or 'nothing'}"
            )


def told_is_durable(story: KeyStory) -> Iterator[str]:
    """When a client was told of a write, as many nodes as it was told had the write on disk."""
    for op in (*story.writes, *story.reads):
        if op.held_then is None or not (op.reads or op.dot):
            continue
        told = [dot_of(version) for version in op.shown] if op.reads else [op.dot]
        disks = op.held_then if op.quorum else (*op.held_then, *op.kept_then)
        need = (1 if op.reads else op.acked) - story.disks_lost
        for dot in told:
            assert dot is not None
            if _at_once(disks, dot) < need and (have := _in_all(story, disks, dot)) < need:
                yield (
                    f"operation {op.number} returned {dot}, which {have} nodes had on disk, not "
                    f"{need}"
                )


def _at_once(disks: tuple[Record, ...], dot: Dot) -> int:
    """How many disks hold a version, or one whose own past covers it."""
    have = 0
    for record in disks:
        for version in record:
            if (version.actor, version.time) == dot or covers(version.past, dot):
                have += 1
                break
    return have


def _in_all(story: KeyStory, disks: tuple[Record, ...], dot: Dot) -> int:
    """How many disks hold a version or cover it, also through versions in between. A disk may hold
    versions that nobody ever saw.
    """
    have = 0
    for record in disks:
        known = tuple(v for v in record if dot_of(v) in story.versions)
        reached: Past = {}
        for version in record:
            raise_to(reached, version.past)
        middle = (story.reach[d] for d in story.versions if covers(reached, d))
        have += (
            story.shows(known, dot)
            or covers(reached, dot)
            or any(covers(past, dot) for past in middle)
        )
    return have


# ---- nothing comes back ------------------------------------------------------------------------


def deletes_stay(story: KeyStory) -> Iterator[str]:
    """Once all is quiet, no disk holds a value that an acknowledged delete covers."""
    buried: Past = {}
    for dot, op in story.acknowledged.items():
        if op.value is None:
            raise_to(buried, story.reach[dot])
    for owner, record in story.replicas.items():
        for v in record:
            if v.value is not None and covers(buried, dot_of(v)):
                yield (
                    f"{v.value!r} ({dot_of(v)}), held by {owner}, is covered by an acknowledged "
                    f"delete"
                )


def overwritten_stays(story: KeyStory) -> Iterator[str]:
    """Once all is quiet, no value is shown that somebody who knew of it wrote over.

    That holds for every attempt at the write, whichever was seen and whichever is shown. Nor is a
    value shown whose own client wrote the key blindly later.
    """
    over: dict[Name, int] = {}
    latest: dict[Actor, tuple[Time, int]] = {}
    clients = {op.name: op.client for op in story.writes}
    blind: dict[str, tuple[Time, int]] = {}
    for op in story.writes:
        if op.outcome is Fate.OK:
            if op.plain:
                blind[op.client] = max(blind.get(op.client, (0, 0)), (op.name.number, op.number))
            over |= {story.name(dot): op.number for dot in op.saw}
            if op.name.number > latest.get(op.name.author, (0, 0))[0]:
                latest[op.name.author] = (op.name.number, op.number)
    for v in story.last_shown:
        name = name_of(v)
        if v.value is None or name == NAMELESS:
            continue
        later, number = max(
            latest.get(name.author, (0, 0)), blind.get(clients.get(name, ""), (0, 0))
        )
        if name in over or later > name.number:
            yield f"{v.value!r} ({dot_of(v)}) is shown, but {over.get(name, number)} overwrote it"


def siblings_are_concurrent(story: KeyStory) -> Iterator[str]:
    """No version of a record covers another one of it, or was written by somebody who had seen
    another one.
    """
    records = [(f"shown by {op.number}", op.shown) for op in story.reads if len(op.shown) > 1]
    records += [
        (f"held by {owner}", record) for owner, record in story.replicas.items() if len(record) > 1
    ]
    for where, record in records:
        covered: Past = {}
        saw: set[Dot] = set()
        for v in record:
            raise_to(covered, v.past)
            writer = story.acknowledged.get(dot_of(v))
            if writer is not None and writer.given is not None:
                saw |= {dot for dot in writer.saw if covers(writer.given, dot)}
        for v in record:
            if covers(covered, dot_of(v)) or dot_of(v) in saw:
                yield f"{v.value!r} ({dot_of(v)}), {where}, is a sibling of its own successor"
