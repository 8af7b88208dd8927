"""Transactions with Lua scripts: each is evaluated on copies of its keys, and its effects are written.

Promises: a script takes effect once, at a moment at which its keys held what it has seen. Never: runs
Lua, or waits for it: jobs are handed to the shell, and results come in a later turn.

    queue       scripts on the same keys wait for each other here, and run as one batch
    one key     evaluate on this node's copy, then `kv:swap`: one round, if the copy was right.
                If nothing changes, a strong get checks the copy
    otherwise   lock the keys (`locking.py`), evaluate, commit. A Lua process that has been silent
                must answer first: it may take longer to start than others wait for a lock

The copy is a guess: it may be stale, or never be chosen. A swap that finds another value keeps its ballot and
its rank, so other nodes let the next one through: a hot key costs a batch one Prepare and one Accept.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from functools import partial
from operator import attrgetter
from typing import TypeAlias

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import GONE, Content, Reply
from kvnode.core.functions.content import Changes
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult, digest_of, swapping
from kvnode.core.functions.packing import pack_reply
from kvnode.core.functions.stored import content_of, newest_of
from kvnode.core.state.local import Local
from kvnode.core.state.ports import Publishes
from kvnode.core.tasks.scheduler import Outcome, Steps, Tasks
from kvnode.core.transactions.locking import Finish, is_committed, lock, reply_of
from kvnode.core.transactions.moment import moment_of
from kvnode.core.transactions.scriptclock import ScriptClock, time_of
from kvnode.core.values.consensus import HEAD_BYTES, LOCKED, VALUED
from kvnode.core.values.store import HOLE, Unreadable
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Written
from kvnode.protocol.transactions import SWAP, Transact
from kvnode.protocol.types import (
    DEFAULT,
    STRONG,
    Address,
    Millis,
    Time,
    WallMillis,
    decode_record,
    decode_stored_record,
)

Batch: TypeAlias = list[tuple[Address, Transact]]
Evaluated: TypeAlias = tuple[tuple[bytes, ...], Changes, Time] | Failed
"""The packed replies of each transaction of a batch, what they write together, and the time after which
that must be dated."""
TellClient: TypeAlias = "Callable[[Address, int, Reply | Failed], None]"

RACED = Failed(0, 0, Error.OVERLOADED, "the key did not hold what the script was given")
NO_LUA = Failed(0, 0, Error.OVERLOADED, "the Lua process of this node did not answer in time")
_version_of = attrgetter("cas")
_SWAPPED = pack_reply(1)


def _name_of(batch: Batch) -> Hashable:
    """What tells a batch from all others under way."""
    client, first = batch[0]
    return client, first.rid, *first.keys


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
        self._queues: dict[frozenset[bytes], Batch] = {}
        """Keys of a batch under way -> who waits for it. Invariant: `waiting` counts them all."""
        self.waiting = 0
        self._lua_ready_until: Millis = 0
        self._contended: set[bytes] = set()
        """Keys on which a batch has met another writer, and whose last batch has written."""
        self._contended_until: Millis = 0
        """When all of those are forgotten."""
        self._clock = ScriptClock()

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

    def begin(self, client: Address, ask: Transact, keys: list[bytes]) -> None:
        """Run a transaction, or let it wait for the batch that is under way on its keys."""
        shared = frozenset(keys)
        self._local.counters["scripts"] += 1
        if ask.watched or not keys:
            return self._tasks.start(self._with_lock([(client, ask)], keys))
        self.waiting += 1
        if shared in self._queues:
            return self._queues[shared].append((client, ask))
        self._queues[shared] = [(client, ask)]
        return self._tasks.start(self._drain(keys, shared))

    def _drain(self, keys: list[bytes], shared: frozenset[bytes]) -> Steps[None]:
        """Carry out one batch after the other, and answer their clients."""
        local, queue, key = self._local, self._queues[shared], keys[0]
        while queue:
            timeout, swaps = self._timeout(queue), config.SCRIPT_SWAPS_MAX if len(keys) == 1 else 0
            rank = local.cluster_wall << 16 | local.rng.getrandbits(16)
            if self._contended and local.now >= self._contended_until:
                self._contended.clear()
            promised = swaps > 0 and key in self._contended
            if promised:  # a guess would be wrong: have the ballot first
                yield [self._put(key, SWAP, (b"no digest", b""), timeout, rank)]
            batch = self._take_batch(queue)
            while swaps:
                result = yield from self._without_lock(batch, key, timeout, rank, promised)
                if result is not RACED:
                    self._tell(batch, result)
                    break
                if not self._contended:
                    self._contended_until = local.now + config.CONTENDED_MS
                self._contended.add(key)
                swaps, promised = swaps - 1, True
            else:
                yield from self._with_lock(batch, keys)
        del self._queues[shared]

    def _timeout(self, batch: Batch) -> int:
        timeout = batch[0][1].timeout_ms or self._local.settings.deadline_ms
        return timeout if timeout < config.BALLOT_LIFE_MS else config.BALLOT_LIFE_MS

    def _take_batch(self, queue: Batch) -> Batch:
        batch, room = [], config.SCRIPT_BATCH_MAX
        while queue and room > 0:
            batch.append(queue.pop(0))
            room -= len(batch[-1][1].steps)
        self.waiting -= len(batch)
        return batch

    def _with_lock(self, batch: Batch, keys: list[bytes]) -> Steps[None]:
        """Carry out a batch under locks of its keys, if it has any, and answer its clients."""
        local, first, timeout = self._local, batch[0][1], self._timeout(batch)
        if not keys:
            evaluated = yield from self._evaluate(batch, {})
            return self._tell(batch, evaluated if isinstance(evaluated, Failed) else evaluated[0])
        if local.now >= self._lua_ready_until:
            patience = local.now + config.SCRIPT_WAIT_S * 1000
            if isinstance((yield from self._evaluate([], {})), Failed) or local.now > patience:
                return self._tell(batch, NO_LUA)
        local.counters["scripts_locked"] += len(batch)
        finish = Finish(partial(self._tell, batch), self._finishing)
        evaluate = partial(self._evaluate, batch)
        deadline = local.now + timeout
        return (yield from lock(local, self._tasks.rids, first, deadline, finish, evaluate))

    def _without_lock(
        self, batch: Batch, key: bytes, timeout: int, rank: Time, promised: bool
    ) -> Steps[Reply | Failed]:
        """Ends with the packed replies, with a failure, or with `RACED` if nothing was written.
        promised: an earlier swap may have kept its ballot, for whose Accept other nodes wait.
        """
        own = self._own_copy(key)
        seen = own or (yield from self._get(key, timeout))
        if not isinstance(seen, Content):
            return seen
        evaluated = yield from self._evaluate(batch, {key: seen})
        writes = type(evaluated) is tuple and evaluated[1]
        if promised and not writes:
            yield [self._put(key, b"EXISTS", (), timeout, rank)]
        if own and not writes and isinstance(evaluated, tuple):
            guessed, seen = seen, (yield from self._get(key, timeout))
            if isinstance(seen, Failed):
                return seen
            if digest_of(seen) != digest_of(guessed):
                evaluated = yield from self._evaluate(batch, {key: seen})
        if not isinstance(evaluated, tuple):
            return evaluated
        replies, changes, after = evaluated
        if not changes:
            self._contended.discard(key)
            return replies
        swap = self._put(key, SWAP, swapping(seen, changes[key], dated=after > 0), timeout, rank)
        (answer,) = yield [replace(swap, after=after) if after else swap]
        if type(answer) is Written and answer.reply == _SWAPPED:
            return replies
        return reply_of(answer) or RACED

    def _put(self, key: bytes, name: bytes, args: tuple[bytes, ...], ms: int, rank: Time) -> Put:
        rid = self._tasks.rids.next()
        return Put(rid, key, None, DEFAULT, STRONG, ms, number=rank, function=name, args=args)

    def _own_copy(self, key: bytes) -> Content | None:
        """What this node has accepted last; None if that is locked or damaged, or if it is no owner."""
        local = self._local
        try:
            kept = local.outbox.register(key) if local.routes.holds_all((key,)) else HOLE
        except Unreadable:
            return None
        if kept < VALUED:
            return GONE
        if kept >= HOLE or kept[0] & LOCKED:
            return None
        version = decode_stored_record(kept[HEAD_BYTES:])[0]
        ended = 0 < version.expires_at <= local.cluster_wall
        return Content(None, cas=version.time) if ended else content_of(version)

    def _get(self, key: bytes, timeout: int) -> Steps[Content | Failed]:
        (answer,) = yield [Get(self._tasks.rids.next(), key, DEFAULT, STRONG, timeout, follow=True)]
        if isinstance(answer, Failed):
            return Failed(0, 0, answer.error, answer.message, answer.hint)
        assert isinstance(answer, Got)
        return content_of(newest_of(decode_record(answer.record))) if answer.record else GONE

    def _evaluate(
        self, batch: Batch, contents: Mapping[bytes, Content], wall: WallMillis | None = None
    ) -> Steps[Evaluated]:
        """Have the Lua process run a batch. wall: its time, which one key or none always has."""
        if wall is None:
            wall = moment_of(contents.values(), self._local.cluster_wall) or 0
        steps, count, limit = [], 0, self._local.settings.max_pair_bytes
        for _, ask in batch:
            steps.append([(s.key, s.function, s.args, s.more) for s in ask.steps])
            count += len(ask.steps)
        job = ScriptJob(self._tasks.rids.next(), steps, {**contents}, wall, limit)
        job.micros = self._clock.reserve(count, wall, map(_version_of, contents.values()))
        (result,) = yield [job]
        if type(result) is ScriptResult and (result.messages or self._publisher.staged) and batch:
            result = yield from self._stage_messages(batch, job, result)
        if type(result) is not ScriptResult or len(result.replies) != len(batch):
            return NO_LUA
        changes = {}
        for key in contents:
            if key in result.changes:
                changes[key] = result.changes[key]
        after = time_of(result.latest) if result.latest else 0
        return tuple(result.replies), changes, after

    def _stage_messages(self, batch: Batch, job: ScriptJob, result: Outcome) -> Steps[Outcome]:
        """Stage the messages of a run in place of those of the last one. The job runs again if
        PUBLISH should have had another reply: a number above 0, or an error.
        """
        publisher = self._publisher
        publisher.settle(_name_of(batch), committed=False)
        while type(result) is ScriptResult and result.messages:
            counts = {each.topic: publisher.receivers(each) for _, each in result.messages}
            if refusal := publisher.refusal():
                errors = {step: f"TRYAGAIN {refusal[1]}" for step, _ in result.messages}
                job = replace(job, failed=job.failed | errors)
            elif any(counts.values()) and not job.receivers:
                job = replace(job, receivers=tuple(counts.items()))
            else:
                publisher.staged[_name_of(batch)] = [each for _, each in result.messages]
                break
            (result,) = yield [replace(job, rid=self._tasks.rids.next())]
        return result

    def _tell(self, batch: Batch, result: Reply | Failed) -> None:
        local = self._local
        if self._publisher.staged:
            self._publisher.settle(_name_of(batch), committed=is_committed(result))
        for place, (client, ask) in enumerate(batch):
            packed = result[place] if isinstance(result, tuple) else None
            if isinstance(packed, bytes):
                done = Written(ask.rid, local.routes.epoch, 0, 0, 0, 0, {}, None, packed)
                local.outbox.send(client, done)
            else:
                self._answer(client, ask.rid, result)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self.waiting == sum(map(len, self._queues.values())), f"{self.waiting} are counted"
        assert len(self._queues) <= self._tasks.transactions, "a queue of scripts waits for nothing"
