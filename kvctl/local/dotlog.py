"""The writes of a key that have been seen, so that their names in vector clocks stay the same.

A record forgets its older writes, and a name such as `Sx:3` counts them. A process remembers those that
it has shown. A lab shares them with its commands through a folder in its temporary home.

Never: writes a file outside a lab, or keeps a key or a value in one.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from kvctl.client.endpoints import NoHome, home

FOLDER = "lab-clocks"
KEYS_MAX, DOTS_MAX = 64, 10_000
"""A process remembers so many keys. With more writes of one key than this, its count starts again."""
_DOT = struct.Struct(">QQ")


@lru_cache(KEYS_MAX)
def _seen(db: int, key: bytes) -> dict[tuple[int, int], None]:
    return {}


def forget_dots() -> None:
    """Start all counts again, as for another cluster."""
    _seen.cache_clear()


def remember_dots(
    db: int, key: bytes, dots: Iterable[tuple[int, int]], lab_home: Path | None = None
) -> list[tuple[int, int]]:
    """Add these writes, and return all that were seen of the key, in the order in which they were."""
    new = sorted(set(dots), key=lambda dot: dot[::-1])
    with suppress(NoHome, FileNotFoundError, NotADirectoryError, PermissionError):
        path = (lab_home or home()) / FOLDER / f"{db}-{hashlib.sha256(key).hexdigest()}"
        with path.open("a+b", buffering=0) as file:
            file.write(b"".join(_DOT.pack(*dot) for dot in new))
            file.seek(0)
            data = file.read()
        return list(dict.fromkeys(_DOT.iter_unpack(data[: len(data) - len(data) % _DOT.size])))
    seen = _seen(db, key)
    if len(seen) > DOTS_MAX:
        seen.clear()
    seen.update(dict.fromkeys(new))
    return list(seen)
