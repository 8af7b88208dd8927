"""Whatever is pressed, the console runs on, and writes only what was saved or confirmed."""

from __future__ import annotations

import os

import pytest
from redis import Redis

from kvctl.testing import cluster
from tests.harness.cases import some
from tests.harness.kvctl.browsing import browsing
from tests.harness.kvctl.monkey import Monkey
from tests.harness.kvctl.pilot import awaited

FIRST, LAST = map(int, os.environ.get("CONSOLE_SEEDS", "1..6").split(".."))
SEEDS = range(FIRST, LAST + 1)


@pytest.fixture(scope="module")
def node():
    with cluster(1) as started:
        yield started


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", SEEDS if "CONSOLE_SEEDS" in os.environ else some(SEEDS, 1, 2))
@awaited
async def test_every_write_of_random_keys_was_saved_or_confirmed(node, seed, monkeypatch, tmp_path):
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    node.reset()
    with node.client(timeout=30) as kv, Redis.from_url(node.redis_url, socket_timeout=60) as redis:
        async with browsing(kv) as (app, pilot):
            monkey = Monkey(seed, kv, redis, app, pilot)
            await monkey.run()
    print(f"seed {seed}: {monkey.steps_on_windows} steps on windows, {dict(monkey.writes)}")
