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

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeAlias

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import GONE, Content, Reply
from kvnode.core.functions.combining import Changes
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult, digest_of, swapping
from kvnode.core.functions.packing import pack_reply
from kvnode.core.functions.stored import content_of, newest_of
from kvnode.core.state.local import Local
from kvnode.core.transactions.locking import Finish, lock, reply_of
from kvnode.core.transactions.moment import moment_of
from kvnode.core.transactions.scriptclock import ScriptClock, time_of
from kvnode.core.transactions.tasks import Steps, Tasks
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.store import Unreadable
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Written
from kvnode.protocol.transactions import SWAP, Transact
from kvnode.protocol.types import DEFAULT, STRONG, Address, Millis, Time, WallMillis, decode_record

Batch: TypeAlias = list[tuple[Address, Transact]]
Evaluated: TypeAlias = tuple[tuple[bytes, ...], Changes, Time] | Failed
"""The packed replies of each transaction of a batch, what they write together, and the time after which
that must be dated."""
TellClient: TypeAlias = "Callable[[Address, int, Reply | Failed], None]"

RACED = Failed(0, 0, Error.OVERLOADED, "the key did not hold what the script was given")
NO_LUA = Failed(0, 0, Error.OVERLOADED, "the Lua process of this node did not answer in time")
_SWAPPED = pack_reply(1)


class Scripts:
    """The transactions with scripts that this node coordinates."""

    def __init__(self, local: Local, tasks: Tasks, finishing: set[int], answer: TellClient) -> None:
        """`finishing` is explained by `lock`. `answer` tells a client what is no packed reply."""
        self._local = local
        self._tasks = tasks
        self._finishing = finishing
        self._answer = answer
        self._queues: dict[frozenset[bytes], deque[tuple[Address, Transact]]] = {}
        """Keys of a batch under way -> who waits for it. Invariant: `waiting` counts them all."""
        self.waiting = 0
        self._lua_ready_until: Millis = 0
        self._contended: set[bytes] = set()
        """Keys with a queue here whose last batch has written, and of which one has met another writer."""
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
        if ask.watched or not keys:
            self._tasks.start(self._run([(client, ask)], keys, guesses=False))
        elif shared in self._queues:
            self._queues[shared].append((client, ask))
            self.waiting += 1
        else:
            self._queues[shared] = deque()
            self._tasks.start(self._drain([(client, ask)], keys, shared))

    def _drain(self, batch: Batch, keys: list[bytes], shared: frozenset[bytes]) -> Steps[None]:
        queue = self._queues[shared]
        while batch:
            yield from self._run(batch, keys, guesses=len(keys) == 1)
            batch, room = [], config.SCRIPT_BATCH_MAX
            while queue and room > 0:
                batch.append(queue.popleft())
                room -= len(batch[-1][1].steps)
            self.waiting -= len(batch)
        del self._queues[shared]
        self._contended -= shared

    def _run(self, batch: Batch, keys: list[bytes], *, guesses: bool) -> Steps[None]:
        """Carry out a batch, and answer its clients."""
        local, first = self._local, batch[0][1]
        timeout = min(first.timeout_ms or local.settings.deadline_ms, config.BALLOT_LIFE_MS)
        local.counters["scripts"] += len(batch)
        result: Reply | Failed = RACED
        if not keys:
            evaluated = yield from self._evaluate(batch, {})
            result = evaluated if isinstance(evaluated, Failed) else evaluated[0]
        elif guesses:
            rank = local.cluster_wall << 16 | local.rng.getrandbits(16)
            if keys[0] in self._contended:  # a guess would be wrong: have the ballot first
                yield [self._swap(keys[0], (b"no digest", b""), timeout, rank)]
            for _ in range(config.SCRIPT_SWAPS_MAX):
                result = yield from self._without_lock(batch, keys[0], timeout, rank)
                if result is not RACED:
                    break
                self._contended.add(keys[0])
        if result is not RACED:
            return self._tell(batch, result)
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
        self, batch: Batch, key: bytes, timeout: int, rank: Time
    ) -> Steps[Reply | Failed]:
        """Ends with the packed replies, with a failure, or with `RACED` if nothing was written."""
        local = self._local
        own = self._own_copy(key) if local.routes.holds(local.routes.partition(key)) else None
        seen = own or (yield from self._get(key, timeout))
        if isinstance(seen, Failed):
            return seen
        evaluated = yield from self._evaluate(batch, {key: seen})
        if own and not isinstance(evaluated, Failed) and not evaluated[1]:
            guessed, seen = seen, (yield from self._get(key, timeout))
            if isinstance(seen, Failed):
                return seen
            if digest_of(seen) != digest_of(guessed):
                evaluated = yield from self._evaluate(batch, {key: seen})
        if isinstance(evaluated, Failed):
            return evaluated
        replies, changes, after = evaluated
        if not changes:
            self._contended.discard(key)
            return replies
        swap = self._swap(key, swapping(seen, changes[key], dated=bool(after)), timeout, rank)
        (answer,) = yield [replace(swap, after=after)]
        if type(answer) is Written and answer.reply == _SWAPPED:
            return replies
        return reply_of(answer) or RACED

    def _swap(self, key: bytes, args: tuple[bytes, ...], timeout: int, rank: Time) -> Put:
        rid = self._tasks.rids.next()
        return Put(rid, key, None, DEFAULT, STRONG, timeout, number=rank, function=SWAP, args=args)

    def _own_copy(self, key: bytes) -> Content | None:
        """What this node has accepted last; None if that is locked or damaged."""
        try:
            record = decode_register(self._local.outbox.register(key)).value
        except Unreadable:
            return None
        if not record:
            return GONE
        version = decode_record(record)[0]
        if version.intent is not None:
            return None
        ended = 0 < version.expires_at <= self._local.cluster_wall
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
        steps = [[(s.key, s.function, s.args, s.more) for s in ask.steps] for _, ask in batch]
        limit = self._local.settings.max_pair_bytes
        job = ScriptJob(self._tasks.rids.next(), steps, dict(contents), wall, limit)
        versions = [content.cas for content in contents.values()]
        job.micros = self._clock.reserve(sum(map(len, steps)), wall, versions)
        (result,) = yield [job]
        if not isinstance(result, ScriptResult) or len(result.replies) != len(batch):
            return NO_LUA
        changes = {key: result.changes[key] for key in contents if key in result.changes}
        after = time_of(result.latest) if self._local.protocol >= 3 else 0
        return tuple(result.replies), changes, after

    def _tell(self, batch: Batch, result: Reply | Failed) -> None:
        local = self._local
        for place, (client, ask) in enumerate(batch):
            packed = result[place] if isinstance(result, tuple) else None
            if isinstance(packed, bytes):
                done = Written(ask.rid, local.routes.epoch, 0, 0, 0, 0, {}, reply=packed)
                local.outbox.send(client, done)
            else:
                self._answer(client, ask.rid, result)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self.waiting == sum(map(len, self._queues.values())), f"{self.waiting} are counted"
        assert len(self._queues) <= len(self._tasks), "a queue of scripts waits for nothing"
