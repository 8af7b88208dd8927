"""Consumer groups on three real nodes: stream brokers, large sizes, and a node that is killed."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
import redis

from tests.conftest import eventually
from tests.harness.fronts.groups import described
from tests.suites.servers import HOST, Nodes
from tools.live.applications import Application


@pytest.fixture
def nodes(kvctl) -> Nodes:
    kvctl.up(3, "--fronts", "--preset", "redis")
    return Nodes(kvctl)


def connect(port: int) -> redis.Redis:
    return redis.Redis(HOST, port, protocol=2, socket_timeout=120, retry=None)


def add_jobs(door: redis.Redis, count: int) -> list[bytes]:
    door.xgroup_create("jobs", "workers", mkstream=True)
    pipeline = door.pipeline(transaction=False)
    for number in range(count):
        pipeline.xadd("jobs", {"job": number})
    return pipeline.execute()


@pytest.mark.parametrize("name", ["taskiq", "faststream"])
def test_a_stream_broker_runs_each_job_once(nodes, tmp_path, name) -> None:
    urls = [f"redis://{HOST}:{port}" for port in nodes.ports("redis")]
    application = Application(tmp_path, urls[0], JOBS="300", NODE_URLS=" ".join(urls))
    application.run(f"python preset_streams.py {name}")


def test_100_000_pending_entries_of_2_000_consumers(nodes, tmp_path) -> None:
    with connect(nodes.ports("redis")[0]) as door:
        ids = add_jobs(door, 100_000)
        pipeline = door.pipeline(transaction=False)
        for number in range(1_999):
            pipeline.xreadgroup("workers", f"worker-{number}", {"jobs": ">"}, count=5)
        pipeline.execute()
        while door.xreadgroup("workers", "greedy", {"jobs": ">"}):
            pass
        summary = door.xpending("jobs", "workers")
        assert (summary["pending"], len(summary["consumers"])) == (100_000, 2_000)
        assert door.xpending_range("jobs", "workers", "-", "+", 1, idle=10**9) == []

        before = described(door.execute_command, "jobs")
        nodes.do(f"export --file {tmp_path}/jobs.jsonl")
        door.delete("jobs")
        nodes.do(f"import {tmp_path}/jobs.jsonl")
        assert door.copy("jobs", "copy")
        assert described(door.execute_command, "copy") == before

        assert door.xgroup_destroy("copy", "workers")
        assert door.xgroup_delconsumer("jobs", "workers", "greedy") == 90_005
        claimed = door.xautoclaim("jobs", "workers", "heir", 0, count=10_000, justid=True)
        assert claimed == ids[:9_995]
        assert door.xack("jobs", "workers", *claimed) == len(claimed)


def test_workers_at_all_nodes_lose_nothing_when_one_is_killed(nodes) -> None:
    ports, new, stop = nodes.ports("redis"), [], Event()

    def work(number: int) -> None:
        with connect(ports[number % 3]) as own:
            while not stop.is_set():
                try:
                    for _, entries in own.xreadgroup("workers", number, {"jobs": ">"}, 2, 100):
                        new.extend(dict(entries))
                        own.xack("jobs", "workers", *dict(entries))
                except redis.ConnectionError:
                    return
                except redis.ResponseError as error:
                    print(error)

    with connect(ports[0]) as door, ThreadPoolExecutor(12) as pool:
        ids = add_jobs(door, 6_000)
        workers = [pool.submit(work, number) for number in range(12)]
        try:
            assert eventually(lambda: len(new) > 500, 120)
            nodes.do("fault kill n2")
            assert eventually(lambda: not door.xinfo_groups("jobs")[0]["lag"], 300)
        finally:
            stop.set()
        for worker in workers:
            worker.result()
        claimed = door.xautoclaim("jobs", "workers", "heir", 0, count=len(ids), justid=True)
    assert len(set(new)) == len(new) and {*new, *claimed} == set(ids)
