"""Two of five real nodes are sick. Puts in mode eventual succeed, as they do when those two are dead."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvctl import KvError
from kvctl.testing import cluster
from tests.harness.cases import later

GOAL_S = 5
PUTS = 200


def late(running, node):
    running.delay(node, 5)


def hanging_disk(running, node):
    running.slow_disk(node, 10)


def failures(client, prefix, count):
    def put(number):
        try:
            client.put(f"{prefix}:{number}", b"v")
        except KvError as error:
            return error
        return None

    with ThreadPoolExecutor(16) as pool:
        return [error for error in pool.map(put, range(count)) if error]


async def node_of_async_status(running):
    async with running.async_client() as client:
        return (await client.admin.status()).asked


@pytest.mark.parametrize(
    ("first", "second"),
    [(late, hanging_disk), *later((hanging_disk, hanging_disk), (late, late))],
)
def test_eventual_puts_succeed_beside_two_sick_nodes(first, second):
    with cluster(5) as running:
        client = running.client()
        assert not failures(client, "before", 50)
        first(running, "n1")
        second(running, "n2")
        judged_from = time.monotonic() + GOAL_S
        while time.monotonic() < judged_from:
            failures(client, f"early{time.monotonic()}", 16)
        failed = failures(client, "judged", PUTS)
        print(f"{PUTS - len(failed)} of {PUTS} puts have succeeded")
        assert len(failed) <= PUTS // 100, failed
        assert running.client().admin.status().asked not in ("n1", "n2")
        assert asyncio.run(node_of_async_status(running)) not in ("n1", "n2")
        running.kill(["n1", "n2"])  # a clean stop would wait for the disk
