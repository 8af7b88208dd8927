"""The check before a data directory is converted to today's format, from which there is no way back.

Promises: a member that answers with only protocols that this node does not know stops the conversion.
Never: writes to the directory, or waits longer than `CONVERSION_ASK_S` for silent members.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

import msgspec
import zmq

from kvnode import config
from kvnode.auth.keyfile import CurveKey
from kvnode.core.topology.heldring import RING
from kvnode.core.topology.negotiation import UPGRADE_PATH
from kvnode.net.dialer import Dialer, new_dealer
from kvnode.net.resolver import Resolver
from kvnode.protocol.codec import (
    CLIENT,
    OLDEST_PROTOCOL,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import ClusterReport, Status
from kvnode.protocol.ring import Ring
from kvnode.shell.disk.directory import LOG, open_to_read
from kvnode.shell.disk.format import FORMAT, UNSEALED, decode_meta
from kvnode.shell.disk.log import LogReader
from kvnode.shell.store import StoreFailed


def check_conversion(data: Path, me: str, seeds: Iterable[str], key: CurveKey | None) -> None:
    """Raise `StoreFailed` if the directory needs a conversion, and a member is too old for this node."""
    try:
        ring = _ring_before_conversion(data / LOG)
    except sqlite3.Error, ValueError, MemoryError, msgspec.MsgspecError, StoreFailed:
        return  # the directory is new, or the engine names its damage
    if ring is None:
        return
    with zmq.Context() as context:
        try:
            for answer in _statuses(context, ring, me, seeds, key):
                for report in filter(None, answer.reports):
                    newest = report.protocols[1] if report.protocols else report.protocol
                    if report.id != me and newest < OLDEST_PROTOCOL:
                        raise StoreFailed(
                            f"{report.id} runs version {report.version}, which cannot work beside "
                            f"this node, so {data} was left as it is: start the earlier version "
                            f"again. {UPGRADE_PATH}"
                        )
        finally:
            context.destroy(0)


def _ring_before_conversion(log: Path) -> Ring | None:
    """The latest ring in the log of an older format. None for today's format, and without a ring."""
    with closing(open_to_read(log)) as connection:
        meta = dict(connection.execute("SELECT key, value FROM meta"))
        (trimmed,) = connection.execute("SELECT coalesce(min(n), 1) - 1 FROM log").fetchone()
    found = int(meta.get("format") or FORMAT)
    if found >= FORMAT or "ring" not in meta:
        return None
    if found == UNSEALED:
        return msgspec.msgpack.decode(meta["ring"], type=Ring)
    ring = decode_meta("ring", meta["ring"])
    with LogReader(log) as reader:
        if saved := reader.saved_facts():
            ring = saved.facts.get(RING) or ring
        for _, _, batch in reader.batches(trimmed):
            if batch.aside is not None:
                ring = batch.aside.facts.get(RING) or ring
    return msgspec.msgpack.decode(ring, type=Ring)


def _statuses(
    context: zmq.Context[zmq.Socket[bytes]],
    ring: Ring,
    me: str,
    seeds: Iterable[str],
    key: CurveKey | None,
) -> Iterator[ClusterReport]:
    """The answers of the seeds, of the ring's members, and of the members that those answers name."""
    greeting = Greeting(
        version=PROTOCOL_VERSION, cluster_id=ring.cluster_id, role=CLIENT, name="", boot=0
    )
    request = next(encode_batches(encode_greeting(greeting), [Status(1, timeout_ms=1)]))
    decoder: Decoder[ClusterReport] = Decoder(ClusterReport)
    deadline = time.monotonic() + config.CONVERSION_ASK_S
    wanted = {*seeds, *(member.address for member in ring.members)}
    dialled = {member.address for member in ring.members if member.id == me}
    poller = zmq.Poller()
    waiting: dict[zmq.Socket[bytes], Dialer] = {}
    while (waiting or wanted - dialled) and (now := time.monotonic()) < deadline:
        for address in wanted - dialled:
            dialer = Dialer(new_dealer(context), Resolver(address), now, key)
            waiting[dialer.socket] = dialer
            poller.register(dialer.socket, zmq.POLLOUT)
        dialled |= wanted
        ready = dict(poller.poll(config.REDIAL_MS))
        for socket, dialer in list(waiting.items()):
            if ready.get(socket) == zmq.POLLOUT:
                socket.send(request)
                poller.modify(socket, zmq.POLLIN)
            elif ready.get(socket) == zmq.POLLIN:
                del waiting[socket]
                poller.unregister(socket)
                frame = decoder.read(socket.recv())
                for answer in frame.messages if frame else ():
                    if answer.ring.cluster_id == ring.cluster_id:
                        wanted |= {each.address for each in answer.ring.members if each.id != me}
                        yield answer
            elif not socket.poll(0, zmq.POLLOUT):
                dialer.failing(now)
