"""Plans: what a batch would answer and write, if its keys hold what it was evaluated on.

Promises: a plan names every content that it rests on. Never: takes a lock, or decides that a plan
counts (`commit.py`).
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence, Set
from typing import final

from msgspec import Struct

from kvnode import config
from kvnode.core.functions import GONE, Content
from kvnode.core.functions.content import Changes, Problem, refused_read
from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.core.functions.replies import over_budget
from kvnode.core.functions.stored import content_of, newest_of
from kvnode.core.state.demand import room_per_key
from kvnode.core.state.local import Local
from kvnode.core.state.memory import OUT_OF_MEMORY
from kvnode.core.tasks.scheduler import Coroutine, Tasks
from kvnode.core.transactions.copies import STALE_HEAD, UNWRITTEN
from kvnode.core.transactions.evaluator import Batch, Evaluator, MoreKeys, failure_of, refusal_of
from kvnode.core.transactions.locking import EXPIRING
from kvnode.core.transactions.moment import moment_of
from kvnode.core.transactions.pending import Pending
from kvnode.core.transactions.sizes import values_problem
from kvnode.protocol import causes
from kvnode.protocol.messages import Failed, Get, Got
from kvnode.protocol.redis.kinds import HEAD_KINDS, PAGE
from kvnode.protocol.redis.pages import digest_of_page
from kvnode.protocol.transactions import SCRIPT, transaction_problem
from kvnode.protocol.types import DEFAULT, EVENTUAL, STRONG, Millis, Time, WallMillis, decode_record


@final
class BatchPlan(Struct, frozen=True, gc=False):
    """The result of one evaluation."""

    reads: Changes
    wall: WallMillis = 0
    replies: tuple[bytes, ...] = ()
    """Packed, one for each transaction. None at all if the guesses contradict each other: then the keys
    have to be read first."""
    changes: Changes = {}
    after: Time = 0
    """The writes must be dated later than this (`scriptclock.py`)."""

    def holds_with(self, found: Mapping[bytes, Content], *, versions: bool = True) -> bool:
        """Whether it stays the same if some of its keys turn out to have these contents.

        versions: whether a value has to have the version that was guessed.
        """
        tombstones = []
        for key, guess in self.reads.items():
            content = found.get(key, guess)
            if content == guess:
                continue
            if not (versions or self.after) and content._replace(cas=guess.cas) == guess:
                continue
            if content.value is not None or guess.value is not None:
                return False
            if self.after and content.cas > guess.cas:
                return False
            tombstones.append(content)
        return not tombstones or moment_of(tombstones, self.wall) == self.wall


class Planner:
    """Evaluates one batch, as often as it takes."""

    failed_keys: Set[bytes] = frozenset()
    leaves_unread = False
    """Whether the Prepare of a commit will read the keys of other nodes, so that they need no fetch."""

    def __init__(
        self, local: Local, tasks: Tasks, evaluator: Evaluator, members: list[Pending]
    ) -> None:
        self._local = local
        self._tasks = tasks
        self._evaluator = evaluator
        self._members = members
        first = members[0]
        self.batch = Batch([], first.has_scripts, True)
        if not (
            first.must_lock and first.client == local.me
        ):  # else it is part of an admitted request
            self.batch.holder = first
        keys = first.keys if first.only_own_keys else first.request.keys
        if len(members) > 1:
            keys = list({key: None for each in members for key in each.request.keys})
        self.overwritten: Changes = {}
        """The keys whose old values do not matter, as if they had none."""
        if len(keys) > 1 and not self.batch.has_scripts:
            self.overwritten = _overwritten(members, local.settings.max_pair_bytes)
            keys = [key for key in keys if key not in self.overwritten]
        self.keys = keys
        """All others that any evaluation has used."""
        self._always_read = keys if len(keys) == 1 else first.request.watched
        self._fetched: Changes = {}
        self.evaluating_since: Millis = 0
        """0 while it waits for no evaluation."""
        self.computed_ms: Millis = 0

    def plan(
        self, known: Mapping[bytes, Content], timeout: Millis, *, locked: bool = False
    ) -> Coroutine[BatchPlan | Failed]:
        """Evaluate on these contents, and on guesses for the other keys.

        locked: whether the batch holds them. Then it reads no other key, which could end in a deadlock.
        """
        local, batch = self._local, self.batch
        batch.requests = requests = []
        for each in self._members:
            requests.append((each.client or each.origin or local.me, each.request))
        batch.discarded_runs = batch.input_bytes = 0
        if locked:
            self._keep_pages(known.values())
        reads: Changes = {}
        wanted: Sequence[bytes] = self.keys
        wall: WallMillis | None = None
        while True:
            unknown = self._guess(wanted, known, reads)
            if unknown is None:
                return OUT_OF_MEMORY
            if self._members[0].shares_commit and has_head(reads):  # its work may take long
                return BatchPlan(reads)
            if (
                unknown
                and not locked
                and (stop := (yield from self._learn(unknown, reads, timeout)))
            ):
                return stop
            certain = locked and reads.keys() <= known.keys()
            wall = moment_of(reads.values(), wall or local.cluster_wall)
            if wall is None:
                return EXPIRING if certain else BatchPlan(reads)
            contents = reads | self.overwritten if self.overwritten else reads
            self.evaluating_since = local.now
            began = local.running_ms
            batch.unused_keys = ()
            evaluated = yield from self._evaluator.evaluate(batch, contents, wall)
            self.evaluating_since = 0
            written = len(evaluated[1]) if type(evaluated) is tuple else 0
            if len(reads) + written + batch.pages_read > config.LARGE_PLAN_KEYS:
                yield self._tasks.sleep(0)
            self.computed_ms += local.running_ms - began
            if type(evaluated) is tuple and written <= 1 and not batch.unused_keys:
                replies, changes, after = evaluated
                return BatchPlan(reads, wall, replies, changes, after)
            if evaluated is STALE_HEAD:
                if not certain:
                    return BatchPlan(reads)
                # If this is committed, the head was locked all the time, and so the page is lost.
                evaluated = refusal_of(batch, DAMAGED)
            elif type(evaluated) is MoreKeys:
                wanted = evaluated.keys
                keys = [*self.keys, *wanted]
                problem = _too_many(keys) or values_problem(local, self._members[0].request, keys)
                if problem is None:
                    self.keys = keys
                    continue
                evaluated = refusal_of(batch, problem)
            elif (
                written > 1
                and type(evaluated) is tuple
                and (problem := _too_many(list(reads | evaluated[1])))
            ):
                evaluated = self._evaluator.refuse_after_all(batch, problem)
            assert not isinstance(evaluated, MoreKeys)
            if batch.unused_keys:
                self._leave_out_unused(reads, known if locked else ())
            return BatchPlan(reads, wall, *evaluated) if isinstance(evaluated, tuple) else evaluated

    def _learn(
        self, unknown: list[bytes], reads: Changes, timeout: Millis
    ) -> Coroutine[BatchPlan | Failed | None]:
        """Fetch the keys of other nodes. Ends with None if the batch can be evaluated now."""
        if self.leaves_unread and not has_head(reads):
            return BatchPlan(reads)
        return (yield from self._fetch(unknown, reads, timeout))

    def _leave_out_unused(self, reads: Changes, held: Container[bytes]) -> None:
        """Scripts of queues declare many more keys than a call uses. Nothing rests on those."""
        for key in self.batch.unused_keys:
            if key not in self._always_read and key not in held:
                del reads[key]

    @property
    def sees_versions(self) -> bool:
        """Whether a command of the batch may look at the version of a value."""
        functions = {step.function for each in self._members for step in each.request.steps}
        return not functions - {SCRIPT} <= self._local.functions.on_content

    def _guess(
        self, keys: Iterable[bytes], known: Mapping[bytes, Content], reads: Changes
    ) -> list[bytes] | None:
        """Add a content for each key to `reads`. Returns those of which this node knows nothing; None if
        there is no memory for the values.
        """
        unknown, batch, small = [], self.batch, self._local.memory.small
        for key in keys:
            content = known.get(key) or self._evaluator.copies.guess(key) or self._fetched.get(key)
            reads[key] = content or GONE
            if content is None:
                unknown.append(key)
            elif content.value:
                batch.input_bytes += len(content.value)
                if batch.input_bytes > small and not self._evaluator.reserve(
                    batch, batch.input_bytes
                ):
                    batch.wanted_bytes = batch.input_bytes * len(self.keys) // len(reads)
                    return None
        return unknown

    def _fetch(
        self, keys: list[bytes], reads: Changes, timeout: Millis
    ) -> Coroutine[Failed | None]:
        """Read keys of other nodes. Large values come only after the batch has memory for them."""
        batch = self.batch
        room = room_per_key(self._local, batch.holder, len(self.keys))
        sizes: dict[bytes, int] = {}
        failure = yield from self._fetch_within(keys, reads, timeout, room, sizes)
        if failure or not sizes:
            return failure
        size = batch.input_bytes + sum(sizes.values())
        first = self._members[0].request
        if first.grouped and size > config.GROUP_BYTES_MAX:
            return failure_of(over_budget(config.GROUP_BYTES_MAX))
        if not self._evaluator.reserve(batch, min(size, first.bytes_max(self._local.settings))):
            return OUT_OF_MEMORY
        return (yield from self._fetch_within(list(sizes), reads, timeout, 0, {}))

    def _fetch_within(
        self, keys: list[bytes], reads: Changes, timeout: Millis, room: int, sizes: dict[bytes, int]
    ) -> Coroutine[Failed | None]:
        """Read the values of at most `room` bytes, and add the others to `sizes`. A key that was not asked
        for any more is taken to be like the last of those.
        """
        rids, ms = self._tasks.rids, max(1, int(timeout))
        copies, alone = self._evaluator.copies, len(self.keys) == 1
        # The read of a single key may validate it. Several are validated later, so one copy will do.
        # But no key should be locked for one that lacks a majority.
        strong = alone or any(map(self._local.peers.lags, self._local.routes.members))
        r, mode = (DEFAULT, STRONG) if strong else (1, EVENTUAL)
        gets = [Get(rids.next(), key, r, mode, ms, follow=strong, room=room) for key in keys]
        failure = None
        for key, answer in zip(keys, (yield gets), strict=True):
            if isinstance(answer, Got) and alone:
                reads[key] = self._fetched[key] = content_in_record(answer.record)
            elif isinstance(answer, Got):
                version = newest_of(decode_record(answer.record)) if answer.record else UNWRITTEN
                reads[key] = self._fetched[key] = copies.guess(key, version) or GONE
                copies.remote.note({key: reads[key]})
            elif answer.cause == causes.NEEDS_ROOM:
                sizes[key] = answer.size
            else:
                self.failed_keys |= {key}
                failure = Failed.of(answer.failure)
            self.batch.input_bytes += len(reads[key].value or b"")
        return failure

    def was_fetched(self, key: bytes, content: Content) -> bool:
        """Whether a strong read for this batch has found this content."""
        return len(self.keys) == 1 and self._fetched.get(key) is content

    def forget_guesses(self) -> None:
        """What was read of other nodes' keys is out of date."""
        self._fetched.clear()
        self._evaluator.copies.remote.forget(self.keys)

    def _keep_pages(self, contents: Iterable[Content]) -> None:
        """Pages that the batch has locked cannot be fetched, but their holds have read them."""
        for content in contents:
            if content.kind == PAGE and content.value:
                self.batch.pages[digest_of_page(content.value)] = content.value


def has_head(contents: Mapping[bytes, Content]) -> bool:
    """Whether any of these is a large collection."""
    return any(content.kind in HEAD_KINDS for content in contents.values())


def _too_many(keys: list[bytes]) -> Problem | None:
    problem = transaction_problem(keys, 0)
    return refused_read(problem) if problem else None


def content_in_record(record: bytes) -> Content:
    """What a read has found."""
    return content_of(newest_of(decode_record(record))) if record else GONE


def _overwritten(members: list[Pending], limit: int) -> Changes:
    """The keys that get nothing but a plain SET. One beyond the limit may depend on the old size."""
    written, read = [], set[bytes]()
    for each in members:
        read.update(each.request.watched)
        for step in each.request.steps:
            plain = step.function == b"SET" and len(step.args) == 1
            if plain and len(step.key) + len(step.args[0]) <= limit:
                written.append(step.key)
            else:
                read.update((step.key, *step.more))
    return {key: GONE for key in written if key not in read}
