"""The intake: stores row files, for transfers and restores alike.

Promises: whoever delivers a file hears of it once, in the order of delivery; "stored" means that all
its rows are durable. Never: lets the engine replace a row, or add one beside an open snapshot.

    queued ─► in the engine, with all that waited ─► rows of known keys are merged ─► durable ─► `then`

See docs/internals/transfer.md "The intake".
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container
from contextlib import suppress
from itertools import islice
from math import inf

from msgspec import Struct

from kvnode import config
from kvnode.core.state.budget import Background, Budget
from kvnode.core.state.outbox import Outbox
from kvnode.core.values.bulk import CheckedRows, EngineJob, HandedBack, IncomingFile
from kvnode.core.values.order import span_after
from kvnode.core.values.rowfile import NO_ROWS, FileRows
from kvnode.core.values.store import OVERFULL, Store, Unreadable
from kvnode.protocol.types import Time

INTAKE = "intake"
"""The fact whose commit tells other members that this disk has more than an earlier copy of it."""


class Delivery(Struct, frozen=True, kw_only=True, eq=False):
    """A row file, and what its sender does with it."""

    data: bytes
    slots: Container[int]
    """Keys of other hash slots are left out."""
    merge: Callable[[FileRows], bool]
    """Writes some rows whose keys may have a row already. False if it could not."""
    wanted: Callable[[], bool]
    """Asked before each step. Rows that the engine has been given are added all the same."""
    then: Callable[[bool], object]
    """Told whether the file is stored."""
    task: Background = Background.REFILL
    rows: int = 0
    """How many its sender has counted, if it has."""


class FileIntake:
    """The files that one node is storing."""

    def __init__(self, store: Store, outbox: Outbox, budget: Budget) -> None:
        self._budget = budget
        self._store = store
        self._outbox = outbox
        self._queued: deque[Delivery] = deque()
        self._queued_bytes = 0
        self._job: EngineJob[HandedBack] | None = None
        self._given: list[Delivery] = []
        self._merging: deque[tuple[Delivery, CheckedRows | None]] = deque()
        self._merges = False
        """Whether more rows are to be merged, and the last ones wait for their commit."""
        self._had_registers = False
        self.finished = 0
        """How many jobs the engine has done. Their rows were in no turn, so the sweep looks here."""

    def add(self, delivery: Delivery) -> None:
        """Store a file."""
        self._queued.append(delivery)
        self._queued_bytes += len(delivery.data)

    @property
    def _bytes_max(self) -> int:
        return config.INTAKE_GENTLE_BYTES if self._budget.limited else config.INTAKE_BYTES

    @property
    def full(self) -> bool:
        """Whether as many files wait as one transaction takes."""
        rows = (delivery.rows for delivery in self._queued)
        if self._budget.limited and sum(rows) >= config.INTAKE_GENTLE_ROWS:
            return True
        return self._queued_bytes >= self._bytes_max

    @property
    def active(self) -> bool:
        """Whether any file is being stored."""
        return bool(self._queued or self._given or self._merging)

    def _share(self) -> float:
        return self._budget.share(max(delivery.task for delivery in self._given))

    def on_tick(self, latest: Time, *, snapshot_open: bool) -> None:
        """Go on with the files. `latest` bounds ballots."""
        if self._job is not None:
            self._job.share = self._share()
        if self._queued and self._job is None and not self._merging:
            self._begin(latest, direct=not snapshot_open)
        if self._job is not None and self._job.result is not None:
            self._merging += zip(self._given, self._job.result, strict=True)
            self._job, self._given = None, []
            self.finished += 1
            with suppress(Unreadable):
                page = self._outbox.rows_between(span_after(b"", b""), 1, registers=True)
                self._outbox.any_registers = self._had_registers or bool(page.rows or page.end)
        if self._merging and not self._merges:
            self._merge_some()

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert bool(self._given) == (self._job is not None), "files wait for no job of the engine"
        assert self._merging or not self._merges, "a commit is waited for, and no rows are left"

    def _begin(self, latest: Time, *, direct: bool) -> None:
        files, size = [], 0
        rows_left = config.INTAKE_GENTLE_ROWS if self._budget.limited else inf
        while self._queued and size < self._bytes_max and rows_left > 0:
            delivery = self._queued.popleft()
            size += len(delivery.data)
            rows_left -= delivery.rows
            self._given.append(delivery)
            files.append(
                IncomingFile(delivery.data if delivery.wanted() else b"", delivery.slots, latest)
            )
        self._queued_bytes -= size
        self._had_registers = self._outbox.any_registers
        if all(file.data == NO_ROWS for file in files):
            self._job = EngineJob([CheckedRows({}, {}) for _ in files])
        else:
            # The rows show between two turns, and so before the tick that hears of them.
            self._outbox.any_registers = True
            self._outbox.register_log.end()
            self._job = self._store.take_in(files, direct=direct, share=self._share())

    def _merge_some(self) -> None:
        """Merge as many rows as one turn may."""
        outbox = self._outbox
        room = config.BULK_ROWS if self._budget.limited else config.INTAKE_MERGE_ROWS
        while self._merging and room > 0:
            delivery, rows = self._merging[0]
            sound = rows is not None and delivery.wanted()
            if sound and rows is not None and (rows.records or rows.registers):
                if not self._budget.admits(delivery.task):
                    self._merges = False
                    return
                some, room = _first_rows(rows, room)
                if self._store.fullness < OVERFULL and delivery.merge(some):
                    continue
                sound = False
            self._merging.popleft()
            if sound and delivery.data != NO_ROWS:
                outbox.note(INTAKE, b"%d" % outbox.number, vote=True)
            outbox.when_durable(delivery.then, sound)
        self._merges = bool(self._merging)
        if self._merges:
            outbox.when_durable(self._on_merged, None)

    def _on_merged(self, _: None) -> None:
        self._merge_some()


def _first_rows(rows: CheckedRows, room: int) -> tuple[FileRows, int]:
    """Remove both rows of some keys. Returns them, and the room that is left. A key takes one of
    it, and one more for each `INTAKE_MERGE_BYTES`.
    """
    some = FileRows({}, {})
    for key in list(islice(rows.records or rows.registers, room)):
        held, register = rows.records.pop(key, None), rows.registers.pop(key, b"")
        if held is not None:
            some.records[key] = held.blob
        if register:
            some.registers[key] = register
        room -= 1 + (len(register) + len(some.records.get(key, b""))) // config.INTAKE_MERGE_BYTES
        if room <= 0:
            break
    return some, room
