"""A commit in one round as the commit queue sees it, and how one is settled that did not finish.

Promises: only the first key decides, and its intent goes last. Never: needs the coordinator, or a clock, to
settle. See docs/internals/one-round-commit.md.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, Protocol

from kvnode.core.functions import Content
from kvnode.core.tasks.scheduler import Coroutine, Steps
from kvnode.core.transactions.locking import IntentWrites, Wanted, reply_of
from kvnode.protocol import causes
from kvnode.protocol.messages import Failed
from kvnode.protocol.transactions import (
    ABORT,
    DECIDE,
    FORGOTTEN,
    IS_ABORTED,
    IS_COMMITTED,
    RELEASE,
    RESOLVE,
    WAS_COMMITTED,
)
from kvnode.protocol.types import Ballot, Intent, Millis, Time


class Stages(Protocol):
    """One attempt (`registers/staging.py`, `registers/recorded.py`)."""

    ballot: Ballot
    reads_owners: bool
    """Whether `read` asks the owners. Otherwise it returns this node's copies."""
    is_aborted: bool
    """After a failed commit: whether it is known that the transaction can never take effect."""

    def read(
        self, wanted: Wanted, rank: Time, after: Time, room: int
    ) -> Coroutine[Mapping[bytes, Content] | None]:
        """The contents to build on; None if the keys need locks. No reply may rest on them alone."""

    def commit(self, wanted: Wanted, intent: Intent, deadline: Millis) -> Coroutine[bool]:
        """Write over them. After False the transaction has to be settled."""

    def end(self) -> None:
        """Let this node's other writes of the keys go on."""


class Stager(Protocol):
    """The commits without locks of one node."""

    def takes(self, keys: Collection[bytes]) -> bool:
        """Whether an attempt on these keys would ask their owners."""

    def begin(self, keys: Collection[bytes]) -> Coroutine[Stages]:
        """An attempt for a batch that expects to use these keys."""


class Decision(NamedTuple):
    """What the first key of a staged transaction says."""

    state: int
    others: Sequence[bytes] = ()

    @property
    def ending(self) -> bytes:
        """The write that ends its intents."""
        return {IS_COMMITTED: RELEASE, IS_ABORTED: ABORT}.get(self.state, RESOLVE)

    @property
    def committed(self) -> bool | None:
        """None if nobody knows. Only its coordinator may ask: a later commit replaces the write id."""
        return None if self.state == FORGOTTEN else self.state in (IS_COMMITTED, WAS_COMMITTED)


def decide(writes: IntentWrites, ms: int = 0) -> Steps[Decision | Failed]:
    """Have a round on the first key commit or abort the transaction, if none has."""
    (answer,) = yield [writes.put(writes.intent.first, DECIDE, ms=ms)]
    match reply_of(answer):
        case Failed() as failure:
            return failure
        case (int(state), *others):
            return Decision(state, [key for key in others if isinstance(key, bytes)])
    return Failed.of(causes.NO_DECISION())
