"""The lines of an import that are parts of one large collection.

Promises: the key is written only after all its parts, in their order. Never: leaves a collection with a
gap: after a missing or a failed part, the key stays as it was.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING

from kvctl.cli.keys.exportline import Line
from kvctl.client.errors import Invalid, KvError
from kvctl.operate.copying import CopiedValue
from kvctl.operate.parts import PartSpool

if TYPE_CHECKING:
    from kvctl.cli.keys.importfile import ImportEntry


class PartedImport:
    """One collection, from its first line on."""

    def __init__(self, entry: ImportEntry, first: Line) -> None:
        self.entry = entry
        self._first = first
        self._spool = PartSpool()
        self._last_part = 0
        self._error: KvError | None = None
        self.expired = False

    def continues_with(self, line: Line) -> bool:
        """Whether a line is a later part of this collection."""
        first = self._first
        same = (line.db, line.key, line.parts) == (first.db, first.key, first.parts)
        return same and line.part > self._last_part

    def add(self, line: Line) -> None:
        """Keep one more part."""
        if line.part != self._last_part + 1:
            self._note_gap()
        self._last_part = line.part
        self.expired |= not line.values
        if not (self._error or self.expired):
            self._spool.add(line.values[0])

    def _note_gap(self) -> None:
        text = f"part {self._last_part + 1} of {self._first.parts} is missing, so none is written"
        self._error = self._error or Invalid(text)

    def finish(
        self, write: Callable[[int, dict[bytes, CopiedValue]], dict[bytes, KvError]]
    ) -> KvError | None:
        """No more parts come: write the key to its database. Returns why that was not done."""
        key = self._first.key
        if self._last_part != self._first.parts:
            self._note_gap()
        beside = self._first.beside
        with closing(self._spool):
            if self._error:
                return self._error.about(key)
            if not self.expired:
                copy = CopiedValue(self._spool, strong=True, beside=beside)
            elif beside:
                self.expired = False
                copy = CopiedValue.of(beside, strong=True)
            else:
                return None
            return write(self._first.db, {key: copy}).get(key)

    def discard(self) -> None:
        """Forget the parts."""
        self._spool.close()
