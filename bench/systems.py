"""The systems that are compared: how each is started, what it promises, and how it is asked.

Promises: every system runs three members where it can, keeps its data on disk as safely as its
description says, and ends with the context it was started in. Never: tunes one system and not the
others; each runs with its defaults, but for durability and addresses.
"""

from __future__ import annotations

import base64
import json
import os
import shutil
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import redis

from kvctl.local.cluster import REDIS_PORTS
from kvctl.local.spec import DOOR_PORTS
from tools.live.procs import free_ports

KEY = "@@@@@@@@@@@@"
"""Where the load generator puts the number of a key."""
VALUE_BYTES = 100
VALUE = "x" * VALUE_BYTES
START_S = 30.0


class Asked(NamedTuple):
    """What one operation sends."""

    text: str
    replies: int = 1


class Running(NamedTuple):
    """A system that has started."""

    addresses: list[str]
    pids: list[int]
    connect: str = ""
    """Where our own client connects; empty for the other systems."""


class System(NamedTuple):
    """A system to measure."""

    name: str
    promise: str
    """What an acknowledged write has survived, and what a read sees."""
    programs: tuple[str, ...]
    """What has to be installed, as Debian names its packages."""
    start: Callable[[Path, ExitStack], Running]
    protocol: str
    put: Asked
    get: Asked
    hello: str = ""
    """Sent once on each connection."""

    @property
    def missing(self) -> list[str]:
        """The programs that are not here."""
        return [program for program in self.programs if shutil.which(program) is None]

    @contextmanager
    def running(self, home: Path) -> Iterator[Running]:
        """Start it with its data in this directory, and end it in the end."""
        home.mkdir()
        with ExitStack() as stack:
            yield self.start(home, stack)


def process(stack: ExitStack, home: Path, *words: str) -> int:
    """Start a process that ends with the stack. Its pid."""
    log = stack.enter_context((home / "log").open("ab"))
    started = subprocess.Popen(words, stdout=log, stderr=log, cwd=home)

    def end() -> None:
        started.kill()
        started.wait()

    stack.callback(end)
    return started.pid


def awaited(what: str, true: Callable[[], bool]) -> None:
    """Wait until it is true. It may raise until then."""
    until = time.monotonic() + START_S
    while True:
        with suppress(OSError, redis.RedisError, ValueError):
            if true():
                return
        if time.monotonic() > until:
            raise TimeoutError(f"{what} did not start within {START_S:.0f} s")
        time.sleep(0.05)


# ---- ours --------------------------------------------------------------------------------------


def kvnode(
    home: Path,
    stack: ExitStack,
    *flags: str,
    source: Path | None = None,
    count: int = 3,
    joins: int = 0,
    spare_ports: int = 0,
) -> Running:
    """Nodes as `kvctl up` starts them, with three copies of each key.

    source: another checkout. joins: how many of the nodes join one by one after the start.
    spare_ports: for how many further nodes the next ports are free.
    """
    ctl = [sys.executable, "-m", "kvctl", "-o", "json"]
    env = os.environ | {"KVCTL_HOME": str(home)}
    if source is not None:
        env |= {"PYTHONSAFEPATH": "1", "PYTHONPATH": str(source)}
    port = free_ports(count + spare_ports, in_a_row=True, beside=DOOR_PORTS)[0]

    def run(*words: str) -> dict[str, object]:
        done = subprocess.run([*ctl, *words], env=env, capture_output=True, text=True, check=True)
        told: dict[str, object] = json.loads(done.stdout)
        return told

    stack.callback(run, "down", "--wipe", "--yes")
    run("up", "--nodes", str(count - joins), "--base-port", str(port), *flags)
    for number in range(count - joins + 1, count + 1):
        run("node", "add", f"n{number}")
        run("cluster", "join", f"n{number}")
        run("cluster", "plan")
        run("cluster", "commit", "--yes")
        run("wait", "ring-ready", "--timeout", "300s")
    nodes = run("node", "ls")["nodes"]
    assert isinstance(nodes, list)
    return Running(
        [f"127.0.0.1:{port + REDIS_PORTS + i}" for i in range(count)],
        [node["pid"] for node in nodes],
        ",".join(node["address"] for node in nodes),
    )


# ---- the others --------------------------------------------------------------------------------


def redis_servers(home: Path, stack: ExitStack) -> Running:
    """A primary and two replicas. Each syncs its log before it acknowledges anything."""
    ports = free_ports(3)
    pids = []
    for i, port in enumerate(ports):
        data = home / str(i)
        data.mkdir()
        safe = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
        safe += ("--repl-diskless-sync-delay", "0")
        follows = ("--replicaof", f"127.0.0.1 {ports[0]}") if i else ()
        words = (
            "redis-server",
            "--bind",
            "127.0.0.1",
            "--port",
            str(port),
            "--dir",
            str(data),
            *safe,
            *follows,
        )
        pids.append(process(stack, home, *words))
    first = stack.enter_context(redis.Redis(port=ports[0]))
    awaited("redis-server", lambda: first.info("replication")["connected_slaves"] == 2)
    awaited("redis-server", lambda: bool(first.set("k", "v")) and first.wait(2, 1_000) == 2)
    return Running([f"127.0.0.1:{ports[0]}"], pids)


def etcd_servers(home: Path, stack: ExitStack) -> Running:
    """Three members, asked by way of HTTP."""
    ports, peers = free_ports(3), free_ports(3)
    members = ",".join(f"e{i}=http://127.0.0.1:{port}" for i, port in enumerate(peers))
    pids = []
    for i, (port, peer) in enumerate(zip(ports, peers, strict=True)):
        client, other = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{peer}"
        words = (
            "etcd", "--name", f"e{i}", "--data-dir", str(home / str(i)),
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--listen-peer-urls", other, "--initial-advertise-peer-urls", other,
            "--initial-cluster", members, "--initial-cluster-state", "new",
        )  # fmt: skip
        pids.append(process(stack, home, *words))

    def healthy(port: int) -> bool:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/health", timeout=1) as answer:
            return b"true" in answer.read()

    awaited("etcd", lambda: all(map(healthy, ports)))
    return Running([f"127.0.0.1:{port}" for port in ports], pids)


def memcached(home: Path, stack: ExitStack) -> Running:
    """One process, which keeps nothing on disk."""
    (port,) = free_ports(1)
    user = ("-u", "root") if os.geteuid() == 0 else ()
    pid = process(stack, home, "memcached", "-l", "127.0.0.1", "-p", str(port), *user)
    first = f"127.0.0.1:{port}"

    def answers() -> bool:
        with socket.create_connection(("127.0.0.1", port), 1):
            return True

    awaited("memcached", answers)
    return Running([first], [pid])


def over_http(path: str, **fields: str) -> Asked:
    """A request to etcd. Twelve digits are valid base64 as they are."""
    body = json.dumps(fields)
    head = f"POST /v3/kv/{path} HTTP/1.1\r\nHost: etcd\r\nContent-Length: {len(body)}\r\n\r\n"
    return Asked(head + body)


def resp(*words: str) -> str:
    """A command as the libraries of Redis send it."""
    return f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)


SET, GET = Asked(resp("SET", KEY, VALUE)), Asked(resp("GET", KEY))
WAIT = resp("WAIT", "1", "1000")
ENCODED = base64.b64encode(VALUE.encode()).decode()

STRONG = System(
    "kvnode strong",
    "syncs a write on two of three nodes, and is linearizable.",
    (),
    kvnode,
    "resp",
    SET,
    GET,
)
EVENTUAL = STRONG._replace(
    name="kvnode eventual",
    promise="syncs a write on two nodes, reads from two, and stays writable in a network partition.",
    hello="KV.MODE eventual",
)
REDIS = System(
    "Redis",
    "has two replicas, `appendfsync always`, and `WAIT 1` after each write. "
    "The primary alone answers reads. A failover can lose acknowledged writes.",
    ("redis-server",),
    redis_servers,
    "resp",
    Asked(SET.text + WAIT, 2),
    GET,
)
ETCD = System(
    "etcd",
    "syncs a write on two of three members, and is linearizable. "
    "Requests go through its JSON gateway, an overhead that gRPC clients do not have.",
    ("etcd",),
    etcd_servers,
    "http",
    over_http("put", key=KEY, value=ENCODED),
    over_http("range", key=KEY),
)
MEMCACHED = System(
    "memcached",
    "is a single process, and keeps its data only in memory.",
    ("memcached",),
    memcached,
    "memcached",
    Asked(f"set {KEY} 0 0 {VALUE_BYTES}\r\n{VALUE}\r\n"),
    Asked(f"get {KEY}\r\n"),
)
