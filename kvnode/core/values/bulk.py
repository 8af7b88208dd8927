"""What the core and an engine hand each other to make row files, and to take them in.

Promises: plain values. Never: reads or writes a file: `rowfile.py` does.
"""

from __future__ import annotations

from collections.abc import Container

from msgspec import Struct

from kvnode.core.values.versions import Held
from kvnode.protocol.types import Time


class EngineJob[T](Struct, eq=False):
    """Work that an engine does outside the loop."""

    result: T | None = None
    """None until it is done."""
    share: float = 1.0
    """The share of the time that it may take. The core keeps this current."""


class FileRequest(Struct, frozen=True, kw_only=True):
    """Which rows are to go into a file."""

    runs: list[tuple[int, int]]
    """Ranges of leaves, in order: the first leaf of each, and the one after its last."""
    end: int
    """The leaf at which the next file begins if this one has all runs."""
    bytes_max: int
    """The file ends with the row that reaches this size."""
    after: bytes = b""
    """Keys of the very first leaf up to this one are left out."""
    records: bool = True
    registers: bool = True
    promised: bytes = b""
    """A packed ballot that every register has promised beyond its row."""
    promises: dict[bytes, bytes] = {}
    """The same for single keys."""


class MadeFile(Struct, frozen=True, kw_only=True):
    """A row file, and the cursor at which the next one begins."""

    data: bytes
    """Empty if not even the keys of the span could be read."""
    rows: int = 0
    leaf: int = 0
    after: bytes = b""
    damaged: list[bytes] = []
    """Keys with a row that could not be read, and is left out."""
    lacks_records: bool = False
    """Whether any of those rows may be a record."""
    suspect: list[int] = []
    """Leaves whose rows did not add up to their hash. They were written meanwhile, or are damaged."""


class IncomingFile(Struct, frozen=True):
    """A row file that has not been checked."""

    data: bytes
    slots: Container[int]
    """Keys of other hash slots are left out."""
    latest: Time
    """A ballot that is dated later makes the file malformed."""


class CheckedRows(Struct):
    """Rows as a store keeps them."""

    records: dict[bytes, Held]
    registers: dict[bytes, bytes]

    def take(self, keys: set[bytes]) -> CheckedRows:
        """Remove the rows of these keys, and return them."""
        records, registers = self.records, self.registers
        if not keys:
            return CheckedRows({}, {})
        return CheckedRows(
            {key: records.pop(key) for key in list(filter(keys.__contains__, records))},
            {key: registers.pop(key) for key in list(filter(keys.__contains__, registers))},
        )

    def add(self, more: CheckedRows) -> None:
        """Put more rows beside these."""
        self.records.update(more.records)
        self.registers.update(more.registers)


HandedBack = list[CheckedRows | None]
"""For each file of an intake the rows that the core has to merge; None for a malformed file."""
