"""The commit queue: transactions of one node that share a key wait for each other here, and run as one.

Promises: each gets the reply that it would have had alone, just after those before it. The oldest
transaction on a key is in its next batch. Never: is needed for safety: validation is (`commit.py`).

    add ─► forwarded, if other nodes use its keys (`forwarding.py`)
        ─► a batch of its own, if its keys are free, and no other node uses them
        ─► one batch with the other pipelines of this turn (`sharing.py`)
        ─► waiting ─► the next batch, with all that are connected to it by their keys

See docs/internals/commit-queue.md "Batches".
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from itertools import count

from msgspec import Struct

from kvnode import config
from kvnode.core.functions import Reply
from kvnode.core.functions.packing import pack_reply
from kvnode.core.metering.instruments import Presence
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.local import Local
from kvnode.core.state.memory import OUT_OF_MEMORY
from kvnode.core.state.ports import Publishes
from kvnode.core.tasks.scheduler import Coroutine, Future, Tasks
from kvnode.core.transactions.commit import BatchCommit, ReadList
from kvnode.core.transactions.evaluator import Evaluator
from kvnode.core.transactions.forwarding import Forwarding
from kvnode.core.transactions.locking import ABORTED, is_committed
from kvnode.core.transactions.oneround import Stager
from kvnode.core.transactions.pending import HANDED_BACK, Pending, requests_of
from kvnode.core.transactions.sharing import SharedCommits
from kvnode.protocol import causes
from kvnode.protocol.messages import Error, Failed
from kvnode.protocol.types import Millis

_OWN_FAULTS = (Error.INVALID, Error.CONFLICT, Error.REFUSED)
"""The errors that one transaction may cause for its whole batch."""
_BUG = Failed.of(causes.BUG(node="this node"), maybe_applied=True)


class NextBatch(Struct, eq=False):
    """Waiting transactions that are about to run together."""

    members: list[Pending] = []
    weight: int = 0
    work_ms: Millis = 0
    batch_max: int = config.BATCH_WEIGHT_MAX


class CommitQueue:
    """The batches of one node, and the transactions that wait for them."""

    def __init__(
        self,
        local: Local,
        tasks: Tasks,
        read_list: ReadList,
        publisher: Publishes,
        stage: Stager,
    ) -> None:
        self.local = local
        self.tasks = tasks
        self.read_list = read_list
        self.stage = stage
        self._publisher = publisher
        self._memory = local.memory.transactions
        self.evaluator = Evaluator(local, tasks.rids, publisher)
        self.forwarding = Forwarding(local, tasks, self.add)
        self._sharing = SharedCommits(local, stage)
        self.finishing: set[int] = set()
        self.raced: dict[bytes, Millis] = {}
        self._running: dict[BatchCommit, None] = {}
        self._claims: dict[bytes, BatchCommit] = {}
        self.waiting: list[Pending] = []
        """The oldest first. Invariant: while there are any, a batch runs."""
        self.awaited: set[bytes] = set()
        """Their keys."""
        self._numbers = count(1)
        self.due: list[BatchCommit | Pending] = []
        """What has ended or come in this turn, so that batches may begin. Invariant: none between turns."""

    def add(self, pending: Pending) -> None:
        """Carry out a transaction when its turn has come."""
        local = self.local
        pending.number = pending.number or next(self._numbers)
        if pending.request.watched:
            pending.must_lock = True
            pending.batch_max = 1
        if (local.contention.keys or not local.routes.sole_peers) and self.forwarding.takes(
            pending
        ):
            return None
        if self._claims.keys().isdisjoint(pending.keys) and self.awaited.isdisjoint(pending.keys):
            contended = local.contention.keys
            if not contended or contended.keys().isdisjoint(pending.keys):
                may_share = pending.request.pipelined and not local.routes.sole_peers
                if not (may_share and self._sharing.suits(pending)):
                    return self._begin([pending])
                pending.shares_commit = True
            self.due.append(pending)  # the same message may bring more for its batch
        if len(self.waiting) >= config.SCRIPTS_WAITING_MAX:
            failure = causes.TOO_MANY_PENDING(
                limit=config.SCRIPTS_WAITING_MAX, what="waiting scripts and transactions"
            )
            return pending.answer(Failed.of(failure))
        if len(pending.keys) > 1 and not (pending.has_scripts or pending.shares_commit):
            local.counters["transactions_queued"] += 1
            for key in filter(self._claims.__contains__, pending.keys):
                local.activity.instruments.on_conflict(key)
        self.awaited.update(pending.keys)
        return self.waiting.append(pending)

    def is_crowded(self, key: bytes) -> bool:
        """Whether a write of this key had better join the queue than wait for each lock."""
        if key in self.local.contention.keys:
            return True
        return key in self.awaited and key in self._claims and self._claims[key].locks

    # ---- batches ---------------------------------------------------------------------------

    def _begin(self, members: list[Pending]) -> None:
        commit = BatchCommit(self, members)
        self._running[commit] = None
        for key in commit.claimed:
            self._claims[key] = commit
        self.tasks.start(self._run(commit), partial(requests_of, members))

    def _run(self, commit: BatchCommit) -> Coroutine[None]:
        try:
            if self.local.abandoned.applies and (yield from self._await_clients(commit.members)):
                commit = self._replace(commit)
            yield from commit.run()
            while commit.lacks_memory:
                commit = self._replace(commit)
                if (yield from self._await_memory(commit)):
                    commit = self._replace(commit)
                    yield from commit.run()
        except AssertionError:
            raise
        except Exception as bug:  # noqa: BLE001 -- its keys must not stay claimed
            self.finish(commit, _BUG)
            self.local.outbox.soon(_raise, bug)
        if self._memory.held:
            self._memory.release(commit.planner.batch.holder)
        del self._running[commit]
        for key in commit.claimed:
            if self._claims.get(key) is commit:
                del self._claims[key]
        if self.waiting:
            self.due.append(commit)  # not at once: a long line that fails would all be on the stack

    def _replace(self, old: BatchCommit) -> BatchCommit:
        """A batch of the same transactions that begins now, and has read nothing. It keeps their turn."""
        new = BatchCommit(self, old.members)
        new.planner.batch.holder = old.planner.batch.holder
        new.planner.batch.wanted_bytes = old.planner.batch.wanted_bytes
        del self._running[old]
        self._running[new] = None
        for key in old.claimed:
            if self._claims.get(key) is old:
                del self._claims[key]
        for key in new.claimed:
            self._claims.setdefault(key, new)
        return new

    def _await_clients(self, members: list[Pending]) -> Coroutine[bool]:
        """Wait while the ports look for the closes of these clients. Ends with whether it has waited."""
        local, began = self.local, self.local.now
        until = min([each.begins_by for each in members])
        while (
            local.abandoned.presence(requests_of(members)) is Presence.UNKNOWN and local.now < until
        ):
            yield self.tasks.sleep(config.TICK_MS)
        return local.now > began

    def _await_memory(self, commit: BatchCommit) -> Coroutine[bool]:
        """Wait, without a lock, and refuse the transactions whose time runs out. False if none is left."""
        batch, members, granted = commit.planner.batch, commit.members, False
        while members and not granted:
            answer, deadline = Future(), min([each.begins_by for each in members])
            self._memory.wait(batch.holder, batch.wanted_bytes, deadline, answer.resolve)
            granted = yield answer
            late = self.local.now if granted else max(deadline, self.local.now)
            for each in [
                each for each in members if each.begins_by <= late or each.is_abandoned(self.local)
            ]:
                members.remove(each)
                each.answer(OUT_OF_MEMORY)
        return bool(members)

    def dispatch(self) -> None:
        """Begin all whose turn has come, and refuse those that have waited for too long."""
        self.due.clear()
        now, slow = self.local.now, self._lua_is_slow()
        # Whether a transaction has scripts -> the keys for which it has to wait.
        blocked = {True: set(self._claims), False: set(self._claims)}
        if slow:
            blocked[False] = {
                k for k, c in self._claims.items() if c.locks or not c.planner.batch.has_scripts
            }
        batches: list[NextBatch] = []
        batch_of: dict[bytes, NextBatch] = {}
        overdue, rest = [], []
        for each in self.waiting:
            free = blocked[each.has_scripts].isdisjoint(each.keys)
            if free and each.has_scripts:
                each.work_ms = self.evaluator.costs.expected_ms(each.request)
            is_late = now >= each.begins_by or (not free and 0 < each.gives_up_at <= now)
            may_begin = free or self.local.contention.keys
            if is_late or (may_begin and each.is_abandoned(self.local)):
                overdue.append(each)
            elif self.local.contention.keys and self.forwarding.takes(each):
                continue
            elif not (free and _join(each, batches, batch_of)):
                rest.append(each)
                keys = [key for key in each.keys if key not in batch_of]
                blocked[True].update(keys)
                if not (slow and each.has_scripts):
                    blocked[False].update(keys)
        self._set_waiting(rest)
        for members in self._sharing.combined(
            [batch.members for batch in batches if batch.members]
        ):
            self._begin(members)
        for each in overdue:
            each.answer(ABORTED)

    def _set_waiting(self, waiting: list[Pending]) -> None:
        self.waiting = waiting
        self.awaited.clear()
        for each in waiting:
            self.awaited.update(each.keys)

    def _lua_is_slow(self) -> bool:
        since = self.local.now - config.SLOW_SCRIPT_MS
        planners = [each.planner for each in self._running]
        return any(
            each.batch.has_scripts and 0 < each.evaluating_since < since for each in planners
        )

    def top_up(self, commit: BatchCommit) -> None:
        """Add the transactions on the same single key that have come since the batch began."""
        batches: list[NextBatch] = []
        batch_of: dict[bytes, NextBatch] = {}
        for each in (*commit.members, *self.waiting):
            if each.has_scripts:
                each.work_ms = self.evaluator.costs.expected_ms(each.request)
        for each in commit.members:
            _join(each, batches, batch_of)
        ends = self.local.now + config.SCRIPT_SWAPS_MAX * commit.allowed_ms
        rest = []
        for each in self.waiting:
            alike = each.keys == commit.planner.keys and not each.must_lock and each.deadline > ends
            if alike and not each.is_abandoned(self.local) and _join(each, batches, batch_of):
                commit.members.append(each)
                commit.has_forwarded |= each.receipt is not None
            else:
                rest.append(each)
        self._set_waiting(rest)

    def claim(self, commit: BatchCommit, keys: Iterable[bytes]) -> bool:
        """Give a batch its undeclared keys. False if its transactions have gone back into the queue."""
        own = set(commit.claimed)
        found = [key for key in keys if key not in own]
        used = [
            key
            for key in found
            if key in self._claims or key in self.awaited or key in self.local.contention.keys
        ]
        if not used:
            commit.claimed += found
            self._claims.update(dict.fromkeys(found, commit))
            return True
        self._publisher.settle(commit.planner.batch, committed=False)
        for each in commit.members:
            each.keys = each.keys + used
            each.only_own_keys = False
        self._set_waiting(sorted(commit.members + self.waiting, key=lambda each: each.number))
        return False

    # ---- outcomes --------------------------------------------------------------------------

    def finish(self, commit: BatchCommit, result: Reply | Failed) -> None:
        """Answer the transactions of a batch, or queue them again."""
        members, commit.members = commit.members, []
        if self._publisher.staged:
            self._publisher.settle(commit.planner.batch, committed=is_committed(result))
        if type(result) is tuple:
            self.forwarding.committed_at = self.local.now
            if flows := commit.planner.batch.flows:
                self.local.queues.committed(flows)
            for place, each in enumerate(members):
                each.answer(result[place])  # type: ignore[arg-type]
            return
        if commit.is_shared and is_committed(result) is False:
            self._sharing.on_failed(members)
            self._set_waiting(members + self.waiting)
            return
        if result is OUT_OF_MEMORY:
            commit.members = members
            commit.lacks_memory = True
            return
        again = []
        if (
            isinstance(result, Failed)
            and result.cause == causes.GIVEN_UP
            and not result.maybe_applied
        ):
            presence = self.local.abandoned.presence
            again = [each for each in members if presence(each.requests) is not Presence.GONE]
            self._set_waiting(again + self.waiting)
        elif is_committed(result) is False:
            again = self._after_conflict(members, result)
            if len(members) > 1 and not again:
                again = _to_repeat(commit, members, result)
            busy = isinstance(result, Failed) and result.error in (
                Error.OVERLOADED,
                Error.UNAVAILABLE,
            )
            if busy and not again and not self.local.peers.avoided:
                again = _with_time_left(commit, members, self.local.now)
            self._set_waiting(again + self.waiting)
        for each in members:
            if each in again:
                continue
            if isinstance(result, Failed):
                each.answer(result)
            else:
                each.answer(HANDED_BACK if each.receipt and result else pack_reply(result))

    def gives_way(self, commit: BatchCommit) -> bool:
        """Whether an aborted batch had better go to another node than try again."""
        contended = self.local.contention.keys.keys()
        if any(contended.isdisjoint(each.keys) for each in commit.members):
            return False
        return all(
            not each.requeued and self.forwarding.leader_for(each, contended=True)
            for each in commit.members
        )

    def _after_conflict(self, members: list[Pending], result: Reply | Failed) -> list[Pending]:
        """Those that other nodes have kept from their keys. By now the nodes know of each other."""
        if not isinstance(result, Failed) or not self.local.contention.keys:
            return []
        if result.error != Error.OVERLOADED and result.cause not in causes.CONTENDED:
            return []
        contended = self.local.contention.keys.keys()
        if all(contended.isdisjoint(each.keys) for each in members):
            return []
        again = [each for each in members if not each.requeued and each.deadline > self.local.now]
        for each in again:
            each.requeued = True
        return again

    def on_tick(self, now: Millis) -> None:
        """Refuse what has waited for too long, and let transactions pass a slow script."""
        self.local.contention.expire(now)
        self.evaluator.copies.remote.expire()
        while self.raced and next(iter(self.raced.values())) <= now:
            del self.raced[next(iter(self.raced))]
        if not self.waiting:
            return
        slow = self._lua_is_slow()
        for each in self.waiting:
            if (each.gives_up_at or each.deadline) <= now or (slow and not each.has_scripts):
                self.dispatch()
                break

    @property
    def busy(self) -> bool:
        """Whether a client waits, or a key is locked."""
        return bool(self._running or self.waiting)

    @property
    def wake_at(self) -> Millis:
        """At once while a transaction waits."""
        return AT_ONCE if self.waiting else NO_TIMER

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.waiting or self._running, "a transaction waits for nothing"
        assert self._running or not self._claims, "keys are claimed by no batch"
        self.evaluator.slices.check_invariants()


def _join(pending: Pending, batches: list[NextBatch], batch_of: dict[bytes, NextBatch]) -> bool:
    """Make one batch of a transaction and the batches with its keys. False if they do not fit together."""
    touched: list[NextBatch] = []
    for key in pending.keys:
        if key in batch_of and batch_of[key] not in touched:
            touched.append(batch_of[key])
    weight, size, batch_max = pending.weight, 1, pending.batch_max
    work_ms = pending.work_ms
    for batch in touched:
        work_ms += batch.work_ms
        weight += batch.weight
        size += len(batch.members)
        if batch.batch_max < batch_max:
            batch_max = batch.batch_max
        alike = batch.members[0].has_scripts == pending.has_scripts
        if not alike or weight > config.BATCH_WEIGHT_MAX or size > batch_max:
            return False
        if work_ms > config.BATCH_WORK_MS:
            return False
    if not touched:
        touched.append(NextBatch())
        batches += touched
    batch, joining = touched[0], [pending]
    for other in touched[1:]:
        joining[:0] = other.members
        other.members = []
    batch.members += joining
    batch.weight = weight
    batch.work_ms = work_ms
    batch.batch_max = batch_max
    for each in joining:
        for key in each.keys:
            batch_of[key] = batch
    return True


def _with_time_left(commit: BatchCommit, members: list[Pending], now: Millis) -> list[Pending]:
    """Those of a batch that others have kept out for all its time, and that may still wait in the queue."""
    if now - commit.began < commit.allowed_ms:
        return []  # a refusal that takes no time would be repeated without end
    return [each for each in members if each.deadline - now >= each.timeout]


def _to_repeat(
    commit: BatchCommit, members: list[Pending], result: Reply | Failed
) -> list[Pending]:
    """Those of a failed batch that may not have failed alone, in the order in which they run again.

    They never form the same batch again: one that fails at once would be repeated without end, as
    the clock stands still during a turn.
    """
    failed_keys = commit.planner.failed_keys
    innocent = [each for each in members if failed_keys.isdisjoint(each.request.keys)]
    if 0 < len(innocent) < len(members):
        suspects = [each for each in members if each not in innocent]
        for each in suspects:
            each.batch_max = 1
        return innocent + suspects
    if not isinstance(result, Failed) or result.error in _OWN_FAULTS or (failed_keys and innocent):
        for each in members:
            each.batch_max = len(members) // 2
        return members
    longer_ms = 1.5 * commit.allowed_ms
    return [each for each in members if min(each.timeout, each.deadline - commit.began) > longer_ms]


def _raise(bug: Exception) -> None:
    raise bug
