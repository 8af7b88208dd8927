"""Producers and workers for the picture of the queues: some keep up, and some do not."""

from __future__ import annotations

import math
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from typing import Any

import redis

IDLE_WORKERS = 3


@contextmanager
def queue_traffic(url: str) -> Iterator[None]:
    """Use some lists and a stream during the `with` block."""
    stop = Event()
    with redis.Redis.from_url(url) as client, ThreadPoolExecutor() as pool:
        running = [pool.submit(_work, client, stop)]
        running += [pool.submit(_wait, client, stop) for _ in range(IDLE_WORKERS)]
        try:
            yield
        finally:
            stop.set()
        for each in running:
            each.result()


def _wait(client: Any, stop: Event) -> None:
    while not stop.is_set():
        client.brpop("webhooks", 2)


def _work(client: Any, stop: Event) -> None:
    client.rpush("emails", *range(4_000))
    client.rpush("emails:failed", *range(17))
    for group in ("billing", "search"):
        client.xgroup_create("orders", group, mkstream=True)
    second = 0
    while not stop.wait(1):
        second += 1
        client.rpush("emails", *range(12))
        client.lpop("emails", 45)
        client.rpush("thumbnails", *range(30))
        client.lpop("thumbnails", 18)
        client.lpush("webhooks", second)
        orders = client.pipeline()
        for number in range(round(14 + 6 * math.sin(second / 8))):
            orders.xadd("orders", {"id": number}, maxlen=600, approximate=False)
        orders.execute()
        for group, count in ("billing", 50), ("search", 9):
            ((_, entries),) = client.xreadgroup(group, f"w{second % 2}", {"orders": ">"}, count)
            unfinished = group == "search" and second % 10 == 0
            client.xack("orders", group, *[entry[0] for entry in entries[unfinished:]])
