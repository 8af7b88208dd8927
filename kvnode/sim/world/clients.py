"""Calls, and single messages to a chosen node: for operators, and for tests of one step of a protocol.

Promises: every operation ends. It is answered, or given up a moment after its deadline. An
operation that was given up stays unknown, whatever comes later. Never: retries, routes or merges:
workloads use the real client for that (`ground.NativeClients`).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from kvnode.protocol.authors import Name
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.context import decode_context, encode_context, join
from kvnode.protocol.messages import (
    ClientReply,
    ClientRequest,
    Committed,
    Condition,
    Done,
    Failed,
    Get,
    Got,
    Message,
    Planned,
    Put,
    Scan,
    Scanned,
    StagedNow,
    Written,
)
from kvnode.protocol.notifications import KeysChanged
from kvnode.protocol.redis.databases import context_key, stored_key
from kvnode.protocol.types import QUORUM, STRONG, Address, NodeId, Past, Record, decode_record
from kvnode.sim.judge.history import Dot, Fate, Op, dot_of
from kvnode.sim.judge.linear import ANY
from kvnode.sim.world.clock import Tenths, tenths
from kvnode.sim.world.network import Network
from kvnode.sim.world.timeline import Timeline, Trace

PATIENCE_MS = 200
"""How long after its deadline an operation is given up."""
Ask = Get | Put | Scan
Look = Callable[[bytes], tuple[tuple[Record, ...], tuple[Record, ...]]]
"""Tells what each owner of a key, and each node that keeps hints of it, durably holds now. Only a
fake world can know."""


class Context(NamedTuple):
    """What a client has seen of a key: the token that it was given, and the versions for which that
    stands.
    """

    token: bytes
    saw: frozenset[Dot]


@dataclass(slots=True, eq=False)
class Call:
    """One operation: under way, answered, or given up."""

    client: bytes
    node: NodeId
    ask: Ask
    invoked: Tenths
    saw: frozenset[Dot]
    replied: Tenths | None = None
    """When it was answered or given up."""
    result: ClientReply | None = None
    """The reply; None while the operation is under way, and if it was given up."""
    held_then: tuple[Record, ...] | None = None
    kept_then: tuple[Record, ...] = ()
    """What each owner durably held when the reply came, and what each other node kept for owners."""
    on_done: Callable[[Call], None] | None = None
    expects: bytes | None = ANY
    """In mode `strong`: the value that must be there for a put to be done."""

    @property
    def ended(self) -> Tenths:
        """When it was answered or given up; fails if it is under way."""
        assert self.replied is not None
        return self.replied

    def done(self) -> bool:
        """Whether it is over."""
        return self.replied is not None

    # ---- what came of it -------------------------------------------------------------------

    @property
    def written(self) -> Written:
        """The acknowledgement of a write; fails if there is none."""
        assert isinstance(self.result, Written), f"{self.ask} ended with {self.result}"
        return self.result

    @property
    def failed(self) -> Failed:
        """The refusal; fails if there is none."""
        assert isinstance(self.result, Failed), f"{self.ask} ended with {self.result}"
        return self.result

    @property
    def record(self) -> Record:
        """The record that a get was shown; fails if it was not answered."""
        assert isinstance(self.result, Got), f"{self.ask} ended with {self.result}"
        return decode_record(self.result.record) if self.result.record else ()

    @property
    def values(self) -> list[bytes]:
        """The live values that it was shown, sorted."""
        return sorted(version.value for version in self.record if version.value is not None)

    @property
    def context(self) -> Context:
        """A context for the next write of this key. It covers what this operation saw or wrote."""
        if isinstance(self.result, Written):
            told = self.result
            saw = frozenset({Dot(told.actor, told.time)})
            past: Past = told.past | {told.actor: told.time}
            if isinstance(self.ask, Put) and self.ask.author:
                past[self.ask.author] = self.ask.number
        else:
            saw = frozenset(map(dot_of, self.record))
            past = join(self.record)
        key = context_key(stored_key(self.ask.db, self.written_key))
        return Context(encode_context(key, past).encode(), saw)

    @property
    def written_key(self) -> bytes:
        """The key of a write or a get."""
        assert not isinstance(self.ask, Scan)
        return self.ask.key

    # ---- as history ------------------------------------------------------------------------

    def ops(self) -> list[Op]:
        """This call as operations for the checker of versions. Calls in mode `strong` have another
        checker, `judge/linear.py`.
        """
        if not isinstance(self.ask, Scan) and self.ask.mode == STRONG:
            return []
        match self.ask:
            case Put():
                return [self._write(self.ask)]
            case Get() if isinstance(self.result, Got):
                return [self._read(self.ask.key, self.record, quorum=self.ask.mode == QUORUM)]
            case Scan() if isinstance(self.result, Scanned):
                return [self._read(row.key, decode_record(row.record)) for row in self.result.rows]
        return []

    def _read(self, key: bytes, shown: Record, *, quorum: bool = False) -> Op:
        return Op(
            number=self.ask.rid,
            client=self.client.decode(),
            key=key,
            reads=True,
            quorum=quorum,
            invoked=self.invoked,
            ended=self.replied,
            outcome=Fate.OK,
            shown=shown,
            held_then=self.held_then,
            kept_then=self.kept_then,
        )

    def _write(self, ask: Put) -> Op:
        told = self.result
        outcome, ended, dot, past = Fate.UNKNOWN, None, None, None
        if isinstance(told, Written):
            outcome, ended = Fate.OK, self.replied
            if told.actor != ask.author:
                dot, past = Dot(told.actor, told.time), told.past
        elif isinstance(told, Failed) and not told.maybe_applied:
            outcome, ended = Fate.FAILED, self.replied
        contextual = bool(ask.context) and ask.condition != Condition.ABSENT
        return Op(
            number=ask.rid,
            client=self.client.decode(),
            key=ask.key,
            reads=False,
            value=ask.value,
            quorum=ask.mode == QUORUM,
            given=decode_context(ask.key, ask.context) if contextual else None,
            saw=self.saw,
            covers_nothing=not contextual and ask.siblings,
            plain=not (ask.context or ask.siblings or ask.condition),
            name=Name(ask.author, ask.number),
            invoked=self.invoked,
            ended=ended,
            outcome=outcome,
            dot=dot,
            past=past,
            acked=told.acked if isinstance(told, Written) else 0,
            held_then=self.held_then,
            kept_then=self.kept_then,
        )


class SimClients:
    """All clients of a world. Each has a connection of its own."""

    up = True
    boot = 0

    def __init__(self, timeline: Timeline, trace: Trace, network: Network, look: Look) -> None:
        self._timeline = timeline
        self._trace = trace
        self._network = network
        self._look = look
        self._decoder: Decoder[Message] = Decoder(Message)
        self._greeting = encode_greeting(
            Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="", boot=0)
        )
        self._attached: dict[bytes, None] = {}
        self._pending: dict[int, Call] = {}
        self._questions: dict[int, Callable[[Message], None]] = {}
        self._number = 0
        self.calls: list[Call] = []
        """All operations, in the order in which they began."""

    @property
    def waiting(self) -> int:
        """How many operations are under way."""
        return len(self._pending)

    def next_number(self) -> int:
        """A new request id."""
        self._number += 1
        return self._number

    def order(self, client: bytes, node: NodeId, ask: ClientRequest) -> None:
        """Send a request whose answer does not matter."""
        self._attach(client)
        self._network.send(client, node, encode_batches(self._greeting, [ask]), once=True)

    def question(
        self, client: bytes, node: NodeId, ask: ClientRequest, then: Callable[[Message], None]
    ) -> None:
        """Send a request. `then` is called with the answer, if one comes."""
        self._questions[ask.rid] = then
        self.order(client, node, ask)

    def _attach(self, client: bytes) -> None:
        if client not in self._attached:
            self._attached[client] = None
            self._network.attach(client, self)

    def call(
        self, client: bytes, node: NodeId, ask: Ask, saw: frozenset[Dot] = frozenset()
    ) -> Call:
        """Begin an operation."""
        self._attach(client)
        call = Call(client, node, ask, self._timeline.now, saw)
        self.calls.append(call)
        self._pending[ask.rid] = call
        messages: list[Message] = [ask]
        self._network.send(client, node, encode_batches(self._greeting, messages), once=True)
        self._timeline.after(tenths(ask.timeout_ms + PATIENCE_MS), self._give_up, ask.rid)
        return call

    def arrive(self, sender: Address, frame: bytes | bytearray) -> None:
        """Take in replies."""
        read = self._decoder.read(bytes(frame))
        assert read is not None, "the network never damages a frame"
        if self._trace.reads_along:
            self._trace.line(f"{sender!r} > client: {read.messages}")
        for message in read.messages:
            then = self._questions.pop(getattr(message, "rid", -1), None)
            if then is not None:
                then(message)
                continue
            if isinstance(message, Done | StagedNow | Planned | Committed | KeysChanged):
                continue  # for an operator or a watch, who has heard it before or does not listen
            assert isinstance(message, Got | Written | Failed | Scanned), f"{message} is no reply"
            call = self._pending.pop(message.rid, None)
            if call is not None:
                call.result = message
                if isinstance(message, Got | Written) and not isinstance(call.ask, Scan):
                    call.held_then, call.kept_then = self._look(call.ask.key)
                self._over(call)

    def _give_up(self, number: int) -> None:
        call = self._pending.pop(number, None)
        if call is not None:
            self._trace.note("given_up", call.client.decode(), str(number))
            self._over(call)

    def _over(self, call: Call) -> None:
        call.replied = self._timeline.now
        if call.on_done is not None:
            call.on_done(call)
