"""Real nodes get SIGTERM under workers of all protocols. `make test-stops` does it fifty times."""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from itertools import count

import redis
from pymemcache.client.base import Client as Memcached
from pymemcache.exceptions import MemcacheError

from kvctl import KvError
from kvctl.testing import TemporaryCluster, cluster
from kvnode.protocol.events import NODE_STOPPED
from tests.conftest import eventually

STOPS = int(os.environ.get("CLEAN_STOPS", "3"))
JOBS = 3_000
ERRORS = redis.RedisError, MemcacheError, KvError, HTTPException, OSError
POP_SCRIPT = "return redis.call('RPOP', KEYS[1])"
POPS: dict[str, Callable[[redis.Redis, str], list]] = {
    "brpop": lambda r, key: [r.brpop([key], 1)],
    "blmove": lambda r, key: [r.blmove(key, f"{key}:taken", 1)],
    "rpop": lambda r, key: [r.rpop(key)],
    "script": lambda r, key: [r.eval(POP_SCRIPT, 1, key)],
    "multi": lambda r, key: r.pipeline().rpop(key).incr(f"{key}:count").execute()[:1],
    "pipeline": lambda r, key: r.pipeline(False).rpop(key).eval(POP_SCRIPT, 1, key).execute(),
}


def connect(running: TemporaryCluster, node: str) -> redis.Redis:
    return redis.from_url(running.node(node).redis_url, socket_timeout=30, retry=None)


def call_dynamodb(running: TemporaryCluster, node: str, operation: str, **body: object) -> dict:
    address = running.node(node).dynamodb_endpoint.removeprefix("http://")
    headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}"}
    with closing(HTTPConnection(address, timeout=30)) as http:
        http.request("POST", "/", json.dumps({"TableName": "counts", **body}), headers)
        response = http.getresponse()
        if response.status != 200:
            raise HTTPException(response.read())
        return json.load(response)


class Work:
    """Commands that each change one key by one, and how many of them were answered."""

    def __init__(self, running: TemporaryCluster, prefix: str) -> None:
        self.running = running
        self.prefix = prefix
        self.workers: list[tuple[str, Callable[[], list]]] = []
        self.applied: dict[str, Callable[[], int]] = {}
        self.answered: list[str] = []
        self.done = threading.Event()

    def add_pops(self, kind: str, node: str, workers: int) -> None:
        key = f"{self.prefix}:{len(self.workers)}:{kind}:{node}"
        server = connect(self.running, node)
        server.rpush(key, *["j"] * JOBS)
        self.workers += [(key, lambda: POPS[kind](server, key))] * workers
        self.applied[key] = lambda: JOBS - connect(self.running, node).llen(key)

    def add_memcached(self, node: str) -> None:
        key = f"{self.prefix}:memcached"
        cache = Memcached(self.running.node(node).memcached_address, timeout=30)
        cache.set(key, 0, noreply=False)
        self.workers.append((key, lambda: [cache.incr(key, 1)]))
        self.applied[key] = lambda: int(connect(self.running, node).get(key))

    def add_dynamodb(self, node: str) -> None:
        key = f"{self.prefix}:dynamodb"

        def add(amount: int) -> int:
            reply = call_dynamodb(
                self.running,
                node,
                "UpdateItem",
                Key={"id": {"S": key}},
                UpdateExpression="ADD n :amount",
                ExpressionAttributeValues={":amount": {"N": str(amount)}},
                ReturnValues="ALL_NEW",
            )
            return int(reply["Attributes"]["n"]["N"])

        self.workers.append((key, lambda: [add(1)]))
        self.applied[key] = lambda: add(0)

    def add_native(self, node: str) -> None:
        key = f"{self.prefix}:native"
        kv, numbers = self.running.client(timeout=10), count()
        self.workers.append((key, lambda: [kv.put(f"{key}{next(numbers)}", b"v", via=node)]))
        self.applied[key] = lambda: len(list(kv.scan(key, r="all")))

    def run(self, key: str, command: Callable[[], list]) -> None:
        with suppress(*ERRORS):
            while not self.done.is_set():
                self.answered.extend([key for reply in command() if reply is not None])


def stop_under_load(running: TemporaryCluster, number: int) -> None:
    node, other = running.nodes[number % 4], running.nodes[(number + 1) % 4]
    work = Work(running, f"stop{number}")
    for kind in (*POPS, "brpop", "brpop"):
        work.add_pops(kind, node, workers=3)
    for _ in range(4):
        work.add_pops("brpop", other, workers=1)
    work.add_memcached(node)
    work.add_dynamodb(node)
    work.add_native(node)
    with ThreadPoolExecutor(len(work.workers)) as pool:
        futures = [pool.submit(work.run, *worker) for worker in work.workers]
        try:
            assert eventually(lambda: set(work.answered) == set(work.applied), 60)
            running.stop(node)
        finally:
            work.done.set()
    for future in futures:
        future.result()
    stops = [line for line in running.events(1_000) if f" {node} stop: " in line]
    assert stops[-1].endswith(NODE_STOPPED(node=node).text)
    running.heal()
    applied = {key: read() for key, read in work.applied.items()}
    assert applied == {key: work.answered.count(key) for key in applied}
    print(f"stop {number + 1}, of {node}: {len(work.answered)} changes, each with its reply")


def test_a_clean_stop_loses_no_job_and_no_reply() -> None:
    """With four nodes some commands are forwarded, by the stopping node and to it."""
    with cluster(4, settings={"max_pair_bytes": 20_000}) as running:
        call_dynamodb(
            running,
            "n1",
            "CreateTable",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        for number in range(STOPS):
            stop_under_load(running, number)
