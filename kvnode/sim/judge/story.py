"""The story of one key: all that anyone was told of it or holds of it, indexed for the claims.

Promises: it is built in time near linear in the operations. The reach of a version is all that it
covers, at once or through versions in between: a long past is pruned (Dynamo §4.4) and may have
forgotten some. Never: judges: that is in `claims.py` and `visibility.py`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from kvnode.protocol.authors import Name, parents
from kvnode.protocol.types import AUTHOR_BIT, Actor, Past, Record, Time, Version
from kvnode.sim.judge.history import NAMELESS, Dot, Fate, Op, dot_of, name_of

Replicas = Mapping[str, Record]
NEVER_ENDED = 1 << 62


class Sighting(NamedTuple):
    """A version that somebody was told of, or that a disk holds."""

    dot: Dot
    past: Past
    value: bytes | None
    where: str
    name: Name = NAMELESS
    hidden: bool = False
    """Whether it was shown without its value, because another version in the record stands for the
    same write or over it."""


class Writers:
    """The operations that may have made a version, summed up once. A tombstone may have many."""

    __slots__ = ("all_failed", "asked", "blind_until", "ops")

    def __init__(self, ops: Sequence[Op]) -> None:
        self.ops = ops
        self.asked = min((op.invoked for op in ops), default=0)
        """When the first of them was asked for."""
        self.all_failed = bool(ops) and all(op.outcome is Fate.FAILED for op in ops)
        blind = [op for op in ops if op.given is None and not op.covers_nothing]
        ends = [NEVER_ENDED if op.ended is None else op.ended for op in blind]
        self.blind_until: int | None = max(ends, default=None) if ops else NEVER_ENDED
        done = [end for op, end in zip(blind, ends, strict=True) if op.outcome is Fate.OK]
        if done and ops[0].name != NAMELESS and len({op.name for op in ops}) == 1:
            self.blind_until = min(done)  # a later attempt must leave what it meets


class KeyStory:
    """All that is known of one key."""

    def __init__(
        self,
        key: bytes,
        ops: Sequence[Op],
        replicas: Replicas,
        last_shown: Record = (),
        *,
        disks_lost: bool = False,
    ) -> None:
        """`last_shown` is what a read of all owners showed once all was quiet."""
        self.last_shown = last_shown
        self.disks_lost = disks_lost
        self.key = key
        self.ops = ops
        self.writes = [op for op in ops if not op.reads]
        self.reads = [op for op in ops if op.reads]
        self.replicas = replicas
        self.sightings = list(_sightings(self.writes, self.reads, replicas))
        self.versions: dict[Dot, Sighting] = {}
        for known in self.sightings:
            if known.dot not in self.versions or self.versions[known.dot].hidden:
                self.versions[known.dot] = known
        self.final = {dot_of(version) for version in merged(replicas.values())}
        self.acknowledged = {op.dot: op for op in self.writes if op.dot is not None}
        self._exact = {dot: Writers((op,)) for dot, op in self.acknowledged.items()}
        by_value: dict[bytes | None, list[Op]] = {}
        for op in self.writes:
            by_value.setdefault(op.value, []).append(op)
        self._by_value = {value: Writers(ops) for value, ops in by_value.items()}
        by_name: dict[Name, list[Op]] = {}
        for op in self.writes:
            if op.name != NAMELESS:
                by_name.setdefault(op.name, []).append(op)
        self._by_name = {name: Writers(ops) for name, ops in by_name.items()}
        self._nobody = Writers(())

    def writers(self, dot: Dot) -> Writers:
        """The operations that may have made a version: all attempts at the write that names it.

        A version without a name was made by the operation whose client was told its dot. If nobody
        was, a value still has one writer, but a tombstone may come from any delete.
        """
        known = self.versions[dot]
        if known.name in self._by_name:
            return self._by_name[known.name]
        exact = self._exact.get(dot)
        return exact if exact is not None else self._by_value.get(known.value, self._nobody)

    def name(self, dot: Dot) -> Name:
        """The name of the write that made a version. If the version had been written over, its
        receipt has the name in place of the dot.
        """
        return self.versions[dot].name if dot in self.versions else Name(*dot)

    # ---- what covers what ------------------------------------------------------------------

    @cached_property
    def reach(self) -> dict[Dot, Past]:
        """Known version -> all that it covers, at once or through known versions in between."""
        found: dict[Dot, Past] = {}
        behind: dict[Actor, tuple[list[Time], list[Past]]] = {}
        # A dot is later than its whole past. So in this order, what a version covers comes before
        # it.
        for dot in sorted(self.versions, key=lambda dot: (dot.time, dot.actor)):
            past = self.versions[dot].past
            reach, done = dict(past), 0
            for actor, time in past.items():
                times, pasts = behind.get(actor, _NOTHING)
                at = bisect_right(times, time)
                if at and id(pasts[at - 1]) != done:
                    done = id(pasts[at - 1])
                    raise_to(reach, pasts[at - 1])
            found[dot] = reach
            times, pasts = behind.setdefault(dot.actor, ([], []))
            times.append(dot.time)
            pasts.append(_join(pasts[-1], reach) if pasts else reach)
        return found

    def reach_of(self, shown: Record) -> Past:
        """All that the versions of a record cover together."""
        if len(shown) == 1:
            return self.reach[dot_of(shown[0])]
        together: Past = {}
        for version in shown:
            raise_to(together, self.reach[dot_of(version)])
        return together

    def shows(self, shown: Record, dot: Dot) -> bool:
        """Whether a record shows a version or covers it."""
        if any(dot_of(version) == dot or covers(version.past, dot) for version in shown):
            return True
        return any(covers(self.reach[dot_of(version)], dot) for version in shown)


_NOTHING: tuple[list[Time], list[Past]] = ([], [])


def covers(past: Past, dot: Dot) -> bool:
    """Whether a past covers a version."""
    return past.get(dot.actor, 0) >= dot.time


def raise_to(past: Past, other: Past) -> None:
    """Extend a past so that it covers what another one covers."""
    for actor, time in other.items():
        if past.get(actor, 0) < time:
            past[actor] = time


def _join(old: Past, new: Past) -> Past:
    """A past that covers both; the new one itself if it covers the old."""
    if all(new.get(actor, 0) >= time for actor, time in old.items()):
        return new
    both = dict(old)
    raise_to(both, new)
    return both


def merged(records: Iterable[Record]) -> list[Version]:
    """The versions of all records that no other one covers. This follows the definition, and is not
    fast.
    """
    union = {dot_of(version): version for version in chain.from_iterable(records)}
    return [
        v
        for dot, v in sorted(union.items())
        if not any(covers(w.past, dot) for w in union.values())
    ]


def stands_over(upper: Version, lower: Version) -> bool:
    """Whether a version stands for the write that made another one, or was written by somebody who
    knew of that write or of a later blind write of the same client.
    """
    if upper is lower or not lower.author:
        return False
    ranks = [(v.number, v.time, v.actor) for v in (upper, lower)]
    known = upper.past | {upper.author: upper.number}
    return (
        upper.past.get(lower.author, 0) >= lower.number
        or (upper.author == lower.author and ranks[0] > ranks[1])
        or any(known.get(a, 0) > lower.number for a in parents(lower.author, lower.number))
    )


def _without_name(op: Op, past: Past, name: Name | None) -> Past:
    """The past of a version, from a receipt that may also have the name of the write.

    name: that of the version, if anybody has seen it.
    """
    if name is None and op.dot is not None and op.dot.actor >= AUTHOR_BIT:
        name = Name(*op.dot)
    if name is None and op.name == NAMELESS and (op.given is not None or op.covers_nothing):
        # A forwarder gives such a write a new author.
        new = (Name(a, n) for a, n in past.items() if a >= AUTHOR_BIT and a not in (op.given or ()))
        name = next(new, None)
    return {actor: time for actor, time in past.items() if Name(actor, time) != (name or op.name)}


def _sightings(writes: list[Op], reads: list[Op], replicas: Replicas) -> Iterator[Sighting]:
    records = chain((op.shown for op in reads), replicas.values())
    names = {dot_of(v): name_of(v) for record in records for v in record}
    for op in writes:
        if op.dot is not None and op.past is not None:
            yield Sighting(
                dot=op.dot,
                past=_without_name(op, op.past, names.get(op.dot)),
                value=op.value,
                where=f"acknowledged as {op.number}",
                name=op.name,
            )
    for op in reads:
        for v in op.shown:
            hidden = v.value is None and any(stands_over(other, v) for other in op.shown)
            yield _sighting(v, f"shown by {op.number}")._replace(hidden=hidden)
    for owner, record in replicas.items():
        yield from (_sighting(v, f"held by {owner}") for v in record)


def _sighting(v: Version, where: str) -> Sighting:
    return Sighting(dot=dot_of(v), past=v.past, value=v.value, where=where, name=name_of(v))
