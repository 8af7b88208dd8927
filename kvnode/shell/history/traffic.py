"""What each client has sent and cost during one sample, and which keys were busy or contended.

Promises: a client counts also if it has left. Memory is bounded however many clients and keys
there are. Never: keeps a value, or counts a redirection as an error.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.fronts.common.usage import ClientUsage
from kvnode.protocol import requests as m
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.counts import NATIVE_NAMES
from kvnode.protocol.measurements import OTHER_CLIENTS, ClientFigures, KeyFigures, rounded_ms
from kvnode.protocol.transactions import Transact
from kvnode.protocol.types import Millis

REDIRECTIONS = (m.STOPPING, m.LATE_FOR_STRONG, m.AFTER_DEADLINE)
"""After these a native client tries again by itself."""


class KeyUsage(Struct, gc=False):
    """The figures of `KeyFigures`, while they are counted."""

    drawn: int = 0
    reads: int = 0
    writes: int = 0
    took_ms: float = 0.0


class TrafficMeter:
    """The clients and keys of the current sample."""

    def __init__(self) -> None:
        self._clients: dict[ClientLabel, ClientUsage] = {}
        self._keys: dict[bytes, KeyUsage] = {}
        self._conflicts: Counter[bytes] = Counter()

    def usage_of(self, client: ClientLabel) -> ClientUsage:
        """Where this client is counted."""
        usage = self._clients.get(client)
        if usage is None:
            has_room = len(self._clients) < config.METERED_MAX
            usage = self._clients.setdefault(client if has_room else OTHER_CLIENTS, ClientUsage())
        return usage

    def on_failed(self, client: ClientLabel, reply: m.Failed) -> None:
        """A native client gets an error."""
        if reply.message not in REDIRECTIONS:
            self.usage_of(client).errors[reply.error.name.lower()] += 1

    def on_sampled(
        self, client: ClientLabel, request: Any, reply: Any, took: Millis, weight: int
    ) -> None:
        """A request that stands for `weight` others is answered."""
        usage = self.usage_of(client)
        usage.took_ms += took * weight
        if type(reply) is m.Scanned:
            usage.rows += len(reply.rows) * weight
        if client.protocol == "native" and type(request) in NATIVE_NAMES:
            usage.commands[NATIVE_NAMES[type(request)]] += weight
            usage.deletes += _deletes(request) * weight
            usage.reply_bytes += _payload_bytes(reply) * weight

    def on_key(self, key: bytes, took: Millis, weight: int, *, writes: bool) -> None:
        """The key of such a request."""
        usage = self._keys.get(key)
        if usage is None:
            if len(self._keys) >= config.METERED_MAX:
                return
            usage = self._keys[key] = KeyUsage()
        usage.drawn += 1
        usage.took_ms += took * weight
        if writes:
            usage.writes += weight
        else:
            usage.reads += weight

    def on_conflict(self, key: bytes) -> None:
        """A request has met another one on this key."""
        if key in self._conflicts or len(self._conflicts) < config.METERED_MAX:
            self._conflicts[key] += 1

    def take_clients(self) -> list[ClientFigures]:
        """All clients since the last call."""
        clients = [
            ClientFigures(
                client=label,
                commands=dict(usage.commands),
                errors=dict(usage.errors),
                deletes=usage.deletes,
                took_ms=rounded_ms(usage.took_ms),
                rows=usage.rows,
                reply_bytes=usage.reply_bytes,
            )
            for label, usage in self._clients.items()
            if usage.commands or usage.errors or usage.took_ms or usage.reply_bytes or usage.deletes
        ]
        self._clients.clear()
        return clients

    def take_keys(self) -> list[KeyFigures]:
        """The keys since the last call that had conflicts, or were drawn too often for chance."""
        busy = [key for key, usage in self._keys.items() if usage.drawn >= config.HOT_KEY_SAMPLES]
        keys = []
        for key in dict.fromkeys((*busy, *self._conflicts)):
            usage = self._keys.get(key) or KeyUsage()
            figures = KeyFigures(
                key=key[: config.HISTORY_KEY_BYTES],
                reads=usage.reads,
                writes=usage.writes,
                took_ms=rounded_ms(usage.took_ms),
                conflicts=self._conflicts[key],
            )
            keys.append(figures)
        self._keys.clear()
        self._conflicts.clear()
        return keys


def _deletes(request: object) -> int:
    if isinstance(request, m.Put):
        return request.value is None and request.function in (b"", b"DEL")
    if isinstance(request, Transact):
        return sum(step.function == b"DEL" for step in request.steps)
    return 0


def _payload_bytes(reply: object) -> int:
    if isinstance(reply, m.Got):
        return len(reply.record)
    if isinstance(reply, m.Scanned):
        return sum([len(row.record) for row in reply.rows])
    return len(reply.reply) if isinstance(reply, m.Written) else 0
