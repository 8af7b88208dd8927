"""Names of writes: which client asks for a write, and which of its writes it is.

Promises: all attempts at one write carry the same name, and no other write carries it. Of two names
of one author, the higher number belongs to the later write, which covers the earlier one of the
same key.
Never: looks at a clock: the caller says what time it is.

A client that gets no answer sends its write again, to another node. Each node mints a version of
its own, and the name tells replicas that both are one write: see `core/values/echoes.py`.

    write            its name                                because
    blind            (this author, next number)              it covers all that this author wrote before
    with a context   (its editor, next number), if the       what the context does not cover must stay
                     context covers the editor's last write  beside the new value
                     of the key; else (a one-off, number)
    --if-absent,     as with an empty context                if something was there, it must not be lost
    --siblings
    mode `strong`    (a new author, number)                  a register orders its writes itself

The *editor* and the *one-off* authors of a client are derived from its own id, so that a replica can
tell whose they are (`parents`). A blind write replaces their earlier writes, too. They replace only
their own.
"""

from __future__ import annotations

import zlib
from contextlib import AbstractContextManager, nullcontext
from random import Random

from msgspec import Struct

from kvnode import config
from kvnode.protocol.types import AUTHOR_BIT, Actor, Past, Time

GROUPS = 4096
"""An author remembers the numbers of its last writes by group, not by key. Two keys in one group
cost an author more, and nothing else."""

STRIDE = 0x4F1B_BCDC_BFA5_3E0B
"""An odd number near 2**63 divided by the golden ratio. Its multiples spread derived authors."""

ALONE = nullcontext()
"""The lock of an author that only one thread writes as."""


class Name(Struct, frozen=True, order=True, gc=False):
    """The name of a write."""

    author: Actor
    number: Time


TO_BE_NAMED: Actor = AUTHOR_BIT
"""In a client, the `author` of a put that its session has yet to name. It is never sent."""


def derived(author: Actor, number: Time = 0) -> Actor:
    """The one-off author of a client's write with this number; without a number, its editor."""
    return (author + (number + 1) * STRIDE) % AUTHOR_BIT | AUTHOR_BIT


def sibling_author(author: Actor, number: Time, place: int) -> Actor:
    """The author of one of a put's `others`. It is the same in all attempts, and writes nothing else."""
    return Random(f"{author} {number} {place}").getrandbits(63) | AUTHOR_BIT


def parents(author: Actor, number: Time) -> tuple[Actor, Actor]:
    """The two clients from which the author of this write may be derived."""
    return derived(author, -2), derived(author, -2 - number)


class Author:
    """One client, as the replicas know it."""

    def __init__(
        self,
        rng: Random,
        *,
        ordered: bool = True,
        lock: AbstractContextManager[object] = ALONE,
    ) -> None:
        """`ordered` means that a blind write covers the earlier ones of this author. If it is
        false, each write stands alone. `lock` is needed where threads write as one author: the
        nodes would take two writes with one name for one write.
        """
        self._rng = rng
        self._lock = lock
        self._ordered = ordered
        self.id = self._draw()
        self._number: Time = 0
        self._last: dict[int, Time] = {}
        """Group of keys -> number of the last write in it."""
        self._edited: dict[int, Time] = {}
        """The same for the writes of its editor."""

    def _draw(self) -> Actor:
        return (self._rng.getrandbits(63) or 1) | AUTHOR_BIT

    def resume(self, author: Actor, number: Time) -> None:
        """Continue as the author of an earlier process, above this number."""
        self.id, self._number = author, number

    def name(
        self, key: bytes, wall_ms: int, past: Past | None = None, *, alone: bool = False
    ) -> Name:
        """The name of the next write of a key.

        `wall_ms` is the time by the cluster's clock. `past` is what the write's context covers,
        None for a blind write. `alone` is for a write that has nothing to do with any other.
        """
        number = wall_ms << 16
        with self._lock:
            if number <= self._number:
                number = self._next(number)
            self._number = number
            if alone or not self._ordered:
                return Name(self._draw(), number)
            group = zlib.crc32(key) % GROUPS
            self._last[group] = number
            return Name(self.id if past is None else self._editor(group, past, number), number)

    def _editor(self, group: int, past: Past, number: Time) -> Actor:
        """The author of a write with a context. It replaces no write that the context lacks."""
        editor = derived(self.id)
        if past.get(editor, 0) < self._edited.get(group, 0):
            return derived(self.id, number)
        self._edited[group] = number
        return editor

    def _next(self, number: Time) -> Time:
        """The number after the last one, which is above this one."""
        if self._number <= number + (config.AUTHOR_AHEAD_MS_MAX << 16):
            return self._number + 1
        # The clock that was used before had been wrong. No node would accept a higher number, so a
        # new author begins.
        self.id = self._draw()
        self._last.clear()
        self._edited.clear()
        return number

    def has_later(self, key: bytes, number: Time) -> bool:
        """Whether this author may have named a write of this key after the one with this number."""
        return self._last.get(zlib.crc32(key) % GROUPS, 0) > number

    def renumber(self, key: bytes, name: Name, wall_ms: int) -> Time:
        """A later number for a blind write that has waited and left no trace. It keeps the old one
        if this author has named a later write of that key, because that one is to stand.
        """
        if not self._ordered:
            return max(name.number, wall_ms << 16)
        group = zlib.crc32(key) % GROUPS
        with self._lock:
            if (
                name.author != self.id
                or self._last.get(group) != name.number
                or wall_ms << 16 <= self._number
            ):
                return name.number
            self._number = self._last[group] = wall_ms << 16
            return self._number
