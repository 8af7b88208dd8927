"""What the connections of all front doors have in common, as the shell sees it.

Promises: whoever moves the bytes needs to know no protocol. Never: blocks or waits.

    bytes ──► receive ──┐                    ┌──► questions for the node
                        ├──► state ──► take ─┤
    answers ─► answer ──┘                    └──► output for the client
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, NamedTuple, Protocol

from msgspec import Struct

from kvnode import config
from kvnode.auth.guard import Login
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.registry import Functions
from kvnode.core.metering.counts import ClientUsage, CommandCounts, PortCounts
from kvnode.fronts.common.asking import Known, Question, Run, Together
from kvnode.fronts.common.barrier import Barrier, unread_keys
from kvnode.fronts.common.pipeline import Packer, Pipeline
from kvnode.protocol import causes
from kvnode.protocol.notifications import Push, Topic

TOO_LONG = Problem(
    "ERR the pipeline is too long, and this was not carried out: unread replies and waiting commands "
    f"may have {config.PIPELINE_BYTES_MAX >> 20} MB on a node. Send fewer commands before you read"
)
NO_MEMORY_NOW = Problem(
    f"TRYAGAIN {causes.NO_MEMORY()}", aborts=True, unread=True, cause=str(causes.NO_MEMORY)
)
ABANDONED = Problem(
    "ERR not carried out, because the command had to wait and its client closed the connection"
)


class Due(Struct, frozen=True, gc=False):
    """What a connection wants done now."""

    questions: list[tuple[int, Question]]
    """To be answered under their numbers, in any order."""
    output: bytes
    closes: bool
    """Whether the connection is to be closed once the output has left."""


class Listener(Struct):
    """The state of a connection that has subscribed, or has sent a blocking command."""

    output: bytearray = bytearray()
    """Messages that leave before the next replies."""
    blocked: bool = False
    """Whether a blocking command has found nothing so far, and no pop of it is under way."""
    ended: bool = False
    """Whether the client has closed its side."""
    missed: bool = False
    """Whether it may have missed a message."""

    @property
    def abandoned(self) -> bool:
        """Whether the connection is to be closed without further replies."""
        return self.missed or (self.blocked and self.ended)


class Connection(ABC):
    """One client of a front door."""

    # CPython reads the attributes of an instance quickly only while it has fewer than 30 in its dict.
    __slots__ = (
        "__dict__",
        "__weakref__",
        "_pipeline",
        "buffered",
        "command",
        "counts",
        "hung_up",
        "listener",
        "lone",
        "port",
        "refused",
        "usage",
    )

    functions: ClassVar[Functions] = Functions()
    """Those that its commands may name."""
    lookups: ClassVar[frozenset[bytes]] = frozenset()
    """Those that count as a hit or a miss."""
    error_marks: ClassVar[frozenset[int]] = frozenset()
    """The bytes with which an error reply may begin."""

    def __init__(self, number: int) -> None:
        self.number = number
        """Which connection of the node this is."""
        self.port = PortCounts()
        self.usage = ClientUsage()
        self.counts: CommandCounts = self.usage.commands
        """Received commands by name, until they are collected."""
        self.command = ""
        """The name of the last command that it has sent."""
        self.name = b""
        """What the client calls itself, if its protocol lets it."""
        self.db = 0
        """The database of its keys."""
        self.library: dict[bytes, bytes] = {}
        """What CLIENT SETINFO told: `lib-name` and `lib-ver`."""
        self._pipeline = Pipeline(self.functions, self.error_marks)
        self._closing = False
        """Whether nothing more is read, and the end comes when all is answered."""
        self.lone: tuple[Run | Together | list[bytes], Packer] | None = None
        """The only command of an idle connection, or the keys of its GETs. It has no place in the pipeline,
        so nothing more may be received until it is answered or `enqueue` is called."""
        self.deferred = 0
        """Commands that are parsed, and wait outside the pipeline."""
        self.refused = False
        """Whether its pipeline was too long. No further command is carried out then."""
        self.refusals = 0
        """Commands that have come since, and have not been told so yet."""
        self.listener: Listener | None = None
        self.hung_up = False
        """Whether the client has closed its side, or the node stops. No blocking pop begins then."""
        self.buffered = False
        """Whether bytes may wait before `receive`. Whoever has them calls `lift_barrier`."""

    @property
    def full(self) -> bool:
        """Whether the client has sent so much that nothing more should be read from it now."""
        return len(self._pipeline.entries) + self.deferred >= config.UNANSWERED_MAX

    @property
    def queued(self) -> int:
        """How many commands its open transaction has; -1 without one."""
        return -1

    @property
    def idle(self) -> bool:
        """Whether none of its commands is under way, or waits."""
        return not (self._pipeline.entries or self.lone)

    @property
    def around_blocking(self) -> tuple[int, int] | tuple[None, None]:
        """How many commands stand before its first blocking one, and behind it; None without one."""
        entries = self._pipeline.entries
        if self.listener is not None:
            for place, entry in enumerate(entries):
                if entry.blocks:
                    return place, len(entries) - place - 1 + self.deferred
        return None, None

    @property
    def sole_command(self) -> str:
        """The name of the command under way; empty if there are several."""
        return "" if len(self._pipeline.entries) + self.deferred > 1 else self.command

    @property
    @abstractmethod
    def unfinished_bytes(self) -> int:
        """The size of the command that is half received, and of the open transaction."""

    @abstractmethod
    def discard_unfinished(self) -> None:
        """Free those bytes, and refuse what they belong to."""

    def count_error(self, reply: bytes) -> None:  # noqa: B027 -- not needed without `error_marks`
        """Count a packed reply that begins with one of `error_marks`, if it is an error."""

    @abstractmethod
    def receive(self, data: bytes) -> None:
        """Bytes from the client."""

    def receive_alone(self, data: bytes) -> None:
        """The same, but a single command on one key may become `lone`."""
        self.receive(data)

    def enqueue(self) -> None:
        """Let the lone command go the way of all others; GETs in smaller groups."""
        assert self.lone is not None
        (request, packer), self.lone = self.lone, None
        if not isinstance(request, list):
            return self._pipeline.add(request, packer)
        for key in request:
            self._pipeline.add(Run(key, b"GET"), packer)
            self._pipeline.entries[-1].group_max = len(request) // 4
        return None

    def refuse_lone(self, problem: Problem) -> bool:
        """If this error of the lone command raises a barrier, hand it to the pipeline, and return True."""
        assert self.lone is not None
        request, packer = self.lone
        keys = [] if isinstance(request, list) else unread_keys(request, problem)
        if keys:
            self.lone = None
            self._pipeline.add(Known(problem), packer)
            self._pipeline.bar(keys)
        return bool(keys)

    @property
    def barrier(self) -> Barrier | None:
        """What the commands that are received now may not write."""
        return self._pipeline.barrier

    def lift_barrier(self) -> None:
        """All has been received that the client sent without knowing of a refused read."""
        if not self.deferred:
            self._pipeline.barrier = None

    def end(self) -> None:
        """The client sends no more. What it has sent is still carried out and answered."""
        self._closing = True
        self.hang_up()

    def hang_up(self) -> None:
        """The client has closed its side, perhaps behind bytes that are still to be received."""
        self.hung_up = True
        if self.listener is not None:
            self.listener.ended = True

    def take_last(self) -> Due:
        """Like `take`, but the commands that have not begun are dropped."""
        self.refusals = 0
        due = self.take(paused=True)
        self._pipeline.drop_waiting()
        return Due(due.questions, due.output, due.closes or self.idle)

    @property
    def subscribed(self) -> tuple[int, int, int]:
        """How many channels, patterns and shard channels it has."""
        return 0, 0, 0

    @property
    def topics(self) -> Iterable[Topic]:
        """Those subscriptions."""
        return ()

    def push(self, push: Push) -> None:  # noqa: B027 -- most protocols have no subscriptions
        """A message for one of its subscriptions."""

    def release(self) -> None:  # noqa: B027 -- most connections share nothing
        """The connection is closed: give back what it shares with others, and break its reference
        cycles. A node rarely looks for cycles among old objects.
        """

    def refuse(self) -> None:
        """Carry out what has been received, and refuse all that follows."""
        self.refused = True

    @abstractmethod
    def _refusal_text(self) -> bytes:
        """`TOO_LONG` in this protocol."""

    def answer(self, number: int, reply: Reply) -> None:
        """The node's answer to a question."""
        self._pipeline.answer(number, reply)

    def take(self, *, paused: bool = False) -> Due:
        """What is to be done now. To be called after `receive` and `answer`. `paused`: the client has
        so much to read that no further command begins.
        """
        pipeline, entries = self._pipeline, self._pipeline.entries
        questions = pipeline.questions(paused=paused) if entries else []
        output = pipeline.output() if entries and entries[0].shown is not None else b""
        if not self.buffered:
            self.lift_barrier()
        while pipeline.marked:
            self.count_error(pipeline.marked.pop())
        if self.refusals and not (entries or paused):
            count = min(self.refusals, config.UNANSWERED_MAX)
            self.refusals -= count
            self.usage.errors["pipeline_too_long"] += count
            output += self._refusal_text() * count
        if (listener := self.listener) is not None:
            pushed, listener.output = bytes(listener.output), bytearray()
            if listener.abandoned:
                self._closing = True
                return Due([], pushed if listener.missed else pushed + output, True)
            output = pushed + output
        return Due(questions, output, self._closing and not (entries or self.refusals or self.lone))


class Guarded(Connection):
    """A connection that needs an identity."""

    login: Login


class Visitor(NamedTuple):
    """One connection, as CLIENT LIST shows it."""

    connection: Connection
    address: str
    own_address: str
    descriptor: int
    age_ms: int
    idle_ms: int
    unsent_bytes: int

    @property
    def number(self) -> int:
        """Its id."""
        return self.connection.number


class Guests(Protocol):
    """All connections of a node."""

    @property
    def visitors(self) -> Sequence[Visitor]:
        """Who is connected."""

    @property
    def totals(self) -> Mapping[str, int]:
        """What Redis clients have done since the boot, by the names of INFO."""

    @property
    def commands(self) -> PortCounts:
        """Their commands since the boot."""

    def dismiss(self, number: int) -> None:
        """End a connection. The commands that have begun are answered, and no other begins."""
