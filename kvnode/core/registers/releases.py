"""The end of a commit by a record: its other keys are released, and then its record is removed.

Promises: a record is removed, or may be replaced, only after a majority of each other key has released
durably. Never: is needed for that to happen. If it gives up, or the node dies, the transaction is settled.

    state       the first key is reserved for     it ends when
    open        this record                       all keys have their majority ─► removed
                                                  one cannot get it, or the time is over ─► settled by rounds
    taken       the node's next commit            that replaces it; otherwise ─► settled by rounds

See docs/internals/record-commit.md, rules 6 and 7.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from msgspec import Struct

from kvnode import config
from kvnode.core.registers.majorities import CommitStep, Majorities, Owners
from kvnode.core.registers.proposer import Proposer
from kvnode.core.registers.waiting import Settle
from kvnode.core.state.local import Local
from kvnode.core.state.routes import Routes
from kvnode.core.tasks.scheduler import Coroutine, Future
from kvnode.core.values.witnesses import RELEASED, with_bits
from kvnode.protocol.consensus import AdvanceRegisters, ReleaseRegisters, SyncReleases
from kvnode.protocol.types import Ballot, Intent, Millis, NodeId


class OwnRecord(Struct, eq=False, kw_only=True):
    """A commit record of this node whose transaction is answered."""

    intent: Intent
    ballot: Ballot
    """That of the release."""
    routes: Routes
    deadline: Millis
    """After this no owner takes a step."""
    gives_up_at: Millis
    release: CommitStep
    is_hurried: bool = False
    ended: Future | None = None
    """Set if a commit waits for the first key."""


class Releases:
    """The open records of one node."""

    def __init__(
        self, local: Local, proposer: Proposer, majorities: Majorities, settle: Settle
    ) -> None:
        self._local = local
        self._proposer = proposer
        self._majorities = majorities
        self._settle = settle
        self.open: dict[bytes, OwnRecord] = {}
        """By first key, the oldest first. Invariant: each of these keys is reserved."""
        self.busy_until: Millis = 0
        """Until then another commit is likely, whose messages can take a release along."""

    def begin(
        self,
        intent: Intent,
        others: Mapping[Owners, list[bytes]],
        deadline: Millis,
        *,
        in_series: bool,
    ) -> None:
        """Release the other keys of a transaction whose record is chosen. Its first key stays reserved."""
        local, first = self._local, intent.first
        assert intent.staged is not None
        step = self._majorities.begin(others, partial(self._close, first))
        record = self.open[first] = OwnRecord(
            intent=intent,
            ballot=with_bits(intent.staged, RELEASED),
            routes=local.routes,
            deadline=deadline,
            gives_up_at=local.now + config.STAGING_SILENT_MS,
            release=step,
        )
        self._proposer.reserved[first] = _nobody
        for owner, head in self._majorities.heads(step, deadline).items():
            self._send(owner, ReleaseRegisters(*head, record.ballot), later=in_series)
        if not in_series:
            self.hurry(record)
        self.busy_until = local.now + config.TICK_MS

    def _send(self, owner: NodeId, request: AdvanceRegisters, *, later: bool) -> None:
        """This node takes the step at once, so that its next request finds it taken."""
        local = self._local
        if owner == local.me:
            self._proposer.acceptor.on_advance(owner, request)
        elif later:
            local.outbox.send_with_next(owner, request)
        else:
            local.outbox.send(owner, request)

    def hurry(self, record: OwnRecord) -> None:
        """Have the owners sync their releases now, because something waits for the first key."""
        if not record.is_hurried:
            record.is_hurried = True
            for owner in sorted(record.release.waiting):
                self._local.outbox.send(owner, SyncReleases())

    def on_write_waits(self, key: bytes) -> None:
        """A write of this node has found a key reserved."""
        if key in self.open:
            self.hurry(self.open[key])

    def await_removal(self, keys: Iterable[bytes]) -> Coroutine[None]:
        """Wait until these keys are no longer reserved for a record, and their writes have been woken."""
        records = [self.open[key] for key in keys if key in self.open]
        for record in records:
            record.ended = record.ended or Future()
            self.hurry(record)
        for record in records:
            assert record.ended is not None
            yield record.ended

    def take(self, first: bytes, on_end: Callable[[], None]) -> OwnRecord:
        """Hand a record over to the next commit of its key, whose Prepare will outbid the removal."""
        record = self.open.pop(first)
        record.release.on_end = on_end
        return record

    def end(self, record: OwnRecord, *, is_gone: bool) -> None:
        """Stop counting. A record that may still be there is settled by ordinary rounds."""
        self._majorities.end(record.release)
        if not is_gone:
            self._local.counters["records_settled"] += 1
            self._local.outbox.soon(self._settle_by_rounds, record.intent)
        if record.ended is not None:
            self._local.outbox.soon(record.ended.resolve, None)

    def _settle_by_rounds(self, intent: Intent) -> None:
        self._settle(intent.first, intent, False)

    def _close(self, first: bytes) -> None:
        local, record = self._local, self.open.pop(first)
        is_removed = record.release.has_majorities and local.routes is record.routes
        if is_removed:
            owners = local.routes.owners[local.routes.partition(first)]
            removal = self._majorities.begin({owners: [first]}, _nobody)
            self._majorities.end(removal)  # it is not answered
            for owner, head in self._majorities.heads(removal, record.deadline).items():
                request = AdvanceRegisters(*head, record.ballot)
                self._send(owner, request, later=local.now < self.busy_until)
        self.end(record, is_gone=is_removed)
        del self._proposer.reserved[first]
        self._proposer.wake(first)

    def on_tick(self, now: Millis) -> None:
        """Give up the releases that are not acknowledged in time."""
        while self.open and (oldest := next(iter(self.open.values()))).gives_up_at <= now:
            self._close(oldest.intent.first)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self.open.keys() <= self._proposer.reserved.keys(), "a write may outbid a removal"


def _nobody(*_: object) -> None:
    """Nobody need be told."""
