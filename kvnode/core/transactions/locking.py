"""Two-phase locking over registers, with the commit record in the first key.

Promises: a transaction takes effect whole or not at all, at a moment between its request and its
answer, whoever dies. Never: needs a clock, or its coordinator, for that.

    1 hold the first key        a hold locks a key, checks WATCH, and reads the value
    2 hold the others           side by side; then compute, and hold again those that lack their new value
    3 commit the first key      if its intent is still there. This is the moment; the client is told
    4 release the others        each takes the value that its hold has made
    5 release the first key     once all others are released

Whoever has waited long enough for an intent asks its first key to abort (`settle`). If that is
committed, they take steps 4 and 5. Otherwise the transaction can never commit, and they drop the intent.

Why this order. An intent whose first key has none is taken for aborted. That is true only because the
first key is held before any other, is released after all others, and is never held twice under one id.

The coordinator carries out all steps, at one time (`moment.py`). The new value of the first key goes
with the commit. A key that is only overwritten gets its value with its first hold. The first hold of
another key carries its commands, and is repeated only if the coordinator then computes something else.

A script may use undeclared keys. They are held too, and it runs again. The other keys stay locked, so
that a name which it makes from them stays the same. But backups need the commit record in the smallest
key, so a key below the first one takes a new attempt.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import GONE, Content, Problem, Reply, builtin, pack_step
from kvnode.core.functions.content import NEEDS_PAGES, Changes, Refused
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.functions.registry import Functions
from kvnode.core.functions.stored import digest_of_write, stored
from kvnode.core.functions.together import UNREADABLE
from kvnode.core.state.local import Local
from kvnode.core.state.questions import Asker
from kvnode.core.tasks.scheduler import Outcome, Steps
from kvnode.core.transactions.moment import moment_of
from kvnode.core.transactions.sizes import values_problem
from kvnode.protocol.messages import Error, Failed, Put, Written
from kvnode.protocol.redis.kinds import COLLECTIONS
from kvnode.protocol.redis.pages import PAGED_PROTOCOL, plain_bytes_max
from kvnode.protocol.transactions import (
    ABORT,
    COMMIT,
    DONE,
    HOLD,
    KEYS_IN_USE,
    RELEASE,
    KeyStep,
    Transact,
    transaction_problem,
)
from kvnode.protocol.types import DEFAULT, STRONG, Intent, Millis, Time, WallMillis

_pack = msgspec.msgpack.Encoder().encode
ANTICIPATING_PROTOCOL = 4
ABORTED = Failed(0, 0, Error.OVERLOADED, KEYS_IN_USE)
EXPIRING = Failed(0, 0, Error.OVERLOADED, "keys of this transaction expired while it read them")

SMALLER_KEY = Failed(
    0,
    0,
    Error.OVERLOADED,
    "the script used other undeclared keys in each attempt: name them in KEYS",
)


class MoreKeys(msgspec.Struct, frozen=True):
    """An evaluation is discarded, because a script has used these keys without declaring them."""

    keys: tuple[bytes, ...]


Evaluate: TypeAlias = Callable[
    [Mapping[bytes, Content], WallMillis], Steps[tuple[Reply, Changes, Time] | MoreKeys | Failed]
]
"""What the locked keys hold, and the time -> the replies of a transaction with scripts, what it
writes, and the time after which those writes must be dated (`scriptclock.py`)."""


class IntentWrites:
    """The writes of one transaction's intents, by its coordinator or by whoever settles it."""

    def __init__(self, local: Local, rids: Asker, intent: Intent) -> None:
        self._local = local
        self._rids = rids
        self.intent = intent
        self._packed = _pack(intent)
        self.after: Time = 0
        """The ballots of further writes are to be later than this."""

    def put(self, key: bytes, function: bytes, *args: bytes, ms: int = 0) -> Put:
        """One write. ms: how long it may take, if not as long as a command."""
        return Put(
            rid=self._rids.next(),
            key=key,
            value=None,
            w=DEFAULT,
            mode=STRONG,
            timeout_ms=ms or config.FRONT_TIMEOUT_MS,
            after=self.after,
            function=function,
            args=(self._packed, *args),
        )

    def ask_first(self) -> Steps[Reply | Failed]:
        """Abort the transaction unless it is committed: then its other keys are told."""
        (answer,) = yield [self.put(self.intent.first, ABORT)]
        return reply_of(answer)

    def drop(self, keys: Iterable[bytes]) -> Steps[None]:
        """Free keys of a transaction that can never commit."""
        yield [self.put(key, ABORT) for key in keys]

    def release(self, others: Iterable[bytes]) -> Steps[None]:
        """Free all keys of a committed transaction. What fails is left to whoever meets it."""
        answers = yield [self.put(key, RELEASE) for key in others]
        if all(type(answer) is Written for answer in answers):
            yield [self.put(self.intent.first, RELEASE)]


def reply_of(answer: Outcome) -> Reply | Failed:
    """What a function answered, or why it did not."""
    if isinstance(answer, Written):
        return unpack_reply(answer.reply)
    assert isinstance(answer, Failed)
    return answer


def is_committed(result: Reply | Failed) -> bool | None:
    """Whether a transaction with this result has taken effect; None if nobody knows."""
    if isinstance(result, Failed) and result.maybe_applied:
        return None
    return isinstance(result, tuple)


def overwritten(steps: Sequence[KeyStep]) -> dict[bytes, KeyStep]:
    """The keys whose steps are all a plain SET, each with the last one. Neither their old values nor
    the time matter to any step.
    """
    plain: dict[bytes, KeyStep] = {}
    read: set[bytes] = set()
    for step in steps:
        if step.function == b"SET" and len(step.args) == 1:
            plain[step.key] = step
        else:
            read.update((step.key, *step.more))
    return {key: step for key, step in plain.items() if key not in read}


def anticipated(steps: Sequence[KeyStep], functions: Functions) -> dict[bytes, list[bytes]]:
    """The packed writes of each key whose new value depends on no other key, unless they are many."""
    commands: dict[bytes, list[bytes]] = {}
    dependent: set[bytes] = set()
    for step in steps:
        if step.function not in functions.steps:
            dependent.update((step.key, *step.more))
        elif step.function not in functions.reads:
            commands.setdefault(step.key, []).append(pack_step(step.function, step.args))
    return {
        key: packed
        for key, packed in commands.items()
        if key not in dependent
        and len(packed) <= config.HOLD_COMMANDS_MAX
        and sum(map(len, packed)) <= config.HOLD_COMMAND_BYTES_MAX
    }


class Attempt:
    """One attempt at a transaction, under an id of its own."""

    def __init__(self, local: Local, writes: IntentWrites, ask: Transact, deadline: Millis) -> None:
        self._local = local
        self._writes = writes
        self._ask = ask
        self._deadline = deadline
        self._first = writes.intent.first
        self._others = [key for key in ask.keys if key != self._first]
        self._held: dict[bytes, None] = {}
        """The keys that may have this attempt's intent."""
        self._told: dict[bytes, tuple[Reply, ...]] = {}
        self._versions: dict[bytes, Time] = {}
        """The times of the versions that the held keys have."""
        self._committed: bool | None = False
        """None if nobody knows."""
        self._wall: WallMillis = 0
        """The time of the last evaluation."""
        self.undeclared: list[bytes] = []

    def run(self, evaluate: Evaluate | None) -> Steps[Reply | Failed]:
        """Steps 1 to 3. Ends with the replies, with null or a problem of a hold, or with a failure."""
        ask, first = self._ask, self._first
        known = (
            step.function in self._local.functions.steps
            or step.function in self._local.functions.several
            for step in ask.steps
        )
        if evaluate is None and not all(known):
            return UNREADABLE
        blind = {} if evaluate else overwritten(ask.steps)
        commands = {
            key: [ask.watched.get(key, b""), builtin.READ_STEP] for key in (first, *self._others)
        }
        for key, step in blind.items():
            commands[key][1] = pack_step(step.function, step.args)
        early = {}
        if evaluate is None and self._local.protocol >= ANTICIPATING_PROTOCOL:
            early = anticipated(
                [step for step in ask.steps if step.key not in blind], self._local.functions
            )
            early.pop(first, None)
        for key, packed in early.items():
            commands[key] += packed
        for keys in ([first], self._others):
            if (stop := (yield from self._hold({key: commands[key] for key in keys}))) != ():
                return stop
        contents = {
            key: GONE if key in blind else builtin.content_held(replies)
            for key, replies in self._told.items()
        }
        computed = yield from self._compute(contents, evaluate)
        while isinstance(computed, MoreKeys):
            if (stop := (yield from self._hold_undeclared(computed.keys))) != ():
                return stop
            contents |= {key: builtin.content_held(self._told[key]) for key in computed.keys}
            computed = yield from self._compute(contents, evaluate)
        if isinstance(computed, Failed | Problem):
            return computed
        replies, changed = computed
        commands = {k: [b"", *builtin.writing(new)] for k, new in changed.items() if k not in blind}
        for key in early:
            if self._has_staged(key, changed.get(key)):
                commands.pop(key, None)
            elif key not in changed:
                commands[key] = [b"", builtin.READ_STEP]  # takes back what its hold has written
        last = commands.pop(first, [])
        if found := [key for key in commands if key not in contents]:  # pages, and index entries
            assert first < min(found), "backups need the commit record in the smallest key"
            self._others += found
            self._deadline += config.PAGE_MS * len(found) if evaluate else 0
            if problem := transaction_problem(self._others, 0):
                return Failed(0, 0, Error.INVALID, problem)
        if (stop := (yield from self._hold(commands))) != ():
            return stop
        return (yield from self._commit(replies, last))

    def _hold_undeclared(self, keys: Sequence[bytes]) -> Steps[Reply | Failed]:
        self.undeclared += keys
        self._others += keys
        if problem := transaction_problem([self._first, *self._others], 0):
            return Failed(0, 0, Error.INVALID, problem)
        if too_much := values_problem(self._local, self._ask, self._others):
            return too_much
        if min(keys) < self._first:
            return SMALLER_KEY
        self._deadline += config.PAGE_MS * len(keys)
        return (yield from self._hold({key: [b"", builtin.READ_STEP] for key in keys}))

    def _has_staged(self, key: bytes, content: Content | None) -> bool:
        """Whether the hold of a key has made this content of it; None for no change."""
        return self._told[key][1] == digest_of_write(None if content is None else stored(content))

    def _compute(
        self, contents: Mapping[bytes, Content], evaluate: Evaluate | None
    ) -> Steps[tuple[Reply, Changes] | MoreKeys | Problem | Failed]:
        """Carry out all steps at one time. Ends with their replies and what they write."""
        wall = moment_of(contents.values(), self._wall or self._local.cluster_wall)
        if wall is None:
            return EXPIRING
        self._wall = wall
        if evaluate is None:
            return self._run_plain(contents, wall)
        began = self._local.now
        dated = {key: held._replace(cas=self._versions[key]) for key, held in contents.items()}
        evaluated = yield from evaluate(dated, wall)
        self._deadline += self._local.now - began  # scripts have a limit of their own
        if isinstance(evaluated, Failed | MoreKeys):
            return evaluated
        replies, changes, self._writes.after = evaluated
        return replies, changes

    def _run_plain(
        self, contents: Mapping[bytes, Content], wall: WallMillis
    ) -> tuple[Reply, Changes] | Problem:
        functions = self._local.functions
        try:
            plain = functions.run(
                self._ask.steps,
                contents,
                lambda step, held: functions.apply(step.function, step.args, held, wall),
                self._ask.bytes_max(self._local.settings),
            )
        except Refused as refused:
            return refused.problem
        return NEEDS_PAGES if self._needs_pages(*plain) else plain

    def _needs_pages(self, replies: Sequence[Reply], changes: Changes) -> bool:
        """Whether a step has met a head, or a collection is to get one."""
        if NEEDS_PAGES in replies:
            return True
        sizes = [len(new.value or b"") for new in changes.values() if new.kind in COLLECTIONS]
        if not sizes or self._local.protocol < PAGED_PROTOCOL:
            return False
        return max(sizes) > plain_bytes_max(self._local.settings.page_bytes)

    def _hold(self, commands: dict[bytes, list[bytes]]) -> Steps[Reply | Failed]:
        """Hold keys. Ends with what stops the transaction; empty if nothing does."""
        left = int(self._deadline - self._local.now)
        if left < 1:
            return ABORTED
        answers = yield [self._writes.put(k, HOLD, *args, ms=left) for k, args in commands.items()]
        stop: Reply | Failed = ()
        for key, answer in zip(commands, answers, strict=True):
            reply = reply_of(answer)
            if isinstance(reply, tuple):
                self._held[key], self._told[key] = None, reply
                self._versions[key] = answer.time if type(answer) is Written else 0
                continue
            if isinstance(reply, Failed) and reply.maybe_applied:
                self._held[key], reply = None, replace(ABORTED, message=reply.message)
            stop = reply if stop == () else stop
        return stop

    def _commit(self, replies: Reply, commands: list[bytes]) -> Steps[Reply | Failed]:
        if self._local.now >= self._deadline:
            return ABORTED
        record = replace(self._writes.intent, others=tuple(self._others))
        commit = self._writes.put(self._first, COMMIT)
        (answer,) = yield [replace(commit, args=(_pack(record), *commands))]
        reply = reply_of(answer)
        if isinstance(reply, Failed) and reply.maybe_applied:
            found = yield from self._writes.ask_first()
            if found == DONE:
                return replace(ABORTED, message=reply.message)
            if not isinstance(found, tuple):
                self._committed = None  # without an intent it was aborted, or finished by others
                return reply
        elif reply != DONE:
            return reply if isinstance(reply, Failed | Problem) else ABORTED
        self._committed = True
        return replies

    def end(self) -> Steps[None]:
        """Steps 4 and 5, or the dropping of all intents."""
        if self._committed:
            yield from self._writes.release(self._others)
        elif self._committed is not None:
            yield from self._writes.drop(self._held)


class Finish(NamedTuple):
    """What `lock` does with its outcome."""

    answer: Callable[[Reply | Failed], None]
    """Tells the client, before the keys are released."""
    finishing: set[int]
    """Has the id of an attempt while its keys are released."""


def lock(
    local: Local,
    rids: Asker,
    ask: Transact,
    deadline: Millis,
    finish: Finish,
    evaluate: Evaluate | None = None,
) -> Steps[None]:
    """Carry out a transaction by locks. One that others abort begins again, with its old age."""
    keys = ask.keys
    wait = int(config.INTENT_WAIT_MS + config.INTENT_WAIT_MS_PER_KEY * len(keys))
    intent = Intent(0, local.cluster_wall << 16 | local.rng.getrandbits(16), min(keys), wait)
    left = 1 if ask.pipelined else config.TRANSACTION_TRIES
    while True:
        intent = replace(intent, id=local.rng.getrandbits(63))
        attempt = Attempt(local, IntentWrites(local, rids, intent), ask, deadline)
        result = yield from attempt.run(evaluate)
        outcome = "committed" if isinstance(result, tuple) else "aborted"
        local.counters["transactions_" + outcome] += 1
        left -= result is not EXPIRING  # that passes as soon as the slowest clock has caught up
        passing = isinstance(result, Failed) and result.error == Error.OVERLOADED
        again = passing and left > 0 and local.now < deadline
        if not again:
            finish.answer(result)
        finish.finishing.add(intent.id)
        yield from attempt.end()
        finish.finishing.discard(intent.id)
        if not again:
            return
        if attempt.undeclared:
            ask = replace(ask, steps=(), gets=[*ask.keys, *attempt.undeclared])
            intent = replace(intent, first=ask.key)
