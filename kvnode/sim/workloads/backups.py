"""The operator who takes backups, merges keys from them, and restores the last one in the second stage.

restore_is_atomic   no node serves a read while the cluster holds part of a backup. The history cannot
                    show that: it may order such a read before the restore
no_lost_write       the keys that nobody uses in the second stage come back as they were saved
"""

from __future__ import annotations

from functools import partial

import msgspec
from msgspec.structs import replace

from kvnode.core.operations.restore import RESTORE
from kvnode.protocol import causes
from kvnode.protocol.backup.restores import RestoreProgress
from kvnode.protocol.messages import Get, Got, Message
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.types import DEFAULT, EVENTUAL, QUORUM, STRONG, NodeId
from kvnode.sim.cases.case import SHARED, Case, PlannedFault, PlannedOp, Reshape
from kvnode.sim.cases.profiles import PROFILES
from kvnode.sim.workloads.base import HEALS_WITHIN_MS, RunContext, Workload, node_for
from kvnode.sim.workloads.features import Feature
from kvnode.sim.workloads.history import MergedKey, TimedBackup
from kvnode.sim.workloads.nemesis import Nemesis
from kvnode.sim.workloads.shared.clients import SharedClients
from kvnode.sim.workloads.shared.plan import BESIDE_MERGE, RESTORED_FROM_MS, Act, stored_keys
from kvnode.sim.world.clock import START, derive, millis, tenths
from kvnode.sim.world.world import NoProgress

CLIENT = b"restore-reader"
EVERY_MS, TIMEOUT_MS = 100, 1_000
READS = (1, EVENTUAL), (DEFAULT, EVENTUAL), (DEFAULT, QUORUM), (DEFAULT, STRONG)
AGAIN_MS, RESTORES_WITHIN_MS = 300, 180_000


def back_up(run: RunContext) -> TimedBackup | None:
    """Try to take a backup."""
    end = run.meetings.begin(Feature.BACKUP, [key for each in run.workloads for key in each.keys])
    backup = run.tools.backup(run.world)
    end()
    run.outcomes["backups" if backup else "backups_failed"] += 1
    if backup:
        run.backups.append(backup)
    return backup


class BackupOperator(Workload):
    """Takes the planned backups, unless they are overdue, and merges shared keys from them."""

    name = "backups"
    chance = 0.85
    features = (Feature.BACKUP, Feature.MERGE)

    def operate(self) -> None:
        for op in self.case.ops_of(SHARED):
            wait_ms = millis(START - self.world.timeline.now) + op.at_ms
            if op.condition == Act.BACKUP and wait_ms >= 0:
                self.world.run(wait_ms)
                if backup := back_up(self.run):
                    for workload in self.run.workloads:
                        workload.after_backup(backup)
            elif op.condition == Act.MERGE and self.run.backups:
                self.world.run(max(0, wait_ms))
                self._merge(op)

    def _merge(self, op: PlannedOp) -> None:
        run, world, keys = self.run, self.world, stored_keys([op.key])
        entries = {entry.key: entry for entry in run.backups[-1].entries if entry.key in keys}
        began, overwrite = world.timeline.now, bool(op.count)
        beside = [o for o in self.case.ops if o.client == BESIDE_MERGE and o.key == op.key]
        run.find(SharedClients).schedule([replace(each, client="") for each in beside], op.at_ms)
        end = run.meetings.begin(Feature.MERGE, entries)
        results = run.tools.merge(world, list(entries.values()), overwrite=overwrite)
        end()
        for key, written in results.items():
            merged = MergedKey(entries[key], overwrite, written, began, world.timeline.now)
            run.records[op.key].merges.append(merged)
            world.happened["merged keys"] += bool(written)

    def finish(self) -> None:
        if self.run.backups:
            self.run.tools.backup(self.world)  # the chain spans the healing and the moves, too


def planned_restore(case: Case) -> PlannedOp | None:
    """The restore of a case that has a second stage."""
    if RestoreOperator.name not in case.workloads:
        return None
    return next((op for op in case.ops if op.condition == Act.RESTORE), None)


class RestoreOperator(Workload):
    """Flushes all keys, and restores the last backup under new faults while clients go on."""

    name = "restore"
    chance = 0.6
    features = (Feature.RESTORE,)
    joins_restore = True

    @classmethod
    def plan(cls, case: Case) -> Case:
        """In a third of the hostile seeds it is interrupted, beside a join, a replacement or a wipe."""
        rng = derive(case.seed, "new disk")
        if not PROFILES[case.name].wipes or rng.randrange(3):
            return case
        rounds = rng.randint(4, 7)
        ops = (replace(op, count=rounds) if op.condition == Act.RESTORE else op for op in case.ops)
        case = replace(case, ops=tuple(ops))
        at_ms = case.restore_stage_ms + rng.randrange(300)
        old, new = f"n{rng.randint(1, case.nodes)}", f"n{case.nodes + 21}"
        kind = rng.choice(("join", "replace", "wipe")) if case.n >= 3 else "join"
        if kind == "wipe":
            wipe = PlannedFault(at_ms=at_ms, lasts_ms=rng.randint(10, 500), kind=kind, nodes=(old,))
            return case.plus(faults=[wipe])
        change = Reshape(at_ms=at_ms, kind=kind, node=new)
        if kind == "replace":
            change = replace(change, node=old, new=new)
        return replace(case, changes=(*case.changes, change))

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._due: PlannedOp | None = None
        self.rng = derive(self.case.seed, "restore reader")
        self._loading = False
        self._ended = False

    def before_restore(self) -> None:
        world = self.world
        if not self.run.backups:
            raise NoProgress("after the faults have ended, a backup fails")
        self._flush()
        # An expired value is counted until each of its owners has noticed.
        if not world.poll(self._is_empty, AGAIN_MS / 10):
            raise NoProgress("the nodes do not become empty after a flush")
        world.converge(HEALS_WITHIN_MS)
        self._due = planned_restore(self.case)

    def _is_empty(self) -> bool:
        return not any(self.world.disk(member.id).live_keys for member in self.world.ring.members)

    def _flush(self) -> None:
        if node := node_for(self.world, 0):
            replies = self.run.find(SharedClients).flush(node)
            self.world.run_until(lambda: bool(replies))

    def operate(self) -> None:
        if self._due:
            self.world.run(self._due.at_ms - self.case.restore_stage_ms)
            self._restore(self._due.count)
            later = self.case.restore_stage_ms + RESTORED_FROM_MS
            clients = self.run.find(SharedClients)
            clients.schedule([op for op in clients.ops if op.at_ms >= later], later)

    def _restore(self, interrupted_after: int) -> None:
        """Try again and again, until it is done."""
        run, world, entries = self.run, self.world, self.run.backups[-1].entries
        began = world.timeline.now
        end = run.meetings.begin(Feature.RESTORE, [entry.key for entry in entries])
        self._read()
        while why := run.tools.restore(world, entries, interrupted_after):
            if world.timeline.now - began >= tenths(RESTORES_WITHIN_MS):
                raise NoProgress(f"the restore does not end: {why}")
            run.outcomes["restores_failed"] += 1
            interrupted_after = 0
            if world.timeline.now - began > tenths(2 * RESTORED_FROM_MS):
                run.find(Nemesis).breaker.mend()  # a disk may have failed after its fault's end
            world.run(AGAIN_MS)
            if causes.CLUSTER_NOT_EMPTY.appears_in(why) or causes.RESTORE_NOT_EMPTY.appears_in(why):
                self._flush()
        end()
        self._ended = True
        run.outcomes["restored_keys"] += len(entries)
        run.restored = TimedBackup(entries, began, world.timeline.now)

    def _is_partial(self) -> bool:
        for machine in self.world.nodes.values():
            if fact := machine.disk.fact(RESTORE):
                progress = msgspec.msgpack.decode(fact, type=RestoreProgress)
                self._loading |= progress.loading
                self._ended |= progress.loading and progress.finished
        return self._loading and not self._ended

    def _read(self) -> None:
        """Read through every node, member or not."""
        world = self.world
        if self._is_partial():
            for node in filter(world.serves, world.nodes):
                db, key = split_key(self.rng.choice(stored_keys(self.run.groups)))
                r, mode = self.rng.choice(READS)
                get = Get(world.clients.next_number(), key, r, mode, TIMEOUT_MS, db=db)
                world.clients.question(CLIENT, node, get, partial(self._on_reply, node, get))
        if not self._ended:
            world.timeline.after(tenths(EVERY_MS), self._read)

    def _on_reply(self, node: NodeId, get: Get, reply: Message) -> None:
        if isinstance(reply, Got) and self._is_partial():
            text = f"{node} has served {get} during the restore"
            self.fail("restore_is_atomic", get.key, text)

    def finish(self) -> None:
        run = self.run
        if not run.backups:
            back_up(run)
        elif run.restored:
            if not (after := run.tools.backup(self.world)):
                raise NoProgress("after the restore, a backup fails")
            idle = {key for each in run.workloads if not each.joins_restore for key in each.keys}
            for key, value in sorted(_lasting(run.restored, idle) ^ _lasting(after, idle)):
                self.fail("no_lost_write", key, f"the restore has lost or added {value!r}")


def _lasting(backup: TimedBackup, keys: set[bytes]) -> set[tuple[bytes, bytes]]:
    return {
        (entry.key, version.value)
        for entry in backup.entries
        for version in (entry.register, *entry.siblings)
        if entry.key in keys and version and version.value and not version.expires_at
    }
