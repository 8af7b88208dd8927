"""What each client has sent and cost during one sample, and which keys were busy or contended.

Promises: a client counts also if it has left. Memory is bounded however many clients and keys
there are. Never: keeps a value, or counts a redirection as an error.
"""

from __future__ import annotations

from collections import Counter

from msgspec import Struct

from kvnode import config
from kvnode.core.metering.counts import NATIVE_NAMES, ClientUsage, PortCounts
from kvnode.core.metering.outcomes import TWO_VERSIONS
from kvnode.core.metering.record import RequestRecord
from kvnode.protocol import requests as m
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.failures import CAUSES
from kvnode.protocol.measurements import OTHER_CLIENTS, ClientFigures, KeyFigures, rounded_ms
from kvnode.protocol.transactions import Transact

FIXARRAY = 0x90
ARRAY_16 = 0xDC
"""How msgpack begins an array of up to 15 elements, and one of up to 65,535."""


class KeyUsage(Struct, gc=False):
    """The figures of `KeyFigures`, while they are counted."""

    drawn: int = 0
    reads: int = 0
    writes: int = 0
    took_ms: float = 0.0
    siblings: int = 0


class TrafficMeter:
    """The clients and keys of the current sample."""

    def __init__(self) -> None:
        self._clients: dict[ClientLabel, ClientUsage] = {}
        self._keys: dict[bytes, KeyUsage] = {}
        self._conflicts: Counter[bytes] = Counter()
        self._aborts: Counter[bytes] = Counter()

    def usage_of(self, client: ClientLabel) -> ClientUsage:
        """Where this client is counted."""
        usage = self._clients.get(client)
        if usage is None:
            has_room = len(self._clients) < config.METERED_MAX
            usage = self._clients.setdefault(client if has_room else OTHER_CLIENTS, ClientUsage())
        return usage

    def on_failed(self, client: ClientLabel, reply: m.Failed) -> None:
        """A native client gets an error."""
        if reply.cause not in CAUSES or CAUSES[reply.cause].level != "info":
            usage = self.usage_of(client)
            usage.errors[reply.error.name.lower()] += 1
            if reply.cause in CAUSES:
                usage.causes[reply.cause] += 1

    def on_request(self, record: RequestRecord) -> None:
        """Count a request for its client and its key."""
        weight = record.weight
        took_ms = record.took_ms * weight
        usage = self.usage_of(record.client)
        usage.took_ms += took_ms
        usage.rows += record.rows * weight
        if record.client.protocol == "native" and type(record.request) in NATIVE_NAMES:
            name = NATIVE_NAMES[type(record.request)]
            usage.commands[name] += weight
            usage.work_us[name.encode()] += record.work_us * weight
            usage.deletes += _deletes(record.request) * weight
            usage.reply_bytes += record.reply_bytes * weight
        else:
            usage.work_us[record.command or record.function] += record.work_us * weight
        key = self._keys.get(record.key)
        if key is None:
            if not record.key or len(self._keys) >= config.METERED_MAX:
                return
            key = self._keys[record.key] = KeyUsage()
        key.drawn += 1
        key.took_ms += took_ms
        if record.writes:
            key.writes += weight
        else:
            key.reads += weight
            if type(record.reply) is m.Got and record.reply.record >= TWO_VERSIONS:
                key.siblings = max(key.siblings, _count_versions(record.reply.record))

    def on_conflict(self, key: bytes, *, aborted: bool) -> None:
        """A request has met another one on this key."""
        if key in self._conflicts or len(self._conflicts) < config.METERED_MAX:
            self._conflicts[key] += 1
            if aborted:
                self._aborts[key] += 1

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
                work_ms=rounded_ms(_work_us(usage) / 1000),
                connections=usage.connections,
                cut_off=usage.cut_off,
                causes=dict(usage.causes),
                work_by_command=_work_by_command(label, usage),
            )
            for label, usage in self._clients.items()
        ]
        self._clients.clear()
        return [each for each in clients if each != ClientFigures(each.client)]

    def take_keys(self) -> list[KeyFigures]:
        """The keys since the last call that had conflicts or siblings, or were drawn too often for chance."""
        busy = [
            key
            for key, usage in self._keys.items()
            if usage.siblings or usage.drawn >= config.HOT_KEY_SAMPLES
        ]
        keys = []
        for key in dict.fromkeys((*busy, *self._conflicts)):
            usage = self._keys.get(key) or KeyUsage()
            figures = KeyFigures(
                key=key[: config.HISTORY_KEY_BYTES],
                reads=usage.reads,
                writes=usage.writes,
                took_ms=rounded_ms(usage.took_ms),
                conflicts=self._conflicts[key],
                aborts=self._aborts[key],
                siblings=usage.siblings,
            )
            keys.append(figures)
        self._keys.clear()
        self._conflicts.clear()
        self._aborts.clear()
        return keys


def _count_versions(record: bytes) -> int:
    """Reads only the header, because a record may have megabytes."""
    if record[0] == ARRAY_16:
        return int.from_bytes(record[1:3])
    return record[0] - FIXARRAY


def _deletes(request: object) -> int:
    if isinstance(request, m.Put):
        return request.value is None and request.function in (b"", b"DEL")
    if isinstance(request, Transact):
        return sum(step.function == b"DEL" for step in request.steps)
    return 0


def _work_us(usage: ClientUsage) -> int:
    return sum(usage.work_us.values()) + sum(usage.commands.values()) * config.COMMAND_WORK_US


def _work_by_command(client: ClientLabel, usage: ClientUsage) -> dict[str, float]:
    work_us = Counter({name: n * config.COMMAND_WORK_US for name, n in usage.commands.items()})
    for command, amount in usage.work_us.items():
        name = command.decode(errors="replace")
        work_us[name if client.protocol == "dynamodb" else name.lower()] += amount
    return {name: rounded_ms(amount / 1000) for name, amount in work_us.items() if amount}


def charge_commands(port: PortCounts, record: RequestRecord) -> None:
    """Add the work of a request to its command. A few steps stand for those of a pipeline."""
    work_us = record.work_us * record.weight
    if record.command or type(record.request) is not Transact:
        port.work_us[(record.command or record.function).decode().lower()] += work_us
    elif steps := record.request.steps:
        drawn = steps[:: len(steps) // config.TIMED_A_BATCH | 1]
        for step in drawn:
            port.work_us[step.function.decode().lower()] += work_us // len(drawn)
    else:
        port.work_us["get"] += work_us
