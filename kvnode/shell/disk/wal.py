"""Tells a WAL file that a crash cut short from one that is damaged in the middle.

Promises: damage that would make SQLite drop more than the last transaction is noticed.
Never: repairs, or refuses what a crash can leave behind.

SQLite reads a WAL up to the first frame that fails its checksum, and silently drops the rest. That
is right for the torn end of a crash. But one flipped bit in the middle drops every acknowledged
commit after it. The two can be told apart: each commit is synced before the next begins, so a crash
leaves at most one commit beyond the sound part. Later frames can be recognised, because all frames
of one life of a WAL carry the same salt.

    header | frame frame COMMIT | frame ✗flip COMMIT | frame COMMIT |     two commits beyond: damaged
             └──── sound ─────┘

Two things cannot be seen: a flipped bit in the very last commit, and a file that was cut off
exactly at a commit.
"""

from __future__ import annotations

import os
from pathlib import Path
from struct import Struct, iter_unpack

from msgspec import Struct as Value

_HEADER = Struct(">8I")
_FRAME = Struct(">4I")
FRAME_HEADER_BYTES = 24
MAGICS = {0x377F0682: "<2I", 0x377F0683: ">2I"}


class WalFrames(Value, frozen=True):
    """The frames in a WAL file, whether or not SQLite would read them."""

    sound: bool
    """Whether the header is valid."""
    commits: tuple[int, ...]
    """Numbers, from 1, of the frames that end a transaction in this life of the WAL."""

    def rotten(self, read: int) -> bool:
        """Whether damage hides acknowledged commits, if SQLite reads only so many frames."""
        return not self.sound or sum(number > read for number in self.commits) > 1


EMPTY = WalFrames(True, ())


def real_file(database: Path) -> Path:
    """The file behind a database's path, which may be a symbolic link."""
    return Path(os.path.realpath(database)) if database.is_symlink() else database


def wal_of(database: Path) -> Path:
    """The path of a database's WAL. SQLite keeps it beside the real file."""
    return Path(f"{real_file(database)}-wal")


def wal_frames(path: Path) -> WalFrames:
    """Read the frames of a WAL file that nobody has open."""
    if not path.exists():
        return EMPTY
    with path.open("rb") as file:
        header = file.read(_HEADER.size)
        if not header:
            return EMPTY
        salts = _salts(header)
        if salts is None:
            return WalFrames(False, ())
        step = FRAME_HEADER_BYTES + _HEADER.unpack(header)[2]
        commits = []
        number = 0
        while len(frame := file.read(_FRAME.size)) == _FRAME.size:
            number += 1
            _, size_after_commit, *its_salts = _FRAME.unpack(frame)
            if tuple(its_salts) == salts and size_after_commit:
                commits.append(number)
            file.seek(_HEADER.size + number * step)
    return WalFrames(True, tuple(commits))


def _salts(header: bytes) -> tuple[int, int] | None:
    """The salts in a valid header; None in another one."""
    if len(header) < _HEADER.size:
        return None
    magic, _, page_bytes, _, salt_1, salt_2, sum_1, sum_2 = _HEADER.unpack(header)
    if magic not in MAGICS or not 512 <= page_bytes <= 65536:
        return None
    return (salt_1, salt_2) if _checksum(magic, header[:24], 0, 0) == (sum_1, sum_2) else None


def _checksum(magic: int, data: bytes, a: int, b: int) -> tuple[int, int]:
    for x, y in iter_unpack(MAGICS[magic], data):
        a = (a + x + b) & 0xFFFFFFFF
        b = (b + y + a) & 0xFFFFFFFF
    return a, b


def committed_pages(path: Path, page_bytes: int) -> tuple[dict[int, int], int]:
    """The pages that SQLite would read from a WAL, each with its offset there; and how many pages the
    database has after the last commit, or 0 without one.
    """
    committed: dict[int, int] = {}
    pending: dict[int, int] = {}
    pages, frame_bytes = 0, FRAME_HEADER_BYTES + page_bytes
    if not path.exists():
        return committed, pages
    with path.open("rb") as file:
        header = file.read(_HEADER.size)
        if _salts(header) is None:
            return committed, pages
        magic, *_, a, b = _HEADER.unpack(header)
        while len(frame := file.read(frame_bytes)) == frame_bytes:
            a, b = _checksum(magic, frame[:8] + frame[FRAME_HEADER_BYTES:], a, b)
            if frame[8:24] != header[16:24] + a.to_bytes(4) + b.to_bytes(4):
                break
            number, size_after_commit, *_ = _FRAME.unpack_from(frame)
            pending[number] = file.tell() - page_bytes
            if size_after_commit:
                committed |= pending
                pending.clear()
                pages = size_after_commit
    return committed, pages
