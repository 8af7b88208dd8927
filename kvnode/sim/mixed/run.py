"""A run of the mixed workload, in two acts. Each ends with all faults mended, and a read of every key.

Promises: the same case gives the same verdict and the same trace in any process. Never: judges:
`verdict.py` does.

    1 clients, conversions, flushes and backups, under faults and changes of the ring
    2 all keys are flushed. The last backup is restored under new faults, while clients go on

In one seed of eight, DynamoDB clients take part (`cases/tables.py`), and their table is restored too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from msgspec.structs import replace

from kvnode import config
from kvnode.core.values.consensus import LOCKED
from kvnode.core.values.store import FULL
from kvnode.protocol import causes
from kvnode.protocol.messages import Get, Got, Scan, Scanned
from kvnode.protocol.redis.databases import split_key, stored_key
from kvnode.protocol.types import ALL, DEFAULT, QUORUM, STRONG, NodeId
from kvnode.sim.cases import calm, variations
from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.cases.campaign import HEALS_WITHIN_MS, CaseReport, broken_by, heal, world_of
from kvnode.sim.cases.case import Case, PlannedOp
from kvnode.sim.cases.limits import tiny_limits
from kvnode.sim.cases.reshaping import Operators
from kvnode.sim.cases.tables import (
    TABLE_KEY,
    TableClients,
    audit,
    in_force,
    plan_calls,
    short_limits,
)
from kvnode.sim.cases.workloads import keys_of
from kvnode.sim.judge.check import Judgement, Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import TooMuch
from kvnode.sim.judge.transactions import Transaction
from kvnode.sim.mixed import cache, jobs
from kvnode.sim.mixed.arrivals import EarlyClients
from kvnode.sim.mixed.clients import TIMEOUT_MS, MergedKey, MixedClients, TimedBackup, Tools
from kvnode.sim.mixed.crowd import Crowd
from kvnode.sim.mixed.features import Feature, Meetings
from kvnode.sim.mixed.listeners import Listeners
from kvnode.sim.mixed.plan import (
    BESIDE_MERGE,
    RESTORED_FROM_MS,
    SKEW_MS,
    Act,
    database_of,
    second_act,
)
from kvnode.sim.mixed.restoring import RestoreReader
from kvnode.sim.mixed.sizes import SizeClient, size_clients
from kvnode.sim.mixed.verdict import Evidence, GroupVerdict
from kvnode.sim.mixed.watcher import Watcher
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, derive, millis, tenths
from kvnode.sim.world.lua import SimLua
from kvnode.sim.world.timeline import Tell

EXPIRED_MS = 300
"""After so long every value with a time to live has expired."""
AGAIN_MS = 300
"""The pause before a flush or a restore is tried again."""
RESTORES_WITHIN_MS = 180_000
BACKUPS_JUDGED = 3
"""A group is looked for in so many backups after its first request."""
WITH_TABLE, TABLE_RATE = (2, 8), 12
"""The seeds of every 16 that have DynamoDB clients, and their calls a second. No such seed upgrades."""


def run_mixed(case: Case, tools: Tools, tell: Tell | None = None) -> CaseReport:
    """Run a case of the mixed workload from its beginning to the verdict."""
    limits = short_limits(calm=case.calm) | variations.limits_of(case)
    with in_force(limits | jobs.LIMITS | cache.LIMITS):
        return MixedRun(case, tools, tell).run()


class MixedRun:
    """One run, from its first operation to its report."""

    def __init__(self, case: Case, tools: Tools, tell: Tell | None = None) -> None:
        self._case = case
        self._tools = tools
        self._world = world_of(case, tools.library, tell)
        self._lua = SimLua(self._world, tools.evaluate)
        self._second = second_act(case.lasts_ms)
        self._groups = sorted({op.key for op in case.ops})
        self._meetings = Meetings(self._world)
        self._backups: list[TimedBackup] = []
        self._violations: list[Violation] = []
        self._unjudged: list[str] = []
        self._histories: list[list[Transaction]] = []
        self._faults: Counter[str] = Counter()
        self._changes: Counter[str] = Counter()
        self._outcomes: Counter[str] = Counter()
        self._healed_ms: int | None = None
        self._table: TableClients | None = None
        self._jobs: jobs.JobClients
        self._cache: cache.CacheClients
        self._crowd: Crowd
        self._sizes: list[SizeClient] = []
        self._listeners: Listeners | None = None
        self._watchers: list[tuple[Watcher, Callable[[], None]]] = []

    def run(self) -> CaseReport:
        """Run both acts."""
        try:
            self._first_act()
            for op in self._case.ops:
                if op.condition == Act.RESTORE and not self._violations:
                    self._second_act(op)
        except AssertionError as error:
            self._violations.append(broken_by(error))
        return self._report()

    # ---- the acts --------------------------------------------------------------------------

    def _first_act(self) -> None:
        world, ops = self._world, [op for op in self._case.ops if op.at_ms < self._second]
        clients = MixedClients(world, self._tools, self._meetings, self._case)
        clients.schedule([op for op in ops if op.client != BESIDE_MERGE], 0)
        if self._case.seed % 16 in WITH_TABLE:
            self._begin_table(clients)
        self._listeners = Listeners(world, self._case, clients)
        self._jobs = jobs.JobClients(world, self._case, clients)
        self._cache = cache.CacheClients(world, self._case, clients)
        self._watch_group(clients, ops)
        breaker, operators = self._disturb(0, self._second)
        self._sizes = size_clients(world, self._case, clients)
        self._crowd = Crowd(world, self._case, clients, self._lua)
        visitors = [clients.visit, self._cache.visit]
        arrivals = EarlyClients(world, [*visitors, self._table.visit] if self._table else visitors)
        limits = dict(self._case.size_limits)
        if self._table:  # tables rely on the least value that this setting allows
            limits.pop("max_transaction_bytes", None)
        with tiny_limits(world, limits):
            self._operate(clients, ops)
            arrivals.stop()
            self._await_clients(clients)
        self._conclude(clients, breaker, operators, None)
        if not self._backups:
            self._back_up(clients)
        else:
            self._tools.backup(world)  # the chain spans the healing and the moves, too

    def _operate(self, clients: MixedClients, ops: Sequence[PlannedOp]) -> None:
        """Let the first act pass, with its backups and merges. A backup that is overdue is left out."""
        world = self._world
        for op in ops:
            wait_ms = millis(START - world.timeline.now) + op.at_ms
            if op.condition == Act.BACKUP and wait_ms >= 0:
                world.run(wait_ms)
                self._back_up(clients)
            elif op.condition == Act.MERGE and self._backups:
                world.run(max(0, wait_ms))
                self._merge(clients, op)
        world.run(max(0, millis(START - world.timeline.now) + self._case.lasts_ms))

    def _merge(self, clients: MixedClients, op: PlannedOp) -> None:
        world, keys = self._world, clients.stored_keys([op.key])
        entries = {entry.key: entry for entry in self._backups[-1].entries if entry.key in keys}
        began, overwrite = world.timeline.now, bool(op.count)
        beside = [each for each in self._case.ops if each.client == BESIDE_MERGE]
        clients.schedule(
            [replace(each, client="") for each in beside if each.key == op.key], op.at_ms
        )
        end = self._meetings.begin(Feature.MERGE, entries)
        results = self._tools.merge(world, list(entries.values()), overwrite=overwrite)
        end()
        for key, written in results.items():
            merged = MergedKey(entries[key], overwrite, written, began, world.timeline.now)
            clients.records[op.key].merges.append(merged)
            world.happened["merged keys"] += bool(written)

    def _await_clients(self, clients: MixedClients) -> None:
        self._world.run_until(
            lambda: (
                clients.done
                and self._jobs.done
                and self._cache.done
                and self._crowd.done
                and all(client.done for client in self._sizes)
                and (not self._table or self._table.done)
            ),
            HEALS_WITHIN_MS,
        )

    def _begin_table(self, clients: MixedClients) -> None:
        """Let DynamoDB clients take part. Where there are faults, some of their calls meet full disks."""
        case, rng = self._case, derive(self._case.seed, "table")
        calls = plan_calls(rng, replace(case.load, rate=TABLE_RATE), case.lasts_ms)
        self._table = TableClients(
            self._world, calls, partial(self._meetings.begin, Feature.TABLE), calm=case.calm
        )
        db, key = split_key(TABLE_KEY)
        self._watch(clients, db, key, [key])
        for group in self._groups[: bool(case.faults)]:
            clients.schedule(
                [replace(rng.choice(calls), key=group, condition=Act.FILL, count=FULL)], 0
            )

    def _watch_group(self, clients: MixedClients, ops: Sequence[PlannedOp]) -> None:
        """Watch one of the groups that these operations use, or one key of it."""
        rng = derive(self._case.seed, "watch")
        for op in rng.sample(ops, min(1, len(ops))):
            keys = keys_of(op.key)
            key = rng.choice(keys)
            name, keys = rng.choice(((op.key + b":", keys), (key, [key])))
            self._watch(clients, database_of(op.key), name, keys)

    def _watch(self, clients: MixedClients, db: int, name: bytes, keys: list[bytes]) -> None:
        end = self._meetings.begin(Feature.WATCH, [stored_key(db, key) for key in keys])
        self._watchers.append((Watcher(self._world, clients, db, name, keys), end))

    def _second_act(self, restore: PlannedOp) -> None:
        world, second = self._world, self._second
        assert self._backups, "once all is mended a backup is never taken"
        if self._table:
            self._table.ask("DeleteTable")
        self._flush(MixedClients(world, self._tools, self._meetings, self._case))
        # An expired value is counted until each of its owners has noticed.
        patience = world.now_ms + HEALS_WITHIN_MS
        while left := [name for name in self._members() if world.disk(name).live_keys]:
            assert world.now_ms < patience, f"after a flush {left} never become empty"
            world.run(AGAIN_MS / 10)
        world.converge(HEALS_WITHIN_MS)
        clients = MixedClients(world, self._tools, self._meetings, self._case)
        later = second + RESTORED_FROM_MS
        clients.schedule([op for op in self._case.ops if second <= op.at_ms < later], second)
        if self._case.seed % 3 == 1:
            self._watch_group(clients, self._case.ops)
        breaker, operators = self._disturb(second, config.FOREVER_MS)
        world.run(restore.at_ms - second)
        restored = self._restore(clients, breaker, restore.count)
        clients.schedule([op for op in self._case.ops if op.at_ms >= later], later)
        self._await_clients(clients)
        self._conclude(clients, breaker, operators, restored)
        self._tools.backup(world)

    def _disturb(self, from_ms: int, until_ms: int) -> tuple[Breaker, Operators]:
        """Begin the faults and the changes of the ring that are planned between these times."""
        case, shift = self._case, int(millis(self._world.timeline.now - START) + 0.9) - from_ms
        faults = [f for f in case.faults if from_ms <= f.at_ms < until_ms]
        changes = [c for c in case.changes if from_ms <= c.at_ms < until_ms]
        return (
            Breaker(self._world, [replace(f, at_ms=f.at_ms + shift) for f in faults]),
            Operators(self._world, [replace(c, at_ms=c.at_ms + shift) for c in changes]),
        )

    def _members(self) -> list[NodeId]:
        return [member.id for member in self._world.ring.members]

    def _back_up(self, clients: MixedClients) -> None:
        end = self._meetings.begin(Feature.BACKUP, [TABLE_KEY, *clients.stored_keys(self._groups)])
        taken = self._tools.backup(self._world)
        end()
        self._backups += [taken] if taken else []
        self._violations += audit(_values_of(taken)) if taken else ()
        self._outcomes["backups" if taken else "backups_failed"] += 1

    def _flush(self, clients: MixedClients) -> None:
        """Try to delete all keys."""
        for node in [name for name in self._members() if self._world.serves(name)][:1]:
            replies = clients.flush(node)
            self._world.run_until(lambda: bool(replies))  # noqa: B023 -- called at once

    def _restore(
        self, clients: MixedClients, breaker: Breaker, interrupted_after: int
    ) -> TimedBackup:
        """Restore the last backup as an operator would: again and again, until it is done."""
        world, entries = self._world, self._backups[-1].entries
        began = world.timeline.now
        end = self._meetings.begin(Feature.RESTORE, [entry.key for entry in entries])
        reader = RestoreReader(world, clients.stored_keys(self._groups))
        while why := self._tools.restore(world, entries, interrupted_after):
            in_time = world.timeline.now - began < tenths(RESTORES_WITHIN_MS)
            assert in_time, f"the restore never ends: {why}"
            self._outcomes["restores_failed"] += 1
            interrupted_after = 0
            if world.timeline.now - began > tenths(2 * RESTORED_FROM_MS):
                breaker.mend()  # a disk may have failed after the end of its fault
            world.run(AGAIN_MS)
            if causes.CLUSTER_NOT_EMPTY.appears_in(why) or causes.RESTORE_NOT_EMPTY.appears_in(why):
                self._flush(clients)
        end()
        self._violations += reader.conclude()
        self._outcomes["restored_keys"] += len(entries)
        return TimedBackup(entries, began, world.timeline.now)

    # ---- the end of an act -----------------------------------------------------------------

    def _conclude(
        self,
        clients: MixedClients,
        breaker: Breaker,
        operators: Operators,
        restored: TimedBackup | None,
    ) -> None:
        """Mend all, read every key, and judge the act."""
        world, case = self._world, self._case
        self._faults += breaker.counts
        self._healed_ms = max(self._healed_ms or 0, heal(world, case, breaker, operators))
        self._changes += operators.counts
        if self._table and restored:
            self._table.check_restored(_values_of(restored), self._violations)
        elif self._table:
            self._table.read_all("", self._violations)
        world.run(EXPIRED_MS)
        self._conclude_notifications()
        if restored:
            self._violations += self._jobs.check_restored(restored, clients)
            self._violations += self._cache.check_budget()
        else:
            self._violations += self._cache.check_budget()
            self._violations += self._long_turns()
            self._violations += self._crowd.conclude()
            for client in self._sizes:
                self._violations += client.conclude(self._outcomes)
            self._violations += self._jobs.conclude(self._backups, self._outcomes)
            self._violations += self._cache.conclude(self._outcomes)
        last_reads = {group: self._read(clients, group) for group in self._groups}
        world.converge(HEALS_WITHIN_MS)  # the reads have ended locks and expired values
        self._await_unlocked(clients.stored_keys(self._groups))
        self._await_free_memory()
        strays = self._strays()
        self._outcomes += clients.packets.outcomes
        self._outcomes["strays"] += len(strays)
        for group, record in clients.records.items():
            transactions = clients.packets.histories.get(group, [])
            starts = [t.invoked for t in transactions] + [call.invoked for call in record.calls]
            backups = [
                b for b in self._backups if not restored and b.ended >= min(starts, default=0)
            ]
            self._outcomes["conversions"] += sum(run.kept is not None for run in record.conversions)
            evidence = Evidence(
                group=group,
                record=record,
                transactions=transactions,
                backups=backups[:BACKUPS_JUDGED],
                restored=restored,
                last_reads=last_reads[group],
                strays=strays,
                calm=case.calm,
                right_clocks=all(f.kind != "skew" or abs(f.amount) <= SKEW_MS for f in case.faults),
            )
            self._judge(evidence)
        if case.calm:
            self._judge_calm(clients, restored)
        if case.reaps and not restored:
            self._outlast_tombstones(clients, last_reads)
            self._violations += self._cache.conclude(self._outcomes)

    def _long_turns(self) -> Iterator[Violation]:
        """No turn may take so long that peers stop waiting for its node. Later turns are free."""
        self._world.charge_turns(charged=False)
        for name, machine in self._world.nodes.items():
            self._world.happened["nodes whose turns took time"] += bool(machine.cost.longest)
            if (took_ms := millis(machine.cost.longest)) > config.SILENT_MS:
                yield Violation("turns_are_short", name.encode(), f"a turn took {took_ms} ms")

    def _judge_calm(self, clients: MixedClients, restored: TimedBackup | None) -> None:
        """A write that races with a conversion may stay beside the register, and is reported then.

        A restore begins and ends at each node in turn, so owners may refuse what a coordinator has begun.
        """

        def meets_restore(invoked: int, ended: int | None) -> bool:
            return bool(restored and invoked <= restored.ended and (ended or 0) >= restored.began)

        if restored:
            for history in clients.packets.histories.values():
                self._violations += calm.failed_transactions(
                    each for each in history if not meets_restore(each.invoked, each.ended)
                )
        else:
            self._violations += calm.failed_commands(clients.packets.outcomes)
        self._violations += calm.failed_commands(self._table.outcomes if self._table else {})
        for record in clients.records.values():
            converting = [call for run in record.conversions for call in run.calls]
            calls = [call for call in record.calls if not calm.is_overtaken(call, record.calls)]
            self._violations += calm.failed_calls(
                call
                for call in (*calls, *converting)
                if not meets_restore(call.invoked, call.replied)
            )
            self._violations += calm.stale_values(
                call
                for call in record.calls
                if not any(run.races_with(call) for run in record.conversions)
                and not any(merge.may_show_in(call) for merge in record.merges)
            )

    def _outlast_tombstones(
        self, clients: MixedClients, last_reads: dict[bytes, dict[bytes, tuple[Call, Call]]]
    ) -> None:
        """Wait until tombstones are reaped. No lasting value may have come or gone by then."""
        self._world.run(variations.REAPED_WITHIN_MS)
        for group, reads in last_reads.items():
            for key, again in self._read(clients, group).items():
                before, after = _lasting_values(reads[key]), _lasting_values(again)
                if before != after:
                    text = f"{before} has become {after}"
                    self._violations.append(Violation("reaping_changes_nothing", key, text))

    def _conclude_notifications(self) -> None:
        if self._listeners is not None:
            self._violations += self._listeners.conclude(self._outcomes)
        for watcher, end in self._watchers:
            self._violations += watcher.conclude()
            end()
        self._listeners, self._watchers = None, []

    def _read(self, clients: MixedClients, group: bytes) -> dict[bytes, tuple[Call, Call]]:
        """Read the versions and the register of each key of a group. All of it must be answered."""
        world, db, reads = self._world, database_of(group), {}
        for key, stored in zip(keys_of(group), clients.stored_keys([group]), strict=True):
            owner = world.owners(stored)[0]
            reads[key] = (
                clients.call(owner, Get(0, key, ALL, QUORUM, TIMEOUT_MS, force=True, db=db)),
                clients.call(owner, Get(0, key, DEFAULT, STRONG, 2 * TIMEOUT_MS, db=db)),
            )
        world.run_until(lambda: clients.done)
        for call in (call for pair in reads.values() for call in pair):
            assert isinstance(call.result, Got), f"{call.ask} is never answered: {call.result}"
        return reads

    def _await_unlocked(self, keys: list[bytes]) -> None:
        """A read leaves a commit record in place, and that makes a key with versions strong."""
        world = self._world
        patience = world.now_ms + HEALS_WITHIN_MS
        for key in keys:
            for disk in map(world.disk, world.owners(key)):
                while disk.holds(key) and disk.kept_registers.get(key, b"\0")[0] & LOCKED:
                    assert world.now_ms < patience, f"{key!r} stays locked"
                    world.run(AGAIN_MS)

    def _await_free_memory(self) -> None:
        """Without clients, no request may keep memory."""
        world = self._world
        patience = world.now_ms + config.QUEUE_MS_MAX
        for name, machine in world.nodes.items():
            while machine.up and machine.local.memory.used:
                assert world.now_ms < patience, (
                    f"{name} keeps memory: {machine.local.memory.unanswered}"
                )
                world.run(AGAIN_MS)

    def _strays(self) -> frozenset[bytes]:
        """The keys that `kvctl check` names."""
        world, strays = self._world, set[bytes]()
        for db in sorted(set(map(database_of, self._groups))):
            after, more = b"", True
            while more:
                rid, limit = world.clients.next_number(), config.SCAN_PAGE_MAX
                scan = Scan(rid, after, b"", limit, 1, TIMEOUT_MS, strays=True, db=db)
                page = world.ask(self._members()[0], scan)
                assert isinstance(page, Scanned), f"a scan is never answered: {page}"
                strays.update(page.strays)
                after, more = page.after, page.more
        return frozenset(strays)

    def _judge(self, evidence: Evidence) -> None:
        verdict = GroupVerdict(evidence)
        try:
            self._violations += verdict.violations()
            self._histories.append(verdict.history)
        except TooMuch:
            size = len(verdict.history)
            self._unjudged.append(
                f"{evidence.group!r}, {size} transactions, takes too long to judge"
            )

    def _report(self) -> CaseReport:
        world = self._world
        return CaseReport(
            seed=self._case.seed,
            judgement=_judgement(self._histories, self._violations, self._unjudged),
            outcomes=dict(sorted((+self._outcomes).items())),
            faults=dict(sorted(self._faults.items())),
            changes=dict(sorted(self._changes.items())),
            pairs=dict(sorted(self._meetings.counts.items())),
            variations=variations.happened(world, self._case),
            healed_ms=self._healed_ms,
            trace_hash=world.trace_hash(),
            events=world.timeline.happened,
            sim_ms=int(millis(world.timeline.now - START)),
        )


def _lasting_values(reads: Sequence[Call]) -> list[set[bytes]]:
    return [{v.value for v in read.record if v.value and not v.expires_at} for read in reads]


def _values_of(backup: TimedBackup) -> dict[bytes, bytes]:
    return {e.key: e.register.value for e in backup.entries if e.register and e.register.value}


def _judgement(
    histories: Sequence[list[Transaction]], violations: list[Violation], unjudged: list[str]
) -> Judgement:
    every = [transaction for history in histories for transaction in history]
    writes = Counter(transaction.fate for transaction in every if transaction.writes)
    ordered = all(violation.claim != "serializable" for violation in violations)
    return Judgement(
        violations=violations,
        unjudged=unjudged,
        operations=len(every),
        acknowledged=writes[Fate.OK],
        indeterminate=writes[Fate.UNKNOWN],
        failed=sum(t.fate is not Fate.OK for t in every) - writes[Fate.UNKNOWN],
        lost=sum(violation.claim == "no_lost_write" for violation in violations),
        stale_reads=0,
        max_siblings=0,
        linearizable=None if unjudged and ordered else ordered,
        registers=len(histories),
        shortest=min(map(len, histories), default=0),
    )
