"""What a real node charges its Redis clients."""

from __future__ import annotations

import subprocess
import sys

import pytest
import redis

from kvctl.facts.diagnosis.audit import CARRIED_OUT
from kvctl.facts.diagnosis.timeline import added
from kvctl.testing import cluster
from kvnode import config
from kvnode.protocol.events import type_of
from kvnode.protocol.redis.databases import stored_key
from tests.conftest import eventually


@pytest.fixture(scope="module")
def running():
    with cluster(1) as started:
        yield started


@pytest.fixture
def door(running):
    with redis.from_url(running.redis_url, client_name="shop", socket_timeout=60) as server:
        server.config_resetstat()
        yield server


def test_lua_is_work_and_waiting_is_not(running, door):
    door.eval("for i = 1, 2e7 do end", 0)
    door.brpop("jobs", 0.3)
    door.pipeline(transaction=False).set("a", 1).set("b", 1).set("c", 1).execute()
    stats = door.info("commandstats")
    assert stats["cmdstat_eval"]["usec"] > 2_000 > stats["cmdstat_brpop"]["usec"]
    assert stats["cmdstat_set"] == {"calls": 3, "usec": 330, "usec_per_call": 110}
    assert "cmdstat_set" in door.info("all") and "cmdstat_set" not in door.info()
    door.config_resetstat()
    assert list(door.info("commandstats")) == ["cmdstat_info"]
    client = running.client(timeout=30)

    def work_us():
        samples = client.admin.history(0, timeout=30).nodes["n1"].samples
        own = [each for sample in samples for each in sample.clients if each.client.name == b"shop"]
        return 1_000 * sum(each.work_ms for each in own)

    assert eventually(lambda: work_us() >= stats["cmdstat_eval"]["usec"], 60)


def test_the_work_of_a_client_is_counted_by_command(running):
    with redis.from_url(running.redis_url, client_name="cron", socket_timeout=60) as server:
        for batch in range(20):
            server.mset({f"{batch}:{number}": 1 for number in range(10)})
        for _ in range(15):
            server.keys("*none")
    client = running.client(timeout=30)

    def added_up(field):
        samples = client.admin.history(0, timeout=30).nodes["n1"].samples
        own = [each for sample in samples for each in sample.clients if each.client.name == b"cron"]
        return added(getattr(each, field) for each in own)

    assert eventually(lambda: added_up("commands")["keys"] == 15, 60)
    assert added_up("commands").most_common(1)[0][0] == "mset"
    assert added_up("work_by_command").most_common(1)[0][0] == "keys"


def test_a_script_that_is_stopped_is_charged(door):
    with pytest.raises(redis.ResponseError, match="was stopped"):
        door.eval("while true do end", 0)
    assert door.info("commandstats")["cmdstat_eval"]["usec"] >= 1_000_000


def test_errors_inside_exec_count_and_probes_do_not(door):
    door.pipeline().set("text", 1).sadd("text", 1).lpop("text").execute(raise_on_error=False)
    for probe in ("CLIENT MAINT_NOTIFICATIONS ON", "CLIENT CAPA redirect", "MODULE LIST"):
        with pytest.raises(redis.ResponseError):
            door.execute_command(probe)
    assert door.info("errorstats") == {"errorstat_WRONGTYPE": {"count": 2}}


def test_samples_have_the_backlog_of_each_stream_with_a_group(running):
    client = running.client(timeout=30)
    names = [b"jobs:%d" % number for number in range(config.SAMPLE_QUEUES + 1)]
    fill = "for i = 1, 150 do redis.call('XADD', KEYS[1], '*', 'job', i) end"
    with redis.from_url(running.redis_url, socket_timeout=60) as server:
        server.select(3)
        for name in (*names, b"log"):
            server.eval(fill, 1, name)
        for name in names:
            server.xgroup_create(name, "done", "$")
            server.xgroup_create(name, "slow", "0")
            server.xreadgroup("slow", "first", {name: ">"}, 20, noack=True)
            server.xreadgroup("slow", "first", {name: ">"}, 7)

    def backlogs():
        samples = client.admin.history(0, timeout=30).nodes["n1"].samples
        return {key: count for sample in samples for key, count in sample.stream_backlogs.items()}

    assert eventually(lambda: backlogs() == {stored_key(3, name): 130 for name in names}, 60)


def test_samples_have_siblings_hits_and_misses(running, door):
    client = running.client(timeout=30, session=False)
    written = {b"few": 3, b"many": 20}
    for key, count in written.items():
        stale = client.put(key, b"first").context
        for number in range(count):
            client.put(key, b"%d" % number, context=stale)

    def samples():
        for key in (*written, b"absent"):
            client.fetch(key)
            door.get(key)
        return client.admin.history(0, timeout=30).nodes["n1"].samples

    def siblings():
        return {each.key: each.siblings for s in samples() for each in s.hot_keys if each.siblings}

    assert eventually(lambda: siblings() == {stored_key(0, k): n for k, n in written.items()}, 60)
    assert eventually(lambda: {"hits_redis", "misses_redis"} <= set(samples()[-1].counters), 60)


def test_a_diagnosis_recognizes_the_record_of_a_destructive_command(running):
    client = running.client(timeout=30)
    command = [sys.executable, "-m", "kvctl", "cache", "set", "9", "4MB"]
    subprocess.check_call([*command, "--connect", running.endpoints])

    def recognized():
        events = client.admin.history(0, timeout=30).nodes["n1"].events
        return [event for event in events if type_of(event) in CARRIED_OUT]

    assert eventually(recognized, 60)
