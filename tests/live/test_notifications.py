"""Pub/sub, blocking pops and watches on real nodes."""

from __future__ import annotations

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from kvctl import AsyncClient, Client
from kvctl.console.model.asker import Asker
from kvctl.local.cluster import REDIS_PORTS
from kvctl.target import Target
from tests.conftest import eventually
from tests.suites.servers import HOST, three_nodes

NEVER_S = 3_600
"""A polling interval with which only a notice can bring a change."""


@pytest.fixture(scope="module")
def nodes():
    with three_nodes() as started:
        yield started


@pytest.fixture
def doors(nodes):
    clients = [redis.Redis(HOST, port, socket_timeout=60) for port in nodes.ports("redis")]
    yield clients
    for client in clients:
        client.close()


@pytest.fixture
def endpoints(nodes):
    return ",".join(f"{HOST}:{port - REDIS_PORTS}" for port in nodes.ports("redis"))


def dial(nodes, line):
    connection = socket.create_connection((HOST, nodes.ports("redis")[0]), 60)
    connection.sendall(line + b"\r\n")
    return connection


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_pipeline_of_messages_arrives_in_order_at_another_node(nodes, doors, protocol):
    client = redis.Redis(HOST, nodes.ports("redis")[0], protocol=protocol)
    with client, client.pubsub() as subscriber, doors[1].pipeline(transaction=False) as pipeline:
        subscriber.psubscribe(f"resp{protocol}.*")
        assert subscriber.get_message(timeout=60)["type"] == "psubscribe"
        for number in range(2_000):
            pipeline.publish(f"resp{protocol}.news", number)

        assert pipeline.execute() == [1] * 2_000
        assert [int(subscriber.get_message(timeout=60)["data"]) for _ in range(2_000)] == [
            *range(2_000)
        ]


def test_a_subscriber_that_does_not_read_is_disconnected_and_the_others_go_on(nodes, doors):
    payload = b"x" * 1_000_000
    with dial(nodes, b"SUBSCRIBE large") as slow, doors[0].pubsub() as quick:
        quick.subscribe("large")
        assert slow.recv(100) and quick.get_message(timeout=60)
        counts = []
        while counts[-1:] != [1] and len(counts) < 100:
            counts.append(doors[1].publish("large", payload))
            assert quick.get_message(timeout=60)["data"] == payload

    assert counts[:8] == [2] * 8 and counts[-1] == 1
    assert any(
        event["cause"] == "slow_subscriber_closed" and event["fields"]["limit_mb"] == 8
        for event in nodes.kvctl("events", "-o", "json").json["events"]
    )


def test_an_element_goes_to_the_waiter_that_is_still_there(nodes, doors):
    def blocked():
        return doors[0].info("clients")["blocked_clients"]

    with ThreadPoolExecutor() as pool:
        with dial(nodes, b"BLPOP jobs 0"):
            assert eventually(lambda: blocked() == 1)
            second = pool.submit(doors[0].blpop, "jobs", 50)
            assert eventually(lambda: blocked() == 2)
        assert eventually(lambda: blocked() == 1)
        doors[2].rpush("jobs", "one")

        assert list(second.result()) == [b"jobs", b"one"]


def test_a_watch_of_a_prefix_is_told_of_writes_deletes_and_expiry(endpoints, doors):
    with Client(endpoints, 30, key="") as kv:
        kv.put("w:old", b"0")
        changes = ((item.key, item.value) for item in kv.watch("w:", prefix=True, every=NEVER_S))
        assert next(changes) == (b"w:old", b"0")
        doors[1].mset({"other": "1", "w:strong": "1"})
        assert next(changes) == (b"w:strong", b"1")
        doors[2].delete("w:strong")
        assert next(changes) == (b"w:strong", None)
        kv.put("w:old", b"2", ttl=1)
        assert next(change for change in changes if change[1] != b"2") == (b"w:old", None)


def test_a_watch_that_seldom_polls_is_told_of_more_changes_than_a_notice_names(endpoints, doors):
    with Client(endpoints, 30, key="") as kv:
        kv.put("many:first", b"0")
        changes = kv.watch("many:", prefix=True, every=NEVER_S)
        assert next(changes).key == b"many:first"
        keys = {b"many:%d" % number for number in range(1_100)}
        with doors[1].pipeline(transaction=False) as pipeline:
            for key in keys:
                pipeline.set(key, 1)
            pipeline.execute()

        assert {next(changes).key for _ in keys} == keys


def test_the_async_client_and_the_console_are_told_too(endpoints):
    async def follow():
        seen = asyncio.Queue()
        stop = Asker(Target(tuple(endpoints.split(",")))).watch(2, b"async", seen.put_nowait)
        async with AsyncClient(endpoints, 30, key="", db=2) as kv:
            changes = kv.watch("async", every=NEVER_S)
            try:
                assert not (await anext(changes)).found and not (await seen.get()).found
                await kv.put("async", b"1", mode="quorum")
                assert (await anext(changes)).value == (await seen.get()).value == b"1"
            finally:
                stop.set()
            assert (await anext(kv.watch("as", prefix=True))).key == b"async"

    asyncio.run(follow())


@pytest.mark.parametrize("options", [{}, {"every": NEVER_S}], ids=["default", "seldom"])
def test_a_watch_goes_on_when_its_node_dies(nodes, endpoints, doors, options):
    """Another node notifies it, so it does not wait for its next poll."""
    doors[1].delete("leader")
    with Client(endpoints, 5, key="") as kv:
        changes = kv.watch("leader", **options)
        assert not next(changes).found
        nodes.do("fault kill n1 --yes")
        try:
            for name in (b"ann", b"bob"):
                doors[1].set("leader", name)
                assert next(changes).value == name
        finally:
            nodes.do("fault restart n1")
