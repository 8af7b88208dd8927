"""Scratch tables: sorted rows that may outgrow memory, and need not survive a restart.

Promises: the first value of a key stays. Never: is synced, logged or counted as data.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from typing import Protocol

from kvnode.core.values.order import KeyOrder, span_after


class ScratchFailed(Exception):
    """A scratch table cannot be written or read, mostly for lack of space."""


class Scratch(Protocol):
    """A scratch table. Each method but `close` may raise `ScratchFailed`."""

    def __contains__(self, key: bytes) -> bool: ...

    def add(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Add the rows whose keys are new."""
        ...

    def rows(self, after: bytes, limit: int) -> Iterator[tuple[bytes, bytes]]:
        """Up to `limit` rows above a key, in byte order. They are read as the caller takes them."""
        ...

    def close(self) -> None:
        """Free all that it holds."""
        ...


class MemoryScratch:
    """The scratch table of a store that has no disk."""

    def __init__(self) -> None:
        self._rows: dict[bytes, bytes] = {}
        self._order = KeyOrder(sys.maxsize)

    def __contains__(self, key: bytes) -> bool:
        return key in self._rows

    def add(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        for key, value in rows:
            if key not in self._rows:
                self._rows[key] = value
                self._order.fresh.append(key)

    def rows(self, after: bytes, limit: int) -> Iterator[tuple[bytes, bytes]]:
        keys = self._order.between(span_after(after, b""), limit)
        return ((key, self._rows[key]) for key in keys)

    def close(self) -> None:
        self._rows.clear()
