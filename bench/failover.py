"""`python -m bench failover [ROUNDS]`: the time without writes, and the acknowledged writes that are lost,
when the node of a Sentinel client fails. Needs root, redis-server, iproute2 and nftables.

It runs in a network namespace of its own, in which packets between the Redis servers can be dropped.
"""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import count, pairwise
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from bench.page import publish, table
from bench.results import Samples, in_turn, spread
from kvctl.testing import TemporaryCluster, cluster
from tools.live.watching import until

INSIDE = "BENCH_FAILOVER_OUTSIDE"
"""The environment variable that has the namespace which the benchmark has left."""
PAUSE, LOST = "longest time without a write, s", "acknowledged writes lost"
WRITES_EACH_S, PARTITION_S, WITHIN_S = 0.01, 5, 40
HOSTS = ("127.0.0.11", "127.0.0.12", "127.0.0.13")
REDIS_PORT, SENTINEL_PORT = 6379, 26379
REDIS_FLAGS = {
    "Redis": "",
    "Redis, min-replicas-to-write": "--min-replicas-to-write 1 --min-replicas-max-lag 1",
}
CASES = [
    *(("kvnode", fault) for fault in ("stop", "kill", "pause", "partition")),
    *((system, fault) for system in REDIS_FLAGS for fault in ("kill", "partition")),
]


class Target(NamedTuple):
    """A system that is ready for one fault."""

    sentinels: Sequence[tuple[str, int]]
    """In the order in which the client asks them."""
    strike: Callable[[], object]
    survivor: Callable[[], redis.Redis]
    """Called when the client is done: the server whose data counts from then on."""


def write(sentinels: Sequence[tuple[str, int]], acked: dict[str, float], enough: Event) -> None:
    """Write new keys, and note when each was acknowledged. After any error, ask a Sentinel again."""
    prefix = time.monotonic_ns()
    sentinel: Any = Sentinel(sentinels, socket_timeout=1, socket_connect_timeout=1)
    with sentinel.master_for("mymaster") as client:
        for number in count():
            try:
                client.set(key := f"{prefix}:{number}", "x" * 100)
                acked[key] = time.monotonic()
            except redis.RedisError:
                client.connection_pool.disconnect()
            if enough.wait(WRITES_EACH_S):
                return


def measure(target: Target, fault: str) -> tuple[float, int]:
    """The longest time between two acknowledged writes, and how many of all are gone."""
    acked: dict[str, float] = {}
    enough = Event()
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write, target.sentinels, acked, enough)
        try:
            until(lambda: len(acked) >= 20, "the first writes", WITHIN_S)
            time.sleep(random.random())  # at any moment between two heartbeats
            target.strike()
            time.sleep(PARTITION_S if fault == "partition" else 0)
            before = len(acked)
            until(lambda: len(acked) >= before + 20, "writes during the fault", WITHIN_S)
        finally:
            enough.set()
        writer.result()
    with target.survivor() as survivor:
        values: Any = survivor.mget(list(acked))
    return max(b - a for a, b in pairwise(acked.values())), values.count(None)


def kvnode_target(running: TemporaryCluster, fault: str) -> Target:
    """The client first asks the Sentinel port of the node that fails."""
    named = running.named_node()
    assert named is not None
    place = running.nodes.index(named)

    def survivor() -> redis.Redis:
        running.heal()
        return redis.Redis.from_url(running.node(named).redis_url)

    sentinels = running.sentinels[place:] + running.sentinels[:place]
    return Target(sentinels, lambda: getattr(running, fault)(named), survivor)


def _ask(host: str, port: int, *command: str) -> Any:
    """A reply in RESP2; None if the server does not answer."""
    server = redis.Redis(host, port, protocol=2, retry=Retry(NoBackoff(), 0), decode_responses=True)
    with server, suppress(redis.RedisError):
        return server.execute_command(*command)  # type: ignore[no-untyped-call]
    return None


def _knows_all(host: str) -> bool:
    facts = _ask(host, SENTINEL_PORT, "INFO") or {}
    master = facts.get("master0", {})
    return (master.get("slaves"), master.get("sentinels")) == (2, 3)


def _replicas_online() -> bool:
    facts = _ask(HOSTS[0], REDIS_PORT, "INFO") or {}
    return all(facts.get(f"slave{n}", {}).get("state") == "online" for n in range(2))


def _promoted() -> redis.Redis:
    def address() -> Any:
        return _ask(HOSTS[1], SENTINEL_PORT, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")

    until(lambda: address()[0] != HOSTS[0], "a replica is promoted", WITHIN_S)
    return redis.Redis(address()[0], REDIS_PORT)


def _cut_primary_off() -> None:
    own, others = HOSTS[0], f"{{ {', '.join(HOSTS[1:])} }}"
    rules = f"ip saddr {own} ip daddr {others} drop; ip saddr {others} ip daddr {own} drop;"
    chain = f"chain in {{ type filter hook input priority 0; {rules} }};"
    subprocess.run(["nft", f"table inet cut {{ {chain} }}"], check=True)


@contextmanager
def redis_target(flags: str, fault: str) -> Iterator[Target]:
    """A new primary and two replicas, each with a Sentinel. The client does not know that of the primary:
    in a partition, that one would send it back to the old primary for as long as the partition lasts.
    """
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:

        def start(host: str, port: int, line: str) -> subprocess.Popen[bytes]:
            folder = Path(tempfile.mkdtemp(dir=home))
            (folder / "sentinel.conf").write_text(
                f"sentinel monitor mymaster {HOSTS[0]} {REDIS_PORT} 2\n"
                "sentinel down-after-milliseconds mymaster 1000\n"
                "sentinel failover-timeout mymaster 3000\n"
            )
            place = f"--bind {host} --bind-source-addr {host} --port {port} --protected-mode no"
            words = f"redis-server {line} {place}".split()
            process = subprocess.Popen(words, cwd=folder, stdout=subprocess.DEVNULL)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        stack.callback(subprocess.run, ["nft", "flush", "ruleset"], check=True)
        flags += " --appendonly yes --appendfsync always --repl-diskless-sync-delay 0"
        primary = start(HOSTS[0], REDIS_PORT, flags)
        until(lambda: bool(_ask(HOSTS[0], REDIS_PORT, "PING")), "the primary answers", WITHIN_S)
        for host in HOSTS[1:]:
            start(host, REDIS_PORT, f"{flags} --replicaof {HOSTS[0]} {REDIS_PORT}")
        until(_replicas_online, "the replicas are online", WITHIN_S)
        for host in HOSTS:
            start(host, SENTINEL_PORT, "sentinel.conf --sentinel")
        until(lambda: all(map(_knows_all, HOSTS)), "the Sentinels know each other", WITHIN_S)
        sentinels = [(host, SENTINEL_PORT) for host in HOSTS[1:]]
        yield Target(sentinels, primary.kill if fault == "kill" else _cut_primary_off, _promoted)


def enter_namespace() -> None:
    """Run this program again in a new network namespace, unless it is in one."""
    own = os.readlink("/proc/self/ns/net") if sys.platform == "linux" else ""
    if os.environ.get(INSIDE, own) != own:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        return
    if os.geteuid() or not all(map(shutil.which, ("unshare", "ip", "nft", "redis-server"))):
        sys.exit("this benchmark needs Linux, root, redis-server, iproute2 and nftables")
    again = ["unshare", "--net", sys.executable, "-m", "bench.failover", *sys.argv[1:]]
    os.execvpe(again[0], again, os.environ | {INSIDE: own})


def main(rounds: str = "5") -> None:
    """Measure each case in each round, and publish the result."""
    enter_namespace()
    samples: Samples = {f"{system}, {fault}": defaultdict(list) for system, fault in CASES}
    with cluster(3, sentinel=True) as running:
        for system, fault in in_turn(CASES, int(rounds)):
            if system == "kvnode":
                pause, lost = measure(kvnode_target(running, fault), fault)
            else:
                with redis_target(REDIS_FLAGS[system], fault) as target:
                    pause, lost = measure(target, fault)
            print(f"{system}, {fault}: {pause:.2f} s, {lost} lost", file=sys.stderr)
            samples[f"{system}, {fault}"][PAUSE].append(pause)
            samples[f"{system}, {fault}"][LOST].append(lost)
    version = subprocess.check_output(["redis-server", "--version"], text=True).split()[2][2:]
    rows = [(case, spread(of[PAUSE], 2), spread(of[LOST])) for case, of in samples.items()]
    publish(
        "failover",
        f"redis-py {redis.__version__} writes a new key, waits 10 ms, and writes the next, with timeouts "
        f"of 1 s. After any error it asks a Sentinel again. The figures are medians of {rounds} rounds, "
        f"with their ranges. kvnode has three nodes with default settings. Redis {version} has a primary "
        "and two replicas with `appendfsync always`, and three Sentinels with a quorum of 2, "
        "`down-after-milliseconds 1000` and `failover-timeout 3000`. Its second configuration adds "
        "`min-replicas-to-write 1` and `min-replicas-max-lag 1`. The client does not send `WAIT`. With "
        "kvnode it first asks the Sentinel of the failing node, and with Redis it never asks that one, "
        "which would keep it at a primary that is cut off.\n\n"
        "A partition cuts the node and its Sentinel off from the other two, by kvnode's fault injection "
        f"or by dropping packets, and the client still reaches all. It lasts for at least {PARTITION_S} s, "
        "and until the client can write. Lost writes are those that the healed cluster, or the promoted "
        "replica, does not have. A Redis primary without `min-replicas-to-write` goes on acknowledging, "
        "so its loss grows with the partition.",
        table(("", PAUSE, LOST), rows),
        samples={case: dict(of) for case, of in samples.items()},
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
