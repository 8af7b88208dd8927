"""The disk: writes are visible at once and durable later. If power fails in between, they may be
gone.

Promises: a turn counts as durable only if it and all earlier turns would survive a crash. After a
crash a prefix of the turns is there: all that were durable, and maybe some of which nobody was
told.
Never: tears a turn, changes the order of two, or keeps an actor: that knowledge ends with the boot.

    submit(7) ──► visible ──► [commit: seeded time, one group at a time] ──► durable == 7
                     └─ crash: a random prefix of what was not yet durable survives
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import lru_cache
from random import Random
from typing import NamedTuple, TypeVar

import msgspec

from kvnode import config
from kvnode.core.values.bulk import (
    CheckedRows,
    EngineJob,
    FileRequest,
    HandedBack,
    IncomingFile,
    MadeFile,
)
from kvnode.core.values.contents import Contents
from kvnode.core.values.order import KeySpan
from kvnode.core.values.rowpages import RowPage
from kvnode.core.values.store import GONE, Aside, Hint, HintKey
from kvnode.core.values.versions import NO_ACTOR, Held, held_of, merge_held
from kvnode.protocol.types import Record, decode_record
from kvnode.sim.world.clock import Tenths, tenths
from kvnode.sim.world.costs import TurnCost
from kvnode.sim.world.timeline import Timeline, Trace
from kvnode.sim.world.tree import RememberingTree

T = TypeVar("T")
Writes = dict[bytes, Held]
DISK_ID_BITS = 63
UNCACHED_SHARE = 0.25
"""The reads that reach the disk."""
_versions_in = lru_cache(maxsize=1_024)(decode_record)
"""A history keeps what each owner held at each reply, and mostly all of them held the same."""


class Backup(NamedTuple):
    """All that a disk holds."""

    disk_id: int
    records: Writes
    hints: dict[HintKey, Hint]
    facts: dict[str, bytes]
    registers: dict[bytes, bytes]


class SimDisk(Contents):
    """One node's disk: it outlives the boots. Its contents are what this boot sees; the platter is
    what survives a crash.
    """

    COMMIT: tuple[Tenths, Tenths] = (3, 20)
    """Shortest and longest time that a commit takes on a healthy disk."""

    def __init__(self, name: str, timeline: Timeline, trace: Trace, rng: Random) -> None:
        self.cost = TurnCost()
        super().__init__()
        self._name = name
        self._timeline = timeline
        self._trace = trace
        self._rng = rng
        self._platter: Writes = {}
        self._platter_hints: dict[HintKey, Hint] = {}
        self._platter_facts: dict[str, bytes] = {}
        self._platter_registers: dict[bytes, bytes] = {}
        self._pending: deque[tuple[int, Writes, Aside | None]] = deque()
        self.disk_id = rng.getrandbits(DISK_ID_BITS)
        """A random number, drawn again when the disk is wiped."""
        self.wiped = False
        self.restored = 0
        """How often a backup replaced its contents."""
        self._damaged_hints: set[HintKey] = set()
        self._committing = False
        self._opened = 0
        """How often it was opened. A commit of an earlier boot means nothing to this one."""
        self._stalled_until: Tenths = 0
        self._began_at: Tenths = 0
        self._last_took: Tenths = 0
        self._fail_next = False
        self._full = False
        self.written = 0
        """Records submitted in all boots."""
        self.durable = 0
        """The last turn of this boot that would survive a crash."""
        self.failed = False
        """Whether a commit failed. Then nothing more can be acknowledged in this boot."""
        self.commit = self.COMMIT
        self.read: Tenths = 0
        """How long a read of the disk blocks the node."""
        self.job_commits = 8
        """A row file, or an intake, takes as long as so many commits."""
        self.on_commit: Callable[[], None] = _ignore
        """Called when a commit has returned, whether it worked or not."""

    def hints(self) -> dict[HintKey, Hint | None]:
        """Every hint that was on the platter at the start of this boot; None for a damaged one."""
        return {
            of: None if of in self._damaged_hints else hint
            for of, hint in self._platter_hints.items()
        }

    # ---- the loop's side -------------------------------------------------------------------

    def open(self) -> None:
        """Begin a boot with what is on the platter. Actors of earlier boots are forgotten."""
        self._opened += 1
        self.clear()
        self.tree = RememberingTree()
        self.write({key: _of_no_actor(held) for key, held in self._platter.items()})
        self.write_registers(self._platter_registers)
        self.facts |= self._platter_facts
        self.durable = 0
        self.failed = False

    def submit(self, number: int, writes: Writes, aside: Aside | None = None) -> None:
        """Make these writes visible, and begin their commit as turn `number`."""
        assert not self.failed
        assert number > (self._pending[-1][0] if self._pending else self.durable)
        if self._full:
            return self._fail("no room for a write")
        self.apply(writes, aside)
        if self.cost.charged:
            rows = [held.blob for held in writes.values()]
            rows += aside.registers.values() if aside else ()
            self.cost.add(sum(map(len, rows)), len(rows))
        self.written += len(writes)
        self._pending.append((number, writes, aside))
        if not self._committing:
            self._begin()
        return None

    def _wait_for_read(self) -> None:
        if self._rng.random() < UNCACHED_SHARE:
            self.cost.blocked += self.read

    def get(self, key: bytes) -> Held | None:
        """The record of a key, after the time of a slow read."""
        if self.read:
            self._wait_for_read()
        return super().get(key)

    def register(self, key: bytes) -> bytes:
        """The register of a key, at its cost."""
        if self.read:
            self._wait_for_read()
        register = super().register(key)
        self.cost.add_read(len(register))
        return register

    def registers_of(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """The register of each key, at their cost."""
        if self.read:
            self._wait_for_read()
        registers = super().registers_of(keys)
        if self.cost.charged:
            self.cost.add_read(sum(map(len, filter(None, registers))))
        return registers

    def registers_in(self, leaf: int) -> list[tuple[bytes, bytes | None]]:
        """The keys and registers in a leaf, at their cost."""
        rows = super().registers_in(leaf)
        if self.cost.charged:
            self.cost.add_read(sum(len(register or b"") for _, register in rows))
        return rows

    def rows_between(self, span: KeySpan, limit: int, *, registers: bool) -> RowPage:
        """The first rows of a span, at their cost. A real table stops reading once a page is full."""
        page = super().rows_between(span, limit, registers=registers)
        self.cost.add_read(min(sum(map(len, page.rows.values())), config.SCAN_PAGE_BYTES_MAX))
        return page

    def make_file(self, request: FileRequest) -> EngineJob[MadeFile]:
        """Begin a row file. It has the rows as they are after a while."""
        job: EngineJob[MadeFile] = EngineJob()
        self._later(job, lambda: Contents.make_file(self, request).result)
        return job

    def take_in(
        self, files: Sequence[IncomingFile], *, direct: bool, share: float
    ) -> EngineJob[HandedBack]:
        """Begin an intake. After a while it puts the rows of new keys on the platter."""
        job: EngineJob[HandedBack] = EngineJob()
        checked = super().take_in(files, direct=direct, share=share).result or []
        self._later(
            job, lambda: [rows and self._add_new(rows) for rows in checked] if direct else checked
        )
        return job

    def _add_new(self, rows: CheckedRows) -> CheckedRows:
        """Keep the rows of keys that have none, and return the others."""
        known = {*self.records, *self.kept_registers, *self.damaged, *self.damaged_registers}
        for _, writes, aside in self._pending:
            known.update(writes, aside.registers if aside else ())
        back = rows.take(known)
        self.apply(rows.records, Aside({}, {}, rows.registers))
        self._persist(rows.records, Aside({}, {}, rows.registers))
        self.written += len(rows.records)
        return back

    def _later(self, job: EngineJob[T], work: Callable[[], T | None]) -> None:
        """Do a job after the time of some commits, unless the boot ends before."""
        opened = self._opened

        def finish() -> None:
            if self._timeline.now < self._stalled_until:
                self._timeline.at(self._stalled_until, finish)
            elif opened == self._opened and not self.failed:
                job.result = work()

        self._timeline.after(self._rng.randint(*self.commit) * self.job_commits, finish)

    def _persist(self, writes: Writes, aside: Aside | None) -> None:
        """Put a turn on the platter."""
        for key, held in writes.items():
            if held is GONE:
                self._platter.pop(key, None)
            else:
                self._platter[key] = held
        if aside is not None:
            self._platter_facts |= aside.facts
            for key, register in aside.registers.items():
                if register:
                    self._platter_registers[key] = register
                else:
                    self._platter_registers.pop(key, None)
            self._damaged_hints -= aside.hints.keys()
            for where, hint in aside.hints.items():
                if hint is None:
                    self._platter_hints.pop(where, None)
                else:
                    self._platter_hints[where] = msgspec.structs.replace(
                        hint, held=_of_no_actor(hint.held)
                    )

    @property
    def settled(self) -> bool:
        """Whether everything submitted is durable."""
        return not self._pending

    def sync(self) -> None:
        """Make everything submitted durable, now."""
        while self._pending:
            self.durable, writes, aside = self._pending.popleft()
            self._persist(writes, aside)

    def crash(self) -> None:
        """Lose power. A prefix of the turns that were not durable may have reached the platter."""
        survivors = self._rng.randrange(len(self._pending) + 1) if self._pending else 0
        for _ in range(survivors):
            _, writes, aside = self._pending.popleft()
            self._persist(writes, aside)
        self._trace.note(
            "disk", self._name, f"keeps {survivors} unsynced turns, loses {len(self._pending)}"
        )
        self._opened += 1
        self._pending.clear()
        self.clear()
        self._committing = False

    def wipe(self) -> None:
        """Lose the data directory of a node that is down. The next boot is on another disk."""
        assert not self.records
        assert not self._pending
        self._trace.note("disk", self._name, f"wiped, {len(self._platter)} keys gone")
        self._platter, self._platter_hints = {}, {}
        self._platter_facts, self._platter_registers = {}, {}
        self.damaged, self._damaged_hints, self.damaged_registers = set(), set(), set()
        self.disk_id = self._rng.getrandbits(DISK_ID_BITS)
        self.wiped = True

    # ---- behind the node's back ------------------------------------------------------------

    def plant(self, key: bytes, held: Held) -> None:
        """Merge a record into what is there, durably, as if it had come long ago."""
        held = merge_held(self._platter.get(key), held.blob)
        self.write({key: held})
        self._platter[key] = held

    def forget(self, key: bytes, value: bytes) -> None:
        """Take the versions with this value out of a record."""
        held = held_of(tuple(v for v in self._platter[key].record() if v.value != value))
        self.write({key: held})
        self._platter[key] = held

    def accepted(self, key: bytes) -> bytes:
        """The register of a key that would survive a crash now."""
        return self._platter_registers.get(key, b"")

    def drop_hints(self) -> None:
        """Lose every hint."""
        self._platter_hints.clear()

    def snapshot(self) -> Backup:
        """A backup of all that would survive a crash now."""
        return Backup(
            disk_id=self.disk_id,
            records=dict(self._platter),
            hints=dict(self._platter_hints),
            facts=dict(self._platter_facts),
            registers=dict(self._platter_registers),
        )

    def restore(self, backup: Backup) -> None:
        """Replace the contents by a backup. The node must be down."""
        assert not self.records
        self._trace.note("disk", self._name, f"restored, {len(backup.records)} keys")
        self.disk_id, self.damaged = backup.disk_id, set()
        self._platter, self._platter_hints = dict(backup.records), dict(backup.hints)
        self._platter_facts, self._platter_registers = dict(backup.facts), dict(backup.registers)
        self.restored += 1

    # ---- faults ----------------------------------------------------------------------------

    def stall(self, ms: float) -> None:
        """Let no commit return before this much time has passed."""
        self._stalled_until = max(self._stalled_until, self._timeline.now + tenths(ms))

    def fail_next_commit(self) -> None:
        """Let the next commit fail. How much of it was written is unknown."""
        self._fail_next = True

    def fill(self) -> None:
        """Leave no room from now on: the next turn that writes fails, and leaves no trace."""
        self._full = True

    def mend(self) -> None:
        """End every stall, and let no more commits fail."""
        self._fail_next = self._full = False
        self._stalled_until = 0

    def damage(self, key: bytes) -> None:
        """Let the record of this key fail its checksum from now on, until it is written again."""
        self.damaged.add(key)

    def damage_register(self, key: bytes) -> None:
        """Let the register of this key fail its checksum from now on, until it is written again."""
        self.damaged_registers.add(key)

    def damage_hints(self) -> None:
        """Let every hint here fail its checksum from the next boot on."""
        self._damaged_hints |= self._platter_hints.keys()

    def holds(self, key: bytes) -> Record:
        """The versions of a key that would survive a crash now; none if the copy is damaged."""
        held = self.holds_as(key)
        return _versions_in(held.blob) if held is not None else ()

    def holds_as(self, key: bytes) -> Held | None:
        """The same, as a stored record."""
        return self._platter.get(key) if key not in self.damaged else None

    def keeps(self, key: bytes) -> Record:
        """The merge of all hints for this key that would survive a crash now."""
        held = None
        for (_, name), hint in sorted(self._platter_hints.items()):
            if name == key:
                held = merge_held(held, hint.held.blob)
        return held.record() if held is not None else ()

    @property
    def hinted(self) -> dict[HintKey, Hint]:
        """Every hint that would survive a crash now."""
        return self._platter_hints

    @property
    def keys(self) -> list[bytes]:
        """Every key that would survive a crash now, in order."""
        return sorted(self._platter)

    # ---- commits ---------------------------------------------------------------------------

    def _begin(self) -> None:
        """Commit all that is pending, as one group."""
        self._committing = True
        self._began_at = self._timeline.now
        low, high = self.commit
        last = self._pending[-1][0]
        wait = low + int(self._rng.random() * (high - low + 1))
        self._timeline.after(wait, self._returned, self._opened, last)

    def _returned(self, opened: int, last: int) -> None:
        if opened != self._opened:
            return None
        if self._timeline.now < self._stalled_until:
            return self._timeline.at(self._stalled_until, self._returned, opened, last)
        if self._fail_next:
            return self._fail("a commit failed")
        while self._pending and self._pending[0][0] <= last:
            self.durable, writes, aside = self._pending.popleft()
            self._persist(writes, aside)
        self._committing = False
        self._last_took = self._timeline.now - self._began_at
        if self._pending:
            self._begin()
        return self.on_commit()

    @property
    def slowest_commit(self) -> Tenths:
        """The time of the last commit, or of the one under way if that is longer."""
        return max(self._last_took, self._timeline.now - self._began_at if self._committing else 0)

    def _fail(self, why: str) -> None:
        self._fail_next = False
        self.failed = True
        self._trace.note("disk", self._name, why)
        self.on_commit()


def _of_no_actor(held: Held) -> Held:
    return msgspec.structs.replace(held, actor=NO_ACTOR) if held.actor != NO_ACTOR else held


def _ignore() -> None:
    """Stands where nobody waits for the disk."""
