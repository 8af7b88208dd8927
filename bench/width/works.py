"""The work of each row. Each function checks its result, returns its figure, and leaves the keys in place."""

from __future__ import annotations

import json
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from multiprocessing import get_context
from pathlib import Path

from bench.dynamodb import at_dynamodb, call, create, linked
from bench.generator import cpu_s
from bench.joins import Period, send_requests
from bench.systems import kvnode
from bench.width.targets import NODES, PREFIX, Cluster, EtcdPeer, Target, start_peer
from kvnode import config

IDLE_NODES, IDLE_WINDOW_S = 15, 3
CLIENT_WARM_S, CLIENT_LEAST_S = 1.5, 3
QUEUE_ELEMENTS, MESSAGES, MULTI_KEYS = 50, 500, 100
BATCH_WRITE_ITEMS = 25


class Stopwatch:
    """The time of a `with` block."""

    began = ended = 0.0

    def __enter__(self) -> Stopwatch:
        self.began = time.monotonic()
        return self

    def __exit__(self, *_: object) -> None:
        self.ended = time.monotonic()

    @property
    def seconds(self) -> float:
        """How long it took."""
        return self.ended - self.began


def write_keys(target: Target) -> float:
    """The floor of work that touches each key: `put_many` of them all."""
    with Stopwatch() as watch:
        target.fill()
    return watch.seconds


def _check_keys(cluster: Cluster) -> None:
    found = [(item.key, item.value) for item in cluster.client.scan(PREFIX)]
    assert found == [(key, cluster.value) for key in cluster.keys], "the keys have changed"


# ---- Redis and memcached clients -----------------------------------------------------------------


def scan_iter(target: Target) -> float:
    """redis-py's loop over SCAN, without a COUNT."""
    with target.redis() as client, Stopwatch() as watch:
        found = set(client.scan_iter())
    assert found == set(target.keys)
    return watch.seconds


def dbsize(target: Target) -> float:
    """DBSIZE."""
    with target.redis() as client, Stopwatch() as watch:
        count = client.dbsize()
    assert count == len(target.keys), count
    return watch.seconds


def list_keys(target: Target) -> float:
    """KEYS."""
    with target.redis() as client, Stopwatch() as watch:
        found = client.keys()
    assert sorted(found) == target.keys
    return watch.seconds


def mget(target: Target) -> float:
    """MGET of all keys."""
    with target.redis() as client, Stopwatch() as watch:
        values = [value for keys in target.batches(MULTI_KEYS) for value in client.mget(keys)]
    assert values == [target.value] * len(target.keys)
    return watch.seconds


def flushdb(target: Target) -> float:
    """FLUSHDB."""
    with target.redis() as client:
        with Stopwatch() as watch:
            client.flushdb()
        assert client.dbsize() == 0
    target.fill()
    return watch.seconds


def fill_set(target: Target) -> float:
    """SADD of as many members as there are keys, and SMEMBERS."""
    with target.redis() as client:
        with Stopwatch() as watch:
            for members in target.batches(10 * MULTI_KEYS):
                client.sadd("set", *members)
            found = client.smembers("set")
        client.delete("set")
    assert found == set(target.keys)
    return watch.seconds


def queue(target: Target) -> float:
    """RPUSH, until a waiting BLPOP has the element. A cluster has that at another node."""
    seconds = 0.0
    with target.redis() as pusher, target.redis(-1) as popper, ThreadPoolExecutor(1) as pool:
        for number in range(QUEUE_ELEMENTS):
            popped = pool.submit(popper.blpop, ["queue"], 30)
            time.sleep(0.02)  # a worker that waits, as most do
            with Stopwatch() as watch:
                pusher.rpush("queue", number)
                assert popped.result() == (b"queue", b"%d" % number)
            seconds += watch.seconds
    return seconds


def publish(target: Target) -> float:
    """PUBLISH, until a subscriber has the message. A cluster has it at another node."""
    with target.redis() as sender, target.redis(-1) as receiver, receiver.pubsub() as channel:
        channel.subscribe("news")
        assert channel.get_message(timeout=30)["type"] == "subscribe"
        with Stopwatch() as watch:
            for number in range(MESSAGES):
                sender.publish("news", number)
                assert channel.get_message(timeout=30)["data"] == b"%d" % number
    return watch.seconds


def memcached_multi(target: Target) -> float:
    """A pipeline of `set`, and a `get` of those keys, until all keys are through."""
    value = target.value
    with (
        socket.create_connection(("127.0.0.1", target.memcached_port())) as connection,
        connection.makefile("rb") as replies,
        Stopwatch() as watch,
    ):
        for keys in target.batches(MULTI_KEYS):
            sets = [b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value) for key in keys]
            connection.sendall(b"".join(sets) + b"get %b\r\n" % b" ".join(keys))
            values = [b"VALUE %b 0 %d\r\n%b\r\n" % (key, len(value), value) for key in keys]
            expected = b"STORED\r\n" * len(keys) + b"".join(values) + b"END\r\n"
            assert all(replies.readline() == line for line in expected.splitlines(keepends=True))
    return watch.seconds


# ---- the DynamoDB port ---------------------------------------------------------------------------


def dynamodb(cluster: Cluster) -> float:
    """BatchWriteItem of an item for each key, and a Scan of their table."""
    port, table, value = at_dynamodb(cluster.running), "items", {"S": cluster.value.decode()}
    create(port, table, "pk")
    with linked(port) as link:
        with Stopwatch() as watch:
            for keys in cluster.batches(BATCH_WRITE_ITEMS):
                items = [{"pk": {"S": key.decode()}, "v": value} for key in keys]
                puts = {table: [{"PutRequest": {"Item": item}} for item in items]}
                while puts:
                    reply = call(link, "BatchWriteItem", None, RequestItems=puts)
                    puts = reply["UnprocessedItems"]
            pages = [call(link, "Scan", table, ConsistentRead=True)]
            while after := pages[-1].get("LastEvaluatedKey"):
                pages.append(
                    call(link, "Scan", table, ConsistentRead=True, ExclusiveStartKey=after)
                )
        call(link, "DeleteTable", table)
    found = sorted((item["pk"]["S"], item["v"]["S"]) for page in pages for item in page["Items"])
    assert found == [(key.decode(), value["S"]) for key in cluster.keys]
    return watch.seconds


# ---- the Python client and kvctl -----------------------------------------------------------------


def python_scan(cluster: Cluster) -> float:
    """`Client.scan`."""
    with Stopwatch() as watch:
        _check_keys(cluster)
    return watch.seconds


def export(cluster: Cluster) -> float:
    """`kvctl export` to a file."""
    file = cluster.home / "export.jsonl"
    with Stopwatch() as watch:
        cluster.ctl("export", "--file", file)
    lines = [json.loads(line) for line in file.read_text().splitlines()[1:-1]]
    found = [(line["key"], line["value"]) for line in lines if line["key"].startswith(PREFIX)]
    assert found == [(key.decode(), cluster.value.decode()) for key in cluster.keys]
    return watch.seconds


def etcd_export(peer: EtcdPeer) -> float:
    """`etcdctl get --prefix`."""
    with Stopwatch() as watch:
        printed = peer.etcdctl("get", "--prefix", PREFIX)
    assert printed.split()[::2] == peer.keys
    return watch.seconds


def delete_prefix(cluster: Cluster) -> float:
    """`kvctl delete --prefix`."""
    seconds = _delete_keys(cluster)
    cluster.fill()
    return seconds


def _delete_keys(cluster: Cluster) -> float:
    with Stopwatch() as watch:
        cluster.ctl("delete", "--prefix", PREFIX, "--yes")
    assert not list(cluster.client.scan(PREFIX, 1))
    return watch.seconds


def import_file(cluster: Cluster) -> float:
    """`kvctl import` of an export."""
    file = cluster.home / "import.jsonl"
    cluster.ctl("export", PREFIX, "--file", file)
    return _import(cluster, file)


def import_redis(cluster: Cluster, *, rdb: bool = False) -> float:
    """`kvctl import` from a Redis or from its RDB file, with its comparison."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        source = start_peer("Redis", Path(home, "source"), stack, len(cluster.keys))
        source.fill()
        cluster.value = source.value
        if not rdb:
            return _import(cluster, f"redis://{source.running.addresses[0]}")
        with source.redis() as client:
            client.save()
            folder, name = (client.config_get(each)[each] for each in ("dir", "dbfilename"))
        return _import(cluster, Path(folder, name))


def _import(cluster: Cluster, source: Path | str) -> float:
    _delete_keys(cluster)
    with Stopwatch() as watch:
        cluster.ctl("import", source)
    _check_keys(cluster)
    return watch.seconds


# ---- operations ----------------------------------------------------------------------------------


def repair(cluster: Cluster) -> float:
    """`kvctl repair run`, which fails unless every exchange has ended."""
    with Stopwatch() as watch:
        cluster.ctl("repair", "run")
    return watch.seconds


@contextmanager
def _sixth_node(cluster: Cluster) -> Iterator[Callable[[], object]]:
    """Grow the cluster, and give the work that shrinks it."""
    cluster.ctl("cluster", "resize", NODES + 1, "--yes")
    cluster.converge()
    yield lambda: cluster.ctl("cluster", "resize", NODES, "--yes")
    assert len(cluster.client.admin.ring().members) == NODES
    _check_keys(cluster)


@contextmanager
def _outage(cluster: Cluster) -> Iterator[Callable[[], object]]:
    """Write all keys while a node is dead, and give the work that brings it up to date."""

    def restart() -> None:
        cluster.ctl("node", "start", "n3")
        cluster.converge()

    cluster.ctl("fault", "kill", "n3", "--yes")
    cluster.fill()
    yield restart
    _check_keys(cluster)


def shrink(cluster: Cluster) -> float:
    """`kvctl cluster resize` from six nodes to five."""
    with _sixth_node(cluster) as work, Stopwatch() as watch:
        work()
    return watch.seconds


def catch_up(cluster: Cluster) -> float:
    """From the start of a node that has missed a write of each of its keys, until all roots are equal."""
    with _outage(cluster) as work, Stopwatch() as watch:
        work()
    return watch.seconds


def idle_cpu(cluster: Cluster) -> float:
    """The cores that a new cluster of fifteen nodes uses at rest."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        pids = kvnode(Path(home), stack, source=cluster.source, count=IDLE_NODES).pids
        time.sleep(config.REST_AFTER_MS / 1_000 + 2)
        before = cpu_s(pids)
        with Stopwatch() as watch:
            time.sleep(IDLE_WINDOW_S)
        return (cpu_s(pids) - before) / watch.seconds


# ---- beside a client -----------------------------------------------------------------------------


def _p99_beside(cluster: Cluster, work: Callable[[], object], least_s: float = 0) -> float:
    """The p99 of a steady client in ms, while the work is done once, or again and again for so long."""
    stop = cluster.home / "stop"
    stop.unlink(missing_ok=True)
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        pool.submit(Period, 0, 0).result()  # the process has loaded its modules
        client = pool.submit(send_requests, cluster.running.connect, stop)
        try:
            time.sleep(CLIENT_WARM_S)
            with Stopwatch() as watch:
                work()
                while time.monotonic() < watch.began + least_s:
                    work()
        finally:
            stop.touch()
    return Period(watch.began, watch.ended).p99_ms(client.result())


def p99_repair(cluster: Cluster) -> float:
    """Beside `repair`."""
    return _p99_beside(cluster, lambda: repair(cluster), CLIENT_LEAST_S)


def p99_export(cluster: Cluster) -> float:
    """Beside `export`."""
    return _p99_beside(cluster, lambda: export(cluster), CLIENT_LEAST_S)


def p99_shrink(cluster: Cluster) -> float:
    """Beside `shrink`."""
    with _sixth_node(cluster) as work:
        return _p99_beside(cluster, work)


def p99_catch_up(cluster: Cluster) -> float:
    """Beside `catch_up`."""
    with _outage(cluster) as work:
        return _p99_beside(cluster, work)
