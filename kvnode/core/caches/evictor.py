"""The evictor: keeps each cache within its budget on this node, by deleting its oldest values.

Promises: an eviction is a delete by consensus, of the one version that this node has seen.
Never: drops a copy by itself, since that is a vote; evicts a locked key, or one outside a cache.
Input: the registers of each turn, ticks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice

from kvnode import config
from kvnode.core.caches.usage import CacheUsage
from kvnode.core.functions import pack_step
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.state.budget import Background
from kvnode.core.state.caches import span_of_database
from kvnode.core.state.local import Local
from kvnode.core.state.spans import read_span
from kvnode.core.tasks.scheduler import NOBODY, Coroutine, Tasks
from kvnode.core.values.consensus import DELETED, HEAD_BYTES, LOCKED, VALUED
from kvnode.core.values.order import KeySpan
from kvnode.core.values.store import HOLE, Unreadable
from kvnode.protocol.caches import CacheView
from kvnode.protocol.messages import Put, Written
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.types import DEFAULT, STRONG, Millis, decode_stored_record, version_token

_DELETE = pack_step(b"DEL", ())


class Evictor:
    """The caches of one node."""

    def __init__(self, local: Local, tasks: Tasks, reap: Callable[[bytes, bytes], object]) -> None:
        """`reap` offers a key and its register to the reaper, whose sweep knows only the long grace."""
        self._local = local
        self._tasks = tasks
        self._reap = reap
        self.usage: dict[int, CacheUsage] = {}
        self._uncounted: dict[int, KeySpan] = {}
        """Database -> what its scan has still to read."""
        self._counted_at: dict[int, int] = {}
        """Database -> how often the store had got rows outside a turn when its last scan began."""
        self._due: dict[bytes, Millis] = {}
        """Candidate -> when this node evicts it, unless another owner has."""
        self._evicting: dict[bytes, int] = {}
        """Key whose eviction is under way -> its bytes."""

    def on_written(self, registers: Mapping[bytes, bytes]) -> None:
        """Count the registers of a turn."""
        for key, register in registers.items():
            if usage := self.usage.get(split_key(key)[0]):
                usage.note(key, register, self._local.now)
        self._mark_full()

    def _mark_full(self) -> None:
        caches = self._local.caches
        caches.full = {
            db
            for db, budget in caches.budgets.items()
            if db in self.usage and self.usage[db].used_bytes > budget * config.CACHE_REFUSE_SHARE
        }

    def on_tick(self, now: Millis) -> None:
        """Follow the declarations, and evict what exceeds a budget."""
        local, budgets = self._local, self._local.caches.budgets
        if not (budgets or self.usage):
            return
        for db in self.usage.keys() - budgets.keys():
            del self.usage[db], self._counted_at[db]
            self._uncounted.pop(db, None)
        candidates = []
        for db, budget in budgets.items():
            if db not in self.usage:
                self.usage[db] = CacheUsage()
            self._count(db)
            self._revisit_tombstones(self.usage[db])
            candidates += self.usage[db].candidates(budget)
        self._mark_full()
        if local.standing.refusal or (candidates and not local.caches.are_current()):
            return
        self._due = {key: self._due.get(key) or now + self._wait_ms(key) for key in candidates}
        shrinking = {
            db
            for db in budgets
            if self.usage[db].value_bytes > config.CACHE_SHRINK_SHARE * budgets[db]
        }
        resting = shrinking if shrinking and not local.budget.admits(Background.CLEANUP) else ()
        room = config.BACKGROUND_BYTES_MAX - sum(self._evicting.values())
        for key, due in self._due.items():
            if len(self._evicting) == config.EVICTIONS_AT_ONCE or room <= 0:
                break
            if due <= now and key not in self._evicting and split_key(key)[0] not in resting:
                room -= self.usage[split_key(key)[0]].values[key]
                self._tasks.start(self._evict(key), NOBODY, of_transaction=False)

    def _count(self, db: int) -> None:
        """Go on with the scan for rows that no turn has shown: those of the boot, and of row files."""
        local = self._local
        intakes = local.intake.finished + local.store.health.rebuilds
        if db not in self._uncounted:
            if self._counted_at.get(db) == intakes:
                return
            self._counted_at[db] = intakes
            self._uncounted[db] = span_of_database(db)
        span = self._uncounted.pop(db)
        try:
            page = read_span(local.outbox, span, config.CACHE_SCAN_ROWS, records=False)
        except Unreadable:
            return  # the rebuild of the table begins another scan
        for key, register in page.registers.items():
            if split_key(key)[0] == db:
                self.usage[db].note_found(key, register, local.now)
        if page.end:
            self._uncounted[db] = span.beyond(page.end)

    def _revisit_tombstones(self, usage: CacheUsage) -> None:
        now, keys = self._local.now, []
        for key, (_, noted) in islice(usage.tombstones.items(), config.CACHE_SCAN_ROWS):
            if now - noted < config.CACHE_REVISIT_MS:
                break
            keys.append(key)
        if keys:
            for key, register in zip(keys, self._local.outbox.registers_of(keys), strict=True):
                usage.note(key, HOLE if register is None else register, now)
                if register:
                    self._reap(key, register)

    def _wait_ms(self, key: bytes) -> Millis:
        local = self._local
        owners = local.routes.owners[local.routes.partition(key)]
        present = [owner for owner in owners if owner not in local.peers.avoided]
        place = present.index(local.me) if local.me in present else len(present)
        return place * config.EVICTION_WAIT_MS

    def _evict(self, key: bytes) -> Coroutine[None]:
        """Evict a key, or move it to the end of the order, so that it holds up no other one."""
        local, usage = self._local, self.usage[split_key(key)[0]]
        assert local.caches.has(key), f"{key!r} would be evicted, and is in no cache"
        (register,) = local.outbox.registers_of((key,))
        if register is None or not self._may_evict(key, register):
            usage.note(key, HOLE if register is None else register, local.now)
            return
        version = decode_stored_record(register[HEAD_BYTES:])[0]
        args = version_token(version.time, exists=True), _DELETE
        rid = self._tasks.rids.next()
        self._evicting[key] = len(key) + len(register)
        (answer,) = yield [Put(rid, key, None, DEFAULT, STRONG, 0, function=b"kv:exec", args=args)]
        if not isinstance(answer, Written):
            yield self._tasks.sleep(config.EVICTION_WAIT_MS)
        elif unpack_reply(answer.reply) == (1,):
            usage.evictions += 1
            local.counters["evicted"] += 1
        del self._evicting[key]
        if key in usage.values:
            usage.values.move_to_end(key)

    def _may_evict(self, key: bytes, register: bytes) -> bool:
        if register < VALUED or register[0] & (LOCKED | DELETED):
            return False
        local = self._local
        partition = local.routes.partition(key)
        return local.me in local.routes.owners[partition] and local.standing.votes(partition)

    def views(self) -> tuple[CacheView, ...]:
        """The caches, for this node's report."""
        caches = self._local.caches
        return tuple(
            CacheView(
                db=db,
                budget_bytes=budget,
                used_bytes=usage.used_bytes,
                tombstone_bytes=usage.tombstone_bytes,
                keys=len(usage.values),
                evictions=usage.evictions,
                full=db in caches.full,
            )
            for db, budget in caches.budgets.items()
            for usage in [self.usage.get(db) or CacheUsage()]
        )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not (self._evicting and self._tasks.idle), "an eviction waits for nothing"
        for db, usage in self.usage.items():
            assert bool(usage.values) == bool(usage.value_bytes), f"cache {db} is miscounted"
