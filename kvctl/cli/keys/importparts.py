"""The lines of an import that are parts of one large collection.

Promises: the key is written only after all its parts, in their order. Never: leaves a collection with a
gap: after a missing or a failed part, the key stays as it was.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvctl.cli.keys.exportline import Line
from kvctl.client.errors import Invalid, KvError
from kvctl.operate.parts import PartWriter

if TYPE_CHECKING:
    from kvctl.cli.keys.importfile import ImportEntry
    from kvctl.client.blocking import Client


class PartedImport:
    """One collection, from its first line on."""

    def __init__(self, client: Client | None, entry: ImportEntry, first: Line) -> None:
        """`client` is None for a trial."""
        self.entry = entry
        self._first = first
        self._writer = None if client is None else PartWriter(client, first.key)
        self._last_part = 0
        self._error: KvError | None = None
        self.expired = False

    def continues_with(self, line: Line) -> bool:
        """Whether a line is a later part of this collection."""
        first = self._first
        same = (line.db, line.key, line.parts) == (first.db, first.key, first.parts)
        return same and line.part > self._last_part

    def add(self, line: Line) -> None:
        """Write one more part."""
        if line.part != self._last_part + 1:
            self._note_gap()
        self._last_part = line.part
        self.expired |= not line.values
        if self._writer is not None and not (self._error or self.expired):
            try:
                self._writer.add(line.values[0])
            except KvError as error:
                self._error = error

    def _note_gap(self) -> None:
        text = f"part {self._last_part + 1} of {self._first.parts} is missing, so none is written"
        self._error = self._error or Invalid(text)

    def finish(self) -> KvError | None:
        """No more parts come. Returns why the key was not written."""
        if self._last_part != self._first.parts:
            self._note_gap()
        if self._writer is not None and not (self._error or self.expired):
            try:
                self._writer.finish()
            except KvError as error:
                self._error = error
        if self._error or self.expired:
            self.discard()
        elif self._first.beside:
            self._error = Invalid("its register is written, but not the values beside it")
        return self._error and self._error.about(self._first.key)

    def discard(self) -> None:
        """Delete the parts that were written."""
        if self._writer is not None:
            self._writer.discard()
