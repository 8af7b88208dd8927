"""Ten times a cache's budget is written as fast as eight clients can. `-s` shows the sizes."""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor

import redis

from kvctl import Client
from kvctl.facts.health import reports_of
from tests.suites.servers import HOST, Nodes

BUDGET_BYTES, PAGE_BYTES, CLIENTS = 64_000_000, 50_000, 8
SAMPLE_EACH = 100


def test_a_cache_takes_ten_budgets_and_its_disk_use_levels_off(kvctl) -> None:
    kvctl.up(3, "--fronts", "--cache", f"15={BUDGET_BYTES}")
    pages = 10 * BUDGET_BYTES // PAGE_BYTES
    used, disk = [], []
    with (
        redis.Redis(HOST, Nodes(kvctl).ports("redis")[0], db=15) as cache,
        Client(json.loads(kvctl("status", "--json").out)["nodes"][0]["address"]) as client,
        ThreadPoolExecutor(CLIENTS) as pool,
    ):
        writes = pool.map(lambda n: cache.set(f"page:{n}", os.urandom(PAGE_BYTES)), range(pages))
        for number, _ in enumerate(writes, 1):
            if not number % SAMPLE_EACH:
                reports = reports_of(client.admin.status())
                used.append(max(report.caches[0].used_bytes for report in reports))
                disk.append(max(report.disk_bytes for report in reports))

    print(
        f"budgets: {max(used) / BUDGET_BYTES:.2f} at most, {used[-1] / BUDGET_BYTES:.2f} in the end"
    )
    print("MB on disk:", [size // 10**6 for size in disk[::6]])
    assert max(used) <= 1.25 * BUDGET_BYTES
    assert max(disk) <= max(disk[: len(disk) // 2]) + BUDGET_BYTES
