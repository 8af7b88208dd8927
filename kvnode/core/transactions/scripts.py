"""Transactions with Lua scripts or large collections: each is evaluated on copies of its keys, and its
effects are written.

Promises: a script takes effect once, at a moment at which its keys held what it has seen. Never: runs
Lua, or waits for it: jobs are handed to the shell, and results come in a later turn.

    queue       scripts on the same keys wait for each other here, and run as one batch
    one key     evaluate on this node's copy, then `kv:swap`: one round, if the copy was right.
                If nothing changes, a strong get checks the copy. Pages and undeclared keys need locks
    otherwise   lock the keys (`locking.py`), evaluate, commit. A Lua process that has been silent
                must answer first: it may take longer to start than others wait for a lock

The copy is a guess: it may be stale, or never be chosen. A swap that finds another value keeps its ballot and
its rank, so other nodes let the next one through: a hot key costs a batch one Prepare and one Accept.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeAlias
from zlib import crc32

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Content, Reply
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult, digest_of, swapping
from kvnode.core.functions.packing import pack_reply
from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.core.state.local import Local
from kvnode.core.state.ports import Publishes
from kvnode.core.tasks.scheduler import Coroutine, Future, Steps, Tasks
from kvnode.core.transactions.copies import STALE_HEAD
from kvnode.core.transactions.evaluator import NO_LUA, Batch, Evaluated, Evaluator, refusal_of
from kvnode.core.transactions.locking import Finish, MoreKeys, is_committed, lock, reply_of
from kvnode.core.transactions.pagedreads import PagedReads
from kvnode.protocol.messages import Error, Failed, Put, Written
from kvnode.protocol.transactions import SCRIPT, SWAP, Transact
from kvnode.protocol.types import (
    DEFAULT,
    STRONG,
    Address,
    Millis,
    Time,
    WallMillis,
)

Waiting: TypeAlias = list[tuple[Address, Transact, bool]]
"""Transactions with their clients, and whether they have scripts."""
TellClient: TypeAlias = "Callable[[Address, int, Reply | Failed], None]"

RACED = Failed(0, 0, Error.OVERLOADED, "the key did not hold what the script was given")
NEEDS_LOCKS = Failed(0, 0, Error.OVERLOADED, "the batch uses more than its one key")
_OWN_FAULTS = (Error.INVALID, Error.CONFLICT, Error.REFUSED)
"""The errors that one transaction may cause for its whole batch."""
_SWAPPED = pack_reply(1)


class Scripts:
    """The transactions with scripts that this node coordinates."""

    def __init__(
        self,
        local: Local,
        tasks: Tasks,
        finishing: set[int],
        answer: TellClient,
        publisher: Publishes,
    ) -> None:
        """`finishing` is explained by `lock`. `answer` tells a client what is no packed reply."""
        self._local = local
        self._tasks = tasks
        self._finishing = finishing
        self._answer = answer
        self._publisher = publisher
        self.evaluator = Evaluator(local, tasks.rids, publisher)
        self._copies = self.evaluator.copies
        self._reads = PagedReads(local, tasks.rids, self.evaluator)
        self._queues: dict[frozenset[bytes], Waiting] = {}
        """Keys of a batch under way -> who waits for it. Invariant: `waiting` counts them all."""
        self.waiting = 0
        self._lua_ready_until: Millis = 0
        self._contended: set[bytes] = set()
        """Keys on which a batch has met another writer, and whose last batch has written."""
        self._contended_until: Millis = 0
        """When all of those are forgotten."""
        self._last_to_lock: dict[bytes, Future] = {}
        """Key -> the end of the last batch that locks it here, or waits to."""
        self._deferred = 0
        """How many batches wait for such an end."""
        self._restarted: set[int] = set()
        """Checksums of the scripts that have used an undeclared key below all their declared ones."""

    @property
    def due(self) -> bool:
        """Whether there are jobs to take."""
        return bool(self._tasks.jobs)

    def take_jobs(self) -> list[ScriptJob]:
        """What the shell is to have evaluated."""
        jobs, self._tasks.jobs = self._tasks.jobs, []
        return jobs

    def on_result(self, result: ScriptResult) -> None:
        """The shell brings a result, between two turns."""
        self._lua_ready_until = self._local.now + config.INTENT_WAIT_MS
        self._local.outbox.soon(self._tasks.on_answer, result)

    def begin(
        self, client: Address, ask: Transact, keys: list[bytes], *, has_scripts: bool = True
    ) -> None:
        """Run a transaction, or let it wait for the batch that is under way on its keys."""
        if self.waiting + self._deferred >= config.SCRIPTS_WAITING_MAX:
            text = f"{config.SCRIPTS_WAITING_MAX} scripts and writes of large collections wait here"
            return self._answer(client, ask.rid, Failed(0, 0, Error.OVERLOADED, text))
        shared = frozenset(keys)
        self._local.counters["scripts" if has_scripts else "paged_writes"] += 1
        if ask.watched or not keys:
            return self._tasks.start(self._with_lock(Batch([(client, ask)], has_scripts), keys))
        self.waiting += 1
        if shared in self._queues:
            return self._queues[shared].append((client, ask, has_scripts))
        self._queues[shared] = [(client, ask, has_scripts)]
        return self._tasks.start(self._drain(keys, shared))

    def read(self, client: Address, ask: Transact, keys: list[bytes]) -> Coroutine[None]:
        """Carry out a transaction without scripts that only reads."""
        self._local.counters["paged_reads"] += 1
        batch = Batch([(client, ask)], has_scripts=False)
        result = yield from self._reads.read(batch, keys)
        if result is STALE_HEAD:
            return (yield from self._with_lock(batch, keys))
        return self._tell(batch, result)

    def _drain(self, keys: list[bytes], shared: frozenset[bytes]) -> Coroutine[None]:
        """Carry out one batch after the other, and answer their clients."""
        local, queue, key = self._local, self._queues[shared], keys[0]
        singly = 0
        while queue:
            timeout = self._timeout(queue[0][1])
            swaps = config.SCRIPT_SWAPS_MAX if len(keys) == 1 else 0
            rank = local.cluster_wall << 16 | local.rng.getrandbits(16)
            if self._contended and local.now >= self._contended_until:
                self._contended.clear()
            promised = swaps > 0 and key in self._contended
            if promised:  # a guess would be wrong: have the ballot first
                yield [self._put(key, SWAP, (b"no digest", b""), timeout, rank)]
            batch = self._take_batch(queue, 1 if singly > 0 else config.SCRIPT_BATCH_MAX)
            singly -= 1
            result: Reply | Failed = RACED
            while swaps:
                result = yield from self._without_lock(batch, key, timeout, rank, promised)
                if result is not RACED:
                    break
                if not self._contended:
                    self._contended_until = local.now + config.CONTENDED_MS
                self._contended.add(key)
                swaps, promised = swaps - 1, True
            if result is RACED or result is NEEDS_LOCKS:
                yield from self._with_lock(batch, keys)
            else:
                self._tell(batch, result)
            if batch.retry_singly:
                singly = len(batch.requests)
                self.waiting += singly
                queue[:0] = [(client, ask, batch.has_scripts) for client, ask in batch.requests]
        del self._queues[shared]

    def _timeout(self, ask: Transact) -> int:
        timeout = ask.timeout_ms or self._local.settings.deadline_ms
        return timeout if timeout < config.BALLOT_LIFE_MS else config.BALLOT_LIFE_MS

    def _take_batch(self, queue: Waiting, room: int) -> Batch:
        """The first transactions of a queue. Those without scripts stay out of the Lua process."""
        batch = Batch([], queue[0][2])
        while queue and room > 0 and queue[0][2] == batch.has_scripts:
            client, ask, _ = queue.pop(0)
            batch.requests.append((client, ask))
            room -= len(ask.steps)
            if not batch.has_scripts:  # one turn carries them all out
                room -= sum(len(step.args) for step in ask.steps) // config.PAGED_ARGUMENTS_PER_STEP
        self.waiting -= len(batch.requests)
        return batch

    def _with_lock(self, batch: Batch, keys: list[bytes]) -> Coroutine[None]:
        """Carry out a batch under locks of its keys, if it uses any, and answer its clients."""
        if not keys:
            evaluated = yield from self.evaluator.evaluate(batch, {})
            if not isinstance(evaluated, MoreKeys):
                return self._tell(
                    batch, evaluated if isinstance(evaluated, Failed) else evaluated[0]
                )
            keys = list(evaluated.keys)
        ended = Future()
        ahead = dict.fromkeys(filter(None, map(self._last_to_lock.get, keys)))
        self._last_to_lock.update(dict.fromkeys(keys, ended))
        try:
            if ahead:
                yield from self._wait_for(list(ahead), self._timeout(batch.requests[0][1]))
            return (yield from self._lock(batch, keys))
        finally:
            for key in keys:
                if self._last_to_lock.get(key) is ended:
                    del self._last_to_lock[key]
            if ended.waiters:  # not at once: a long line that fails would all be on the stack
                self._local.outbox.soon(ended.resolve, None)
            else:
                ended.resolve()

    def _wait_for(self, ahead: list[Future], timeout: int) -> Coroutine[None]:
        """Wait for this node's batches with a common key. If they contended, they would abort each other."""
        over = self._tasks.sleep(timeout)

        def check(_: object) -> None:
            if all(ended.done for ended in ahead):
                over.resolve()

        for ended in ahead:
            ended.waiters.append(check)
        self._deferred += 1
        yield over
        self._deferred -= 1

    def _lock(self, batch: Batch, keys: list[bytes]) -> Steps[None]:
        local, first = self._local, batch.requests[0][1]
        if batch.has_scripts:
            if local.now >= self._lua_ready_until:
                patience = local.now + config.SCRIPT_WAIT_S * 1000
                woken = yield from self.evaluator.evaluate(Batch([], has_scripts=True), {})
                if isinstance(woken, Failed) or local.now > patience:
                    return self._tell(batch, NO_LUA)
            local.counters["scripts_locked"] += len(batch.requests)
            if self._restarted and not self._restarted.isdisjoint(_checksums(batch)):
                keys = keys + (yield from self._guess_undeclared(batch, keys))
        finish = Finish(partial(self._tell, batch), self._finishing)
        evaluate = partial(self._evaluate_locked, batch)
        deadline = local.now + self._timeout(first)
        locked = Transact(first.rid, (), 0, first.watched, gets=keys)
        return (yield from lock(local, self._tasks.rids, locked, deadline, finish, evaluate))

    def _guess_undeclared(self, batch: Batch, keys: list[bytes]) -> Steps[list[bytes]]:
        """The keys that a batch lacks on this node's copies. To find them under locks may cost an attempt."""
        contents = {key: own for key in keys if (own := self._copies.own(key, even_locked=True))}
        if len(contents) < len(keys):
            return []
        evaluated = yield from self.evaluator.evaluate(batch, contents)
        return list(evaluated.keys) if isinstance(evaluated, MoreKeys) else []

    def _evaluate_locked(
        self, batch: Batch, contents: Mapping[bytes, Content], wall: WallMillis
    ) -> Steps[Evaluated]:
        if batch.guess is not None and batch.guess[0] == contents:
            return batch.guess[1]
        evaluated = yield from self.evaluator.evaluate(batch, contents, wall)
        if isinstance(evaluated, MoreKeys) and min(evaluated.keys) < min(contents):
            if len(self._restarted) > config.SCRIPTS_KEPT:
                self._restarted.clear()
            self._restarted.update(_checksums(batch))
        if evaluated is not STALE_HEAD:
            return evaluated
        # If this is committed, the head was locked all the time, and so the page is lost.
        return refusal_of(batch, DAMAGED)

    def _without_lock(
        self, batch: Batch, key: bytes, timeout: int, rank: Time, promised: bool
    ) -> Steps[Reply | Failed]:
        """Ends with the packed replies or a failure. Nothing was written if that is `RACED` or
        `NEEDS_LOCKS`.

        promised: an earlier swap may have kept its ballot, for whose Accept other nodes wait.
        """
        own = self._copies.own(key)
        seen = own or (yield from self._copies.get(key, timeout))
        if not isinstance(seen, Content):
            return seen
        evaluated = yield from self.evaluator.evaluate(batch, {key: seen})
        writes = type(evaluated) is tuple and evaluated[1]
        if promised and not writes:
            yield [self._put(key, b"EXISTS", (), timeout, rank)]
        if own and not writes and isinstance(evaluated, tuple):
            guessed, seen = seen, (yield from self._copies.get(key, timeout))
            if isinstance(seen, Failed):
                return seen
            if digest_of(seen) != digest_of(guessed):
                evaluated = yield from self.evaluator.evaluate(batch, {key: seen})
        if not isinstance(evaluated, tuple):
            needs_locks = isinstance(evaluated, MoreKeys) or evaluated is STALE_HEAD
            return evaluated if isinstance(evaluated, Failed) and not needs_locks else NEEDS_LOCKS
        replies, changes, after = evaluated
        if not changes:
            self._contended.discard(key)
            return replies
        if len(changes) > 1:
            batch.guess = None if batch.has_scripts else ({key: seen}, evaluated)
            return NEEDS_LOCKS
        swap = self._put(key, SWAP, swapping(seen, changes[key], dated=after > 0), timeout, rank)
        (answer,) = yield [replace(swap, after=after) if after else swap]
        if type(answer) is Written and answer.reply == _SWAPPED:
            return replies
        return reply_of(answer) or RACED

    def _put(self, key: bytes, name: bytes, args: tuple[bytes, ...], ms: int, rank: Time) -> Put:
        rid = self._tasks.rids.next()
        return Put(rid, key, None, DEFAULT, STRONG, ms, number=rank, function=name, args=args)

    def _tell(self, batch: Batch, result: Reply | Failed) -> None:
        local = self._local
        if self._publisher.staged:
            self._publisher.settle(batch, committed=is_committed(result))
        if type(result) is Failed and len(batch.requests) > 1:
            batch.retry_singly = result.error in _OWN_FAULTS and not result.maybe_applied
            if batch.retry_singly:
                return
        for place, (client, ask) in enumerate(batch.requests):
            packed = result[place] if isinstance(result, tuple) else None
            if isinstance(packed, bytes):
                done = Written(ask.rid, local.routes.epoch, 0, 0, 0, 0, {}, None, packed)
                local.outbox.send(client, done)
            else:
                self._answer(client, ask.rid, result)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self.waiting == sum(map(len, self._queues.values())), f"{self.waiting} are counted"
        tasks = self._tasks.transactions + self._deferred
        assert len(self._queues) <= tasks, "a queue of scripts waits for nothing"


def _checksums(batch: Batch) -> set[int]:
    """One for each script of a batch."""
    steps = [step for _, ask in batch.requests for step in ask.steps if step.function == SCRIPT]
    return set(map(crc32, {step.args[0] for step in steps if step.args}))
