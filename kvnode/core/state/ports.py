"""Ports: what one mechanism needs of another, without knowing which it is.

Promises: types. Never: behaviour.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from typing import Protocol, TypeAlias

from msgspec import Struct

from kvnode.core.values.versions import Held
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Change, Get, Put
from kvnode.protocol.notifications import Publication
from kvnode.protocol.ring import Member, Partition, Ring
from kvnode.protocol.topology import AskFile, Purpose, SpanFile
from kvnode.protocol.types import Address, Millis, NodeId

Redirect: TypeAlias = Callable[[Address, Get | Put, Millis], None]
"""Begins a client's request anew in the other mode, with its deadline (`core/keyspace.py`)."""


class Publishes(Protocol):
    """What transactions need of the publisher."""

    staged: dict[Hashable, Sequence[Publication]]
    """Transaction under way -> the messages that it publishes if it commits."""

    def refusal(self) -> Failure | None:
        """Why no message may be staged now; None if one may."""
        ...

    def receivers(self, message: Publication) -> int:
        """How many subscriptions a message would reach."""
        ...

    def settle(self, transaction: Hashable, *, committed: bool | None) -> None:
        """A transaction has ended. committed: None if nobody knows."""
        ...


class Reads(Protocol):
    """What a writer needs of a reader."""

    @property
    def full(self) -> bool:
        """Whether no more reads are taken on."""
        ...

    def read(
        self,
        client: Address,
        ask: Get | Put,
        peers: tuple[NodeId, ...],
        need: int,
        then: Put | None,
    ) -> None:
        """Read a key from `need` owners, then go on with the put."""
        ...

    def take_in(self, key: bytes, seen: Held) -> bool:
        """Merge what was read into what is held."""
        ...


class Keeper(Protocol):
    """What a writer needs of whoever keeps hints on this node."""

    def keep(self, owner: NodeId, key: bytes, held: Held) -> bool:
        """Keep a record for an owner. False when there is no room."""
        ...

    def record(self, key: bytes) -> Held | None:
        """What is kept of a key that this node does not own."""
        ...

    def forget_actor(self, key: bytes) -> None:
        """A version of this key was minted that no hint has yet."""
        ...

    def miss(self, partition: int, owner: NodeId) -> None:
        """An owner missed a write that nobody keeps for it."""
        ...


class Chooser(Protocol):
    """Where rings are chosen."""

    @property
    def busy(self) -> bool:
        """Whether one is being decided by way of this node."""
        ...

    def propose(
        self, ring: Ring, timeout_ms: Millis, then: Callable[[Failure | None], None]
    ) -> None:
        """Have this ring chosen; `then` is told why it was not, or None and nothing."""
        ...


class StagedSet(Protocol):
    """What is staged."""

    def changes(self) -> tuple[Change, ...]:
        """Those that still mean something."""
        ...

    def regroups(self) -> bool:
        """Whether a regrouping is staged."""
        ...

    def keeps_groups(self) -> bool | None:
        """Whether the placement `groups` is to begin or to end. None if neither is staged."""
        ...

    def stage_regroup(self, *, keep: bool | None) -> None:
        """Stage a regrouping, as `StageRegroup` describes it."""
        ...

    def stage(self, change: Change) -> None:
        """One more."""
        ...

    def clear(self) -> None:
        """None any more."""
        ...


class Newcomers(Protocol):
    """Who stands outside."""

    def named(self, node: str) -> Member | None:
        """One of them, as it would be a member."""
        ...

    def problem_with(self, member: Member) -> Failure | None:
        """Why it cannot be let in."""
        ...

    def lag_of(self, member: Member) -> Failure | None:
        """Why it must wait a moment."""
        ...


NO_ANSWER = "it does not answer"


class Fetch(Struct, kw_only=True, eq=False):
    """The copy of one partition from one source, by row files."""

    partition: Partition
    source: NodeId
    purpose: Purpose
    cursor: tuple[int, bytes]
    """A leaf, and the last key in it: all up to there is durable here."""
    admit: Callable[[AskFile, SpanFile], str]
    """Sees each file before it is stored. Returns why it may not be; empty if it may."""
    stored: Callable[[AskFile, SpanFile], None]
    """Told of each file that the cursor has passed."""
    active: bool = False
    done: bool = False
    problem: str = ""
    """Why it has stopped early: `NO_ANSWER`, or a refusal."""
    ended: Millis = 0.0


class Fetcher(Protocol):
    """Whoever carries out fetches."""

    @property
    def throttled(self) -> bool:
        """Whether the operator's limit holds files back."""
        ...

    def start(self, fetch: Fetch) -> None:
        """Go on with a fetch at its cursor."""
        ...

    def cancel(self, fetch: Fetch) -> None:
        """Ask and store no more."""
        ...

    def fetching(self, partition: int) -> bool:
        """Whether rows of this partition may still arrive, also of a cancelled fetch."""
        ...


ListOutcome = list[bytes] | dict[bytes, bytes]
"""The end of a batched read of a list: the records that its keys held at one moment; or, if it could not
show that, the records of those keys on which the owners have agreed, each at a moment of its own."""
