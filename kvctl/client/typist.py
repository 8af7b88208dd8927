"""The author of the writes that one person types: `kvctl put` is a new process each time, and still
every write continues where the last one stopped.

Promises: of two writes that are typed one after the other the later one stands, whichever nodes
took them. Two commands at the same time never give two writes one name. Never: fails a write. Where
the file cannot be kept, each command is an author of its own.

    $KVCTL_HOME/author      a random id, and the number of the last write
    $KVCTL_HOME/authors/    the same for each name of `--as`

A copy of the file is another author: the id is mixed with the host and the inode. Clones of a whole
machine may share even those, so the low bits of each number are random.
"""

from __future__ import annotations

import fcntl
import os
import zlib
from pathlib import Path
from random import SystemRandom

from kvnode.protocol.authors import Author, Name, derived
from kvnode.protocol.types import AUTHOR_BIT, TIME_MAX, Actor, Past, Time


class Typist(Author):
    """The person who uses this home directory."""

    def __init__(self, path: Path) -> None:
        super().__init__(SystemRandom())
        self._path = path

    def name(
        self, key: bytes, wall_ms: int, past: Past | None = None, *, alone: bool = False
    ) -> Name:
        """The name of the next write.

        It is higher than that of every command before, and is recorded before the write leaves.
        """
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            kept = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError:
            return super().name(key, wall_ms, past, alone=alone)
        try:
            fcntl.flock(kept, fcntl.LOCK_EX)
            place = _place_of(kept)
            self._go_on(os.read(kept, 100), place)
            self._number = max(self._number, wall_ms << 16 | self._rng.getrandbits(15))
            name = super().name(key, wall_ms, past, alone=alone)
            os.ftruncate(kept, os.pwrite(kept, b"%x %d\n" % (self.id ^ place, name.number), 0))
        except OSError:
            return super().name(key, wall_ms, past, alone=True)
        finally:
            os.close(kept)
        return name

    def renumber(self, key: bytes, name: Name, wall_ms: int) -> Time:
        """Keep the old number. The next command must find a lower number than its own on record."""
        return name.number

    def _editor(self, group: int, past: Past, number: Time) -> Actor:
        """A one-off author: this process does not know what this person has edited before."""
        return derived(self.id, number)

    def _go_on(self, kept: bytes, place: int) -> None:
        """Continue as the recorded author. A file that is damaged is ignored."""
        try:
            author, number = (
                int(word, base) for word, base in zip(kept.split(), (16, 10), strict=True)
            )
        except ValueError:
            return
        if AUTHOR_BIT <= author < 2 * AUTHOR_BIT and 0 <= number < TIME_MAX:
            self.resume(author ^ place, number)


def _place_of(descriptor: int) -> int:
    """62 bits that differ between a file and its copies, on this host or on another."""
    host = zlib.crc32(os.fsencode(os.uname().nodename))
    return (host << 30) ^ (os.fstat(descriptor).st_ino % (1 << 62))
