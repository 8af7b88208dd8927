"""The data and the traffic of a small shop, for the pictures of the browser and the activity screen."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random
from typing import Any

import boto3
import redis
from botocore.config import Config

from kvctl.local import cluster as local

SESSIONS, JOBS = 2_000, 15_000


class Shop:
    """Redis and DynamoDB clients of the cluster `local`."""

    def __init__(self, started: dict[str, Any]) -> None:
        """`started` is the output of `kvctl up -o json`. This writes the data."""
        spec = local.load("local").spec
        urls = [f"redis://{spec.doors(node)['redis']}" for node in spec.nodes]
        self._web = redis.Redis.from_url(urls[0], client_name="web")
        self._worker = redis.Redis.from_url(urls[1], client_name="worker")
        self._rng = Random(1)
        session = boto3.Session("any", "any", region_name="local")
        tables = session.resource(
            "dynamodb", endpoint_url=started["dynamodb"], config=Config(proxies={})
        )
        self._orders = tables.create_table(
            TableName="orders",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        self._fill()

    def _fill(self) -> None:
        settings = {
            "currency": "EUR",
            "open": True,
            "limits": {"cart": 50},
            "pay": ["card", "bill"],
        }
        pipe = self._web.pipeline(transaction=False)
        pipe.set("app:config", json.dumps(settings))
        pipe.set("app:logo", b"\x89PNG\r\n\x1a\n" + self._rng.randbytes(6_000))
        pipe.zadd("bestsellers", {"milk": 412, "bread": 388, "tea": 97})
        pipe.hset("cart:17", mapping={"milk": 2, "bread": 1, "tea": 3, "coupon": "SPRING"})
        pipe.expire("cart:17", 7_200)
        pipe.rpush("jobs:mail", *map(self._job, range(JOBS)))
        pipe.sadd("regions", "north", "south", "west")
        for number in range(SESSIONS):
            token = self._rng.randbytes(self._rng.randint(8, 40)).hex()
            pipe.set(f"session:{number}", token, ex=self._rng.randint(600, 3_600))
        pipe.execute()

    def _job(self, number: int) -> str:
        task = self._rng.choices(("receipt", "reminder", "refund"), (200, 50, 1))[0]
        to = f"user{self._rng.randrange(SESSIONS)}@example.com"
        return json.dumps({"task": task, "order": 40_000 + number, "to": to, "attempt": 1})

    def _browse(self) -> None:
        numbers = (int(self._rng.paretovariate(0.1)) % SESSIONS for _ in range(5))
        self._web.mget("app:config", *(f"session:{number}" for number in numbers))

    def _count(self) -> None:
        self._worker.hincrby(f"cart:{self._rng.randint(17, 19)}", "milk")
        self._worker.zincrby("bestsellers", 1, "milk")

    def _order(self) -> None:
        self._orders.put_item(Item={"id": f"order-{self._rng.randrange(900)}", "total": 12})

    @contextmanager
    def traffic(self) -> Iterator[None]:
        """Send requests during a `with` block."""
        done = threading.Event()

        def repeat(request: Callable[[], None]) -> None:
            while not done.wait(0.01):
                request()

        with ThreadPoolExecutor() as pool:
            results = pool.map(repeat, (self._browse, self._count, self._order))
            try:
                yield
            finally:
                done.set()
            list(results)
