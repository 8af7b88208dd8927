"""Repairs damaged rows from the table that a rebuild has replaced, and says when that may be deleted.

Promises: rows are taken only if they add up to the present hash of their leaf. The old table stays while
any row is damaged, lost or being refilled. Never: trusts the promise in an old register.
Input: ticks. See docs/internals/damage.md "The old table".

    damaged keys ─► the store reads them ─► wait until their ballots are dead ─► prove, write ─► pause
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.values.bulk import CheckedRows, EngineJob
from kvnode.core.values.consensus import EMPTY, Register, decode_register, encode_register
from kvnode.core.values.damage import DAMAGED_LEAVES, LOST_LEAVES, REBUILD_ID, REPAIRED_ID
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.marks import weigh
from kvnode.core.values.store import GONE, Unreadable, is_hole
from kvnode.protocol.types import Millis


class OldRows:
    """The repairs of one node from its old tables."""

    def __init__(self, local: Local, damaged_keys: Callable[[], Iterable[bytes]]) -> None:
        """`damaged_keys` gives the keys of one leaf after another."""
        self._local = local
        self._damaged_keys = damaged_keys
        self._job: EngineJob[CheckedRows] | None = None
        self._asked: set[bytes] = set()
        self._found = CheckedRows({}, {})
        self._leaves: deque[int] = deque()
        """The leaves of the rows that were found, and are not tried yet."""
        self._due: Millis = 0.0
        self._pause: Millis = config.OLD_TABLE_PAUSE_MS

    def on_tick(self, now: Millis) -> None:
        """Take the next step, if there is an old table."""
        outbox = self._local.outbox
        rebuild = outbox.fact(REBUILD_ID)
        if not rebuild or rebuild == outbox.fact(REPAIRED_ID):
            return
        if self._is_repaired():
            outbox.note(REPAIRED_ID, rebuild)
            self._forget()
            self._pause = config.OLD_TABLE_PAUSE_MS
        elif self._job is not None:
            if self._job.result is not None:
                self._on_read(self._job.result, now)
        elif now >= self._due and self._leaves:
            for _ in range(min(len(self._leaves), config.SCRUB_LEAVES)):
                with suppress(Unreadable):
                    self._restore(self._leaves.popleft())
        elif now >= self._due:
            self._read()

    def _is_repaired(self) -> bool:
        local = self._local
        if local.outbox.fact(DAMAGED_LEAVES) or local.outbox.fact(LOST_LEAVES):
            return False
        return not local.standing.lacking

    def _forget(self) -> None:
        self._job = None
        self._asked = set()
        self._found = CheckedRows({}, {})
        self._leaves.clear()

    def _read(self) -> None:
        self._forget()
        keys = list(islice(self._damaged_keys(), config.OLD_TABLE_KEYS))
        if keys:
            self._asked = set(keys)
            self._job = self._local.store.read_old_tables(keys)

    def _on_read(self, found: CheckedRows, now: Millis) -> None:
        self._job = None
        self._found = found
        self._leaves.extend(sorted(set(map(leaf_of, (*found.records, *found.registers)))))
        if self._leaves:
            self._due = now + config.BALLOTS_DEAD_MS
        else:
            self._due = now + self._pause
            self._pause = min(2 * self._pause, config.OLD_TABLE_PAUSE_MS_MAX)

    def _restore(self, leaf: int) -> None:
        """Write the damaged rows of a leaf, if all of them are proved. Raises `Unreadable`."""
        local = self._local
        rows = local.damage.rows_in(leaf)
        damaged = rows.damaged()
        if not all(self._awaits_repair(key, is_register) for key, is_register in damaged):
            return
        records = {k: self._found.records.get(k, GONE) for k, strong in damaged if not strong}
        registers = {k: self._found.registers.get(k, b"") for k, strong in damaged if strong}
        entries = rows.entries()
        entries += [(key, held.digest) for key, held in records.items()]
        entries += [(key, weigh(register).mark) for key, register in registers.items()]
        if not local.store.tree.has_exactly(leaf, entries):
            return
        for key, held in records.items():
            local.outbox.write(key, held)
        for key, register in registers.items():
            local.outbox.keep_register(key, self._with_new_promise(register))
        local.counters["rows_from_old_table"] += len(damaged)

    def _awaits_repair(self, key: bytes, is_register: bool) -> bool:
        """Whether a row was damaged before the wait began, and no write to it is under way."""
        outbox = self._local.outbox
        try:
            if is_register:
                outbox.register(key)
            else:
                outbox.read(key)
        except Unreadable:
            return key in self._asked
        return False

    def _with_new_promise(self, row: bytes) -> bytes:
        """No hash proves a promise, so the register gets one above all that it may have made."""
        if is_hole(row):
            return row
        local = self._local
        old = decode_register(row) if row else EMPTY
        promised = local.promises.above_all(max(local.wall, local.steady, local.cluster_wall))
        return encode_register(Register(max(promised, old.promised), old.accepted, old.value))

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._job is None or not self._leaves, "rows would be restored without their wait"
