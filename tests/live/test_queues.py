"""`kvctl queues` and its screen: what they make of reports, and of a real node."""

from __future__ import annotations

import asyncio
from contextlib import closing

import pytest
import redis

from kvctl.cli.programs.dashboard import live_console
from kvctl.console.screens.key import KeyPage
from kvctl.facts.queues import Outlook, QueueFacts, combine_queues, outlook_of, with_state
from kvctl.operate.queues import QueueReader
from kvctl.render.queues import caveats, queues_view
from kvctl.target import Target
from kvctl.testing import cluster
from kvnode.protocol import queues as q
from kvnode.protocol.redis.kinds import LIST, STREAM
from tests.harness.kvctl.pilot import awaited, screen_text


def report(*intervals, waiting=()):
    traffic = q.QueueTraffic(b"b:wait", LIST, tuple(q.QueueInterval(*each) for each in intervals))
    return q.QueueReport(1, 1_000_000, (traffic,), [q.WaitingClients(*w) for w in waiting], False)


def test_the_reports_of_nodes_add_up():
    waiting = (b"b:marker", b"ZCARD", 2), (b"top", b"ZCARD", 1), (b"c\x06\x163", b"LLEN", 1)
    producer = report((981_000, 100, 100, 0), (996_000, 90, 10, 0), waiting=waiting)
    worker = report((991_000, 80, 0, 20), (999_000, 60, 0, 30), waiting=waiting)
    (queue,) = [each for each in combine_queues([worker, producer]) if each.in_use]
    assert (queue.length, queue.in_per_s, queue.out_per_s, queue.waiting) == (60, 1, 5, 4)
    assert [point.length for point in queue.history] == [100, 100, 80, 60, 60]
    assert queue.outlook == Outlook("draining", 15)


@pytest.mark.parametrize(
    ("figures", "trend"),
    [
        ((0, 1, 1), "empty"),
        ((9, 0, 0), "idle"),
        ((9, 1, 100), "steady"),
        ((20, 10, 16), "steady"),
        ((40, 10, 16), "growing"),
        ((9, 0.1, 0.1), "growing"),
        ((9, -0.1, 0), "draining"),
    ],
)
def test_a_trend_follows_from_the_rates(figures, trend):
    assert outlook_of(*figures).trend == trend


def test_a_stream_is_empty_when_its_slowest_group_has_caught_up():
    def state(lag):
        groups = q.GroupBacklog(b"a", 1, 0, 0), q.GroupBacklog(b"b", 1, lag, 0)
        return q.QueueState(STREAM, 500, groups)

    queue = with_state(QueueFacts(key=b"s", kind=STREAM), state(80), state(100), 2)
    assert queue.outlook == Outlook("draining", 8)


@pytest.fixture(scope="module")
def node():
    with cluster(1) as started, redis.Redis.from_url(started.redis_url) as client:
        client.rpush(b"jobs\x1b[red]\xff", *range(20))
        client.hset("user", "name", "ada")
        ids = [client.xadd("events", {"n": number}) for number in range(9)]
        client.xgroup_create("events", "billing", "0")
        client.xreadgroup("billing", "w1", {"events": ">"}, 2)
        client.xdel("events", ids[5])
        yield started


def test_lengths_groups_and_waiting_workers_are_read(node):
    pool, client = redis.ConnectionPool.from_url(node.redis_url), node.client()
    with closing(pool):
        pool.get_connection().send_command("BRPOP", "mail", 0)
        while len((found := QueueReader(9).read(client)).queues) < 3 or caveats(found):
            pass
    jobs, events, mail = queues_view(found).lines
    assert (jobs["length"], events["length"], mail["waiting"]) == (20, 8, 1)
    assert [(g["name"], g["lag"], g["pending"]) for g in events["groups"]] == [("billing", 6, 2)]
    assert caveats(QueueReader(9, [b"user"]).read(client)) == ["user is a hash, and not a queue"]
    absent = QueueReader(9, [b"absent"]).read(client)
    assert caveats(absent) == ["absent is not in database 0: --db names another"]


@awaited
async def test_the_screen_shows_the_groups_of_the_selected_stream(node):
    app = live_console(Target((node.endpoints,), "test"), readonly=True)
    async with app.run_test(size=(80, 24)) as pilot, asyncio.timeout(60):
        await pilot.press("Q")
        while "billing" not in screen_text(app):
            await pilot.pause(0.05)
        assert "\x1b" not in screen_text(app)
        await pilot.press("down")
        while "billing" in screen_text(app):
            await pilot.pause(0.05)
        await pilot.press("enter")
        while not isinstance(app.screen, KeyPage):
            await pilot.pause(0.05)


def test_jobs_that_are_read_and_never_acknowledged_are_a_backlog():
    def state(added):
        reader = q.GroupBacklog(b"reader", 1, 0, added, b"%d" % added, added)
        trimmed = q.GroupBacklog(b"trimmed", 1, 0, 0, b"1", added)
        return q.QueueState(STREAM, 0, (reader, trimmed))

    queue = with_state(QueueFacts(key=b"s", kind=STREAM), state(300), state(100), 2)
    assert queue.outlook.trend == "growing"
    assert [group.read_per_s for group in queue.groups] == [100, 0]
    assert [group.backlog.name for group in queue.lagging_groups] == [b"reader"]
