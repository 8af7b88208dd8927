"""What a row of the benchmark runs on: a cluster of some checkout, or a peer, with its keys."""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import redis

from bench.systems import ETCD, MEMCACHED, REDIS, VALUE_BYTES, Running, System, kvnode
from kvctl import Client

PREFIX = "key:"
NODES, SPARE_PORTS = 5, 40
"""Each resize takes a new node, with the next port."""
WRITE_KEYS, ETCD_TRANSACTION_KEYS = 2_000, 128
PATIENCE_S = 600


class Target:
    """A running system, and the keys that it is to hold."""

    def __init__(self, home: Path, running: Running, size: int) -> None:
        self.home = home
        self.running = running
        self.keys = [f"{PREFIX}{number:07}".encode() for number in range(size)]
        self.value = b""
        """That of all keys; empty until they are written."""
        self._writes = 0

    def redis(self, member: int = 0) -> redis.Redis:
        """A client of a member's Redis port. Redis has only that of its primary."""
        host, port = self.running.addresses[member].split(":")
        return redis.Redis(host, int(port), socket_timeout=PATIENCE_S)

    def memcached_port(self) -> int:
        """Its port for memcached clients."""
        return int(self.running.addresses[0].split(":")[1])

    def batches(self, size: int) -> Iterator[list[bytes]]:
        """All keys, so many at a time."""
        for start in range(0, len(self.keys), size):
            yield self.keys[start : start + size]

    def fill(self) -> None:
        """Give all keys a new value."""
        self._writes += 1
        self.value = (b"%d" % self._writes).ljust(VALUE_BYTES, b"x")
        self._write()

    def _write(self) -> None:
        """Store `value` under each key. The rows of memcached write their own keys."""


class RedisPeer(Target):
    """A primary with two replicas."""

    def _write(self) -> None:
        with self.redis() as client:
            client.flushdb()
            client.mset(dict.fromkeys(self.keys, self.value))


class EtcdPeer(Target):
    """Three members."""

    def etcdctl(self, *words: str) -> bytes:
        """Run etcdctl, and return what it prints."""
        command = ["etcdctl", "--endpoints", self.running.addresses[0], *words]
        return subprocess.check_output(command, env=os.environ | {"ETCDCTL_API": "3"})

    def _write(self) -> None:
        value = base64.b64encode(self.value).decode()
        for keys in self.batches(ETCD_TRANSACTION_KEYS):
            puts = [{"key": base64.b64encode(key).decode(), "value": value} for key in keys]
            body = json.dumps({"success": [{"request_put": put} for put in puts]}).encode()
            urllib.request.urlopen(f"http://{self.running.addresses[0]}/v3/kv/txn", body).close()


class Cluster(Target):
    """Five nodes with default settings that allow flushes, and the kvctl of their checkout."""

    def __init__(self, home: Path, stack: ExitStack, source: Path, size: int, mode: str) -> None:
        running = kvnode(
            home, stack, "--allow-flush", source=source, count=NODES, spare_ports=SPARE_PORTS
        )
        super().__init__(home, running, size)
        self.source = source
        self.mode = mode
        self.client = stack.enter_context(Client(running.connect, 30))

    def ctl(self, *words: object) -> Any:
        """Run kvctl, and return what it prints."""
        command = [sys.executable, "-P", "-m", "kvctl", "-o", "json", *map(str, words)]
        variables = os.environ | {"KVCTL_HOME": str(self.home), "PYTHONPATH": str(self.source)}
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return json.loads(done.stdout or "null")

    def converge(self) -> None:
        """Wait until all owners hold the same."""
        self.ctl("wait", "converged", "--timeout", f"{PATIENCE_S}s")

    def pids(self) -> list[int]:
        """Those of the nodes that run."""
        return [node["pid"] for node in self.ctl("node", "ls")["nodes"] if node["pid"]]

    def memcached_port(self) -> int:
        return super().memcached_port() + 1_000

    def _write(self) -> None:
        for keys in self.batches(WRITE_KEYS):
            self.client.put_many(dict.fromkeys(keys, self.value), mode=self.mode)


PEERS: dict[str, tuple[System, type[Target]]] = {
    "Redis": (REDIS, RedisPeer),
    "etcd": (ETCD, EtcdPeer),
    "memcached": (MEMCACHED, Target),
}


def start_peer(name: str, home: Path, stack: ExitStack, size: int) -> Target:
    """Start a peer that ends with the stack."""
    system, kind = PEERS[name]
    return kind(home, stack.enter_context(system.running(home)), size)
