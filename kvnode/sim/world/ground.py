"""The ground: a cluster on which a case is run, simulated or real, as its clients see it.

Promises: both kinds are asked in the same words, and their answers end up in the same kind of
history.
Never: decides what is asked for: the case does, by way of `workloads/native.py`.
"""

from __future__ import annotations

from random import Random
from typing import Protocol

from kvnode.protocol.authors import Author, Name
from kvnode.protocol.context import decode_context
from kvnode.protocol.messages import Condition, Get, Put, Scan
from kvnode.protocol.types import DEFAULT, MODES, NodeId, Past
from kvnode.sim.judge.history import NAMELESS, Dot
from kvnode.sim.world.clients import Ask, Call, Context
from kvnode.sim.world.timeline import Timeline

CLIENT = "c1"


class Asking(Protocol):
    """The clients of a ground, and their operations."""

    @property
    def waiting(self) -> int:
        """How many operations have no answer yet."""
        ...

    def next_number(self) -> int:
        """A new request id."""
        ...

    def call(
        self, client: bytes, node: NodeId, ask: Ask, saw: frozenset[Dot] = frozenset()
    ) -> Call:
        """Begin an operation at a node."""
        ...


class NativeClients(Asking, Protocol):
    """The client library, as the native workloads of a simulated cluster use it. It belongs to kvctl,
    and is handed in from there. An operation without a node goes where the library sends it.
    """

    def age(self, client: bytes, idle_ms: int) -> None:
        """Let a client go on with connections that it has not used for so long."""
        ...

    def leave(self, client: bytes) -> None:
        """Close a client, whatever it waits for. A new one makes its further calls."""
        ...


class Ground:
    """A cluster with clients."""

    timeline: Timeline
    names: tuple[str, ...]
    """The names of its nodes."""
    deadline_ms: int
    """Deadline of requests that name none."""

    def __init__(self) -> None:
        self._authors: dict[str, Author] = {}

    @property
    def asking(self) -> Asking:
        """Its clients."""
        raise NotImplementedError

    def serves(self, name: str) -> bool:
        """False if a connection to this node would be refused at once."""
        raise NotImplementedError

    def owners(self, key: str | bytes) -> tuple[NodeId, ...]:
        """The owners of a key, the first owner first."""
        raise NotImplementedError

    def key_of(self, key: str | bytes) -> bytes:
        """The key as it is called in this cluster."""
        return _bytes(key)

    def wait(self, call: Call) -> Call:
        """Let time pass until an operation is over."""
        raise NotImplementedError

    # ---- what clients do -------------------------------------------------------------------

    def author(self, client: str) -> Author:
        """The author of a client's writes."""
        return self._authors.setdefault(client, Author(self.randomness(client)))

    def randomness(self, client: str) -> Random:
        """The random numbers from which a client draws the names of its writes."""
        raise NotImplementedError

    @property
    def wall_ms(self) -> int:
        """The time by the cluster's clock."""
        raise NotImplementedError

    def name(
        self,
        key: str | bytes,
        client: str,
        context: Context | None = None,
        *,
        alone: bool = False,
        absent: bool = False,
    ) -> Name:
        """The name that a client gives its next write of a key, as the client library does.

        `absent` says that it is written only if there is nothing, and `alone` that it is to stand
        beside whatever is there.
        """
        raw = self.key_of(key)
        past: Past | None = {} if absent or alone else None
        if context is not None and context.token:
            past = decode_context(raw, context.token)
        return self.author(client).name(raw, self.wall_ms, past)

    def put(
        self,
        key: str | bytes,
        value: str | bytes | None,
        via: str,
        *,
        mode: str = "eventual",
        w: int = DEFAULT,
        context: Context | Call | bytes | None = None,
        condition: Condition = Condition.NONE,
        siblings: bool = False,
        retry: bool = False,
        name: Name = NAMELESS,
        ttl_ms: int = 0,
        timeout_ms: int = 0,
        client: str = CLIENT,
        function: bytes = b"",
        args: tuple[bytes, ...] = (),
    ) -> Call:
        """Write a key through a node; `value` None deletes it. If `context` is a call, it stands
        for what that call saw.

        Without a name each attempt is a write of its own, as it was for the first clients.
        """
        seen = context.context if isinstance(context, Call) else context
        token, saw = (
            (seen.token, seen.saw) if isinstance(seen, Context) else (seen or b"", frozenset())
        )
        ask = Put(
            rid=self.asking.next_number(),
            key=self.key_of(key),
            value=None if value is None else _bytes(value),
            w=w,
            mode=MODES[mode],
            timeout_ms=timeout_ms or self.deadline_ms,
            context=token,
            condition=condition,
            siblings=siblings,
            retry=retry,
            ttl_ms=ttl_ms,
            author=name.author,
            number=name.number,
            function=function,
            args=args,
        )
        return self.asking.call(client.encode(), NodeId(via), ask, saw)

    def delete(self, key: str | bytes, via: str, *, context: Context | Call | None = None) -> Call:
        """Delete a key through a node."""
        return self.put(key, None, via, context=context)

    def get(
        self,
        key: str | bytes,
        via: str,
        *,
        mode: str = "eventual",
        r: int = DEFAULT,
        timeout_ms: int = 0,
        client: str = CLIENT,
    ) -> Call:
        """Read a key through a node."""
        ask = Get(
            rid=self.asking.next_number(),
            key=self.key_of(key),
            r=r,
            mode=MODES[mode],
            timeout_ms=timeout_ms or self.deadline_ms,
        )
        return self.asking.call(client.encode(), NodeId(via), ask)

    def scan(
        self,
        via: str,
        *,
        after: bytes = b"",
        prefix: bytes = b"",
        limit: int = 100,
        r: int = DEFAULT,
        client: str = CLIENT,
    ) -> Call:
        """Read a page of keys through a node."""
        ask = Scan(
            rid=self.asking.next_number(),
            after=after,
            prefix=self.key_of(prefix),
            limit=limit,
            r=r,
            timeout_ms=self.deadline_ms,
        )
        return self.asking.call(client.encode(), NodeId(via), ask)


def _bytes(text: str | bytes) -> bytes:
    return text.encode() if isinstance(text, str) else text
