"""Serving: from an open engine to a node that serves, and back.

Promises: the ring is durable before the node serves. The data directory alone decides which cluster
the node belongs to. Never: serves another cluster's data.
"""

from __future__ import annotations

import gc
import logging
import os
import random
import secrets
import signal
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

import zmq

from kvnode import config
from kvnode.config import Settings
from kvnode.core.node import Node
from kvnode.core.placement.founding import is_loopback, parse_address
from kvnode.core.state.local import Local
from kvnode.core.topology.heldring import held_ring
from kvnode.fronts.about import About
from kvnode.fronts.cluster import Guide
from kvnode.fronts.connection import Connection
from kvnode.fronts.guarded import GuardedMemcached, GuardedRedis
from kvnode.fronts.memcached import MemcachedConnection
from kvnode.fronts.redis import RedisConnection
from kvnode.fronts.tally import Tally
from kvnode.protocol.messages import Event
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import MODES, NodeId
from kvnode.shell.doors import Doors
from kvnode.shell.ending import BugReports, end_soon, tell_end
from kvnode.shell.faulty import Injector
from kvnode.shell.joining import CannotJoin
from kvnode.shell.loop import Loop
from kvnode.shell.security import Security
from kvnode.shell.store import Engine, StoreFailed
from kvnode.shell.transport import Transport
from kvnode.shell.vitals import ProcessVitals

NO_DOORS: Mapping[str, str] = {}


class Labels(NamedTuple):
    """What a node that joins tells about itself."""

    host: str
    rack: str
    weight: int


class CannotServe(Exception):
    """Why the node will not start."""


def serve(
    me: NodeId,
    address: str,
    founding: Callable[[], Ring],
    engine: Engine,
    settings: Settings,
    log: logging.Logger,
    *,
    allow_faults: bool = False,
    labels: Labels,
    reports: Path | None = None,
    doors_at: Mapping[str, str] = NO_DOORS,
    security: Security | None = None,
) -> bool:
    """Serve until SIGTERM or SIGINT. Returns False if the node stopped by itself; it has said why
    then, and its process ends soon.

    `founding` gives the first ring of an empty directory. `allow_faults` lets clients order faults
    inside this node. `labels` describe a node that is outside of the cluster. `reports` is the
    folder for reports of bugs. `doors_at` has the addresses for clients of `redis` and `memcached`.
    Raises `CannotServe` when the node cannot start.
    """
    ring = settle_ring(me, address, founding, engine, log)
    boot = engine.identity.boot
    transport = listen(me, boot, address, security)
    try:
        transport.join_ring(ring)
        rng = random.Random(secrets.randbits(128))
        disk_id = engine.identity.disk_id
        local = Local(me, boot, ring, engine, rng, settings, engine.durability, disk_id)
        vitals = ProcessVitals(
            engine, transport.counters, lambda: transport.doors, transport.strangers.views
        )
        as_member = Member(
            id=me,
            address=address,
            host=labels.host or me,
            rack=labels.rack,
            weight=labels.weight,
            disk_id=disk_id,
        )
        faults = Injector(local, engine, transport, random.Random(secrets.randbits(64)))
        node = Node(
            local,
            vitals,
            as_member=as_member,
            breakable=faults if allow_faults else None,
            on_bug=lambda sender, message, bug: loop.on_bug(sender, message, bug),
        )
        doors = open_doors(node, transport, doors_at, allow_faults) if doors_at else None
        node.membership.redis = told_door(address, doors_at.get("redis", ""))
        loop = Loop(node, faults, log_event(log), BugReports(reports), doors)
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: loop.stop())
        tune_interpreter()
        text = f"{me} serves {address} at epoch {ring.epoch}, boot {boot}"
        log.info("%s", text, extra={"kind": "start"})
        loop.run()
        if loop.failure:
            tell_end(log, loop.failure)
            end_soon()
    finally:
        if transport.doors is not None:
            transport.doors.close()
        transport.close()
    if not loop.failure:
        log.info("%s stopped", me, extra={"kind": "stop"})
    return not loop.failure


def tune_interpreter() -> None:
    """Set thread switches and the garbage collector for serving."""
    sys.setswitchinterval(config.THREAD_SWITCH_S)
    gc.collect()
    gc.freeze()
    gc.set_threshold(config.GARBAGE_OBJECTS)


def listen(me: NodeId, boot: int, address: str, security: Security | None) -> Transport:
    """The sockets of a node. Raises `CannotServe`."""
    try:
        return Transport(me, boot, address, security=security)
    except (zmq.ZMQError, OSError) as error:
        raise CannotServe(f"cannot listen on {address}: {error.strerror}") from error


def told_door(listen_at: str, door: str) -> str:
    """A front door as other nodes tell it to clients: empty if only this machine can reach it, and
    other machines reach the node.
    """
    if not door:
        return ""
    host, port = parse_address(door)
    beyond = not is_loopback(parse_address(listen_at)[0])
    return "" if beyond and is_loopback(host) else f"{host}:{port}"


def open_doors(
    node: Node, transport: Transport, addresses: Mapping[str, str], allow_faults: bool
) -> Doors:
    """Let other clients in: protocol -> address. Raises `CannotServe`."""
    guide = Guide(node.id, lambda: node.ring, node.membership, transport.connected)
    mode = MODES[node.local.settings.redis_mode]
    tally, security = Tally(), transport.security
    redis = GuardedRedis if security else RedisConnection
    memcached = GuardedMemcached if security else MemcachedConnection
    spoken: dict[str, Callable[[int], Connection]] = {
        "redis": lambda number: redis(number, guide.better, mode),
        "memcached": lambda number: memcached(number, tally),
    }
    about = About(
        report=node.report,
        ring=lambda: node.ring,
        guests=lambda: doors,
        guide=guide,
        clock=lambda: time.time_ns() // 1_000,
        settings=node.local.settings,
        processor=lambda: os.times()[:2],
        sleep=time.sleep if allow_faults else None,
    )
    rng = random.Random(secrets.randbits(64))
    admit = security.admit if security else None
    doors = Doors(rng, lambda connection, ask: about.tell(ask, connection.number), admit)
    for protocol, address in addresses.items():
        try:
            doors.open(protocol, *parse_address(address), spoken[protocol])
        except OSError as error:
            doors.close()
            why = f"cannot listen for clients of {protocol} on {address}: {error.strerror}"
            raise CannotServe(why) from error
    transport.doors = doors
    return doors


def settle_ring(
    me: NodeId, address: str, founding: Callable[[], Ring], engine: Engine, log: logging.Logger
) -> Ring:
    """The ring that this node serves: the one in its directory, or the founding one where the
    directory is new. Raises `CannotServe`.
    """
    if engine.identity.ring is None:
        try:
            engine.save_ring(founding())
        except StoreFailed as failed:
            raise CannotServe(str(failed)) from failed
        except CannotJoin as problem:
            raise CannotServe(str(problem)) from problem
    else:
        log.info(
            "the data directory decides: the ring in it is used, the flags are not",
            extra={"kind": "start"},
        )
    assert engine.identity.ring is not None
    ring = held_ring(engine, engine.identity.ring)
    member = ring.member(me)
    if member is not None and member.address != address:
        raise CannotServe(
            f"the ring says {me} is at {member.address}, --listen says {address}: a member does "
            f"not move. "
            "Listen there, or have an empty node under another name take its place (cluster "
            "replace)"
        )
    if member is None and any(former.id == me for former in ring.removed):
        raise CannotServe(
            f"{me} was removed from cluster {ring.cluster}: its data is not served, and its name "
            f"never returns. "
            "Start with an empty directory and another name"
        )
    return ring


def log_event(log: logging.Logger) -> Callable[[Event], None]:
    """A function that writes a node's events into its log."""

    def tell(event: Event) -> None:
        log.info("%s", event.text, extra={"kind": event.kind})

    return tell
