"""The programs that run on the hosts of a stage: `python -m tests.incidents.clients NAME ARGUMENT...`."""

from __future__ import annotations

import os
import random
import resource
import socket
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import redis

from kvctl import Client
from kvctl.client.errors import KvError
from tests.hosts.network import ip4
from tests.incidents.stage import ENDPOINTS, NODES, OPERATOR, REDIS_PORT

BATCH = 100
ITEMS = 300
COSTLY_SCRIPT = "for i = 1, ARGV[1] do redis.call('HSET', KEYS[1], i % 50, i) end"


def connect(node: str, name: str, db: int = 0) -> Any:
    return redis.Redis(ip4(NODES[node]), REDIS_PORT, db, client_name=name, socket_timeout=10)


def repeat(step: Callable[[], object], pause_s: float = 0.0) -> None:
    """Repeat a step on a thread of its own, whatever errors the cluster gives."""

    def loop() -> None:
        while True:
            try:
                step()
            except redis.ConnectionError:
                time.sleep(0.2)
            except redis.RedisError as error:
                print(error)
            time.sleep(pause_s)

    threading.Thread(target=loop).start()


def ordinary() -> None:
    """An application at each node, which reads, writes and sometimes deletes."""

    def step(server: Any) -> None:
        key = f"item:{random.randrange(ITEMS)}"
        choice = random.random()
        if choice < 0.55:
            server.get(key)
        elif choice < 0.95:
            server.set(key, random.randbytes(100), ex=600)
        else:
            server.delete(key)

    for node, name in zip(NODES, ("web", "api", "worker"), strict=True):
        repeat(partial(step, connect(node, name)), 0.06)


def sessions(count: str, expire_in_s: str = "3600") -> None:
    """Store sessions, which all expire at the same time."""
    server = connect("n1", "login")
    expiry = int(time.time() + float(expire_in_s))
    for first in range(0, int(count), BATCH):
        pipeline = server.pipeline(transaction=False)
        for number in range(first, min(first + BATCH, int(count))):
            pipeline.set(f"session:{number}", "x" * 50, exat=expiry)
        pipeline.execute()


def rows(count: str, kilobytes: str) -> None:
    """Store many large rows that compress well."""
    with Client(ENDPOINTS, 30) as kv:
        for first in range(0, int(count), BATCH):
            value = random.randbytes(100) * 10 * int(kilobytes)
            kv.put_many({f"row:{first + n}": value for n in range(BATCH)})


def delete(node: str, name: str, count: str, at_once: str) -> None:
    """Delete the sessions, and leave."""
    pipeline = connect(node, name).pipeline(transaction=False)
    keys = [f"session:{number}" for number in range(int(count))]
    for first in range(0, len(keys), int(at_once)):
        pipeline.delete(*keys[first : first + int(at_once)])
        if len(pipeline) * int(at_once) >= BATCH:
            pipeline.execute()
    pipeline.execute()


def mistaken(node: str, name: str, command: str, per_s: str) -> None:
    """Send a command that fails, between others that work."""
    server = connect(node, name)
    server.set("banner", "text")

    def step() -> None:
        server.get("banner")
        server.execute_command(command, "banner", 1)

    repeat(step, 1 / float(per_s))


def expensive(node: str, name: str, command: str, size: str) -> None:
    """Send one costly command after the other."""
    server = connect(node, name)
    if command == "KEYS":
        repeat(partial(server.keys, "*7*"), 0.02)
    else:
        repeat(partial(server.eval, COSTLY_SCRIPT, 1, "totals", size), 0.02)


def contend(key: str, clients: str, style: str) -> None:
    """Change one key from all nodes, in transactions that also write a key of their own."""

    def step(server: Any) -> None:
        with server.pipeline() as transaction, suppress(redis.WatchError):
            if style == "WATCH":
                transaction.watch(key)
                transaction.get(key)
                transaction.multi()
            transaction.incr(key)
            transaction.set(f"order:{random.randrange(1_000)}", "x")
            transaction.execute()

    for number in range(int(clients)):
        node = list(NODES)[number % len(NODES)]
        repeat(partial(step, connect(node, f"checkout-{number}")), 0.01)


def flood(node: str, clients: str) -> None:
    """Send more cheap commands than a node can answer, from many clients."""

    def step(server: Any) -> None:
        pipeline = server.pipeline(transaction=False)
        for _ in range(BATCH // 2):
            pipeline.set(f"visit:{random.randrange(100_000)}", "x")
            pipeline.get(f"visit:{random.randrange(100_000)}")
        pipeline.execute()

    for number in range(int(clients)):
        repeat(partial(step, connect(node, f"shop-{number}")))


def overfill(node: str, name: str, kilobytes: str) -> None:
    """Write to the cache in database 15 faster than it evicts."""
    page = b"x" * 1_000 * int(kilobytes)

    def step(server: Any) -> None:
        server.set(f"page:{random.randrange(100_000)}", page)

    for _ in range(8):
        repeat(partial(step, connect(node, name, 15)), 0.2)


def backlog(node: str, key: str, popped: str) -> None:
    """Push ten jobs at a time, and pop fewer."""
    server = connect(node, "jobs")

    def step() -> None:
        server.lpush(key, *range(10))
        server.rpop(key, int(popped))

    repeat(step, 0.1)


def lag(node: str, key: str, taken: str) -> None:
    """Add five entries to a stream at a time, of which its group takes fewer."""
    server = connect(node, "jobs")
    server.xgroup_create(key, "workers", mkstream=True)

    def step() -> None:
        transaction = server.pipeline()
        for number in range(5):
            transaction.xadd(key, {"job": number})
        if int(taken):
            transaction.xreadgroup("workers", "first", {key: ">"}, int(taken), noack=True)
        transaction.execute()

    repeat(step, 0.1)


def leak_native(per_s: str) -> None:
    """Make a Python client for each request, and close none."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    clients = []
    while True:
        clients.append(Client(ENDPOINTS))
        with suppress(KvError):
            clients[-1].get("banner")
        time.sleep(1 / float(per_s))


def leak(node: str, name: str, per_s: str) -> None:
    """Open a connection for each request, and close none."""
    servers = []

    def step() -> None:
        servers.append(connect(node, name))
        servers[-1].ping()

    repeat(step, 1 / float(per_s))


def deaf(node: str, name: str, kilobytes: str) -> None:
    """Subscribe and read nothing, while another client publishes."""
    with connect(node, name).pubsub() as subscriber:
        subscriber.subscribe("news")
        repeat(partial(connect(node, "feed").publish, "news", bytes(1_000 * int(kilobytes))), 0.02)
        threading.Event().wait()


def congest(queued_bytes: str) -> None:
    """Keep about so much in the queue of this host's link: a full send buffer blocks the sender."""
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, int(queued_bytes))
        while True:
            sender.sendto(bytes(1_400), (ip4(OPERATOR), 9))


def fill(megabytes_per_s: str) -> None:
    """Grow a file beside the node's data."""
    with (Path.home() / "disk/other.log").open("wb", buffering=0) as file:
        while True:
            with suppress(OSError):  # the disk is full
                file.write(bytes(int(megabytes_per_s) * 250_000))
            time.sleep(0.25)


def spin(core: str) -> None:
    """Use all the time of one core."""
    os.sched_setaffinity(0, {int(core)})
    while True:
        pass


PROGRAMS: tuple[Callable[..., None], ...] = (
    *(ordinary, sessions, rows, delete, mistaken, expensive),
    *(contend, flood, overfill, backlog, lag, leak, leak_native, deaf, congest, fill, spin),
)

if __name__ == "__main__":
    {program.__name__: program for program in PROGRAMS}[sys.argv[1]](*sys.argv[2:])
