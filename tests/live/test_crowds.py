"""Hundreds of clients with large requests, on real nodes that may have 1 GB each."""

import asyncio
import json
import socket
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from threading import Event
from urllib.parse import urlsplit

import hiredis
import pytest

from kvnode.protocol.ring import partition_of
from tests.harness.live.capped import CAP, LARGE, MB, ON_LINUX, capped, connect

pytestmark = [ON_LINUX, pytest.mark.timeout(900)]
VALUE = b"x" * LARGE
PAGES = [f"page:{number}" for number in range(10)]
TAGGED = [f"{{user}}:{number}" for number in range(10)]
ITEMS = [{"id": {"S": str(number)}} for number in range(10)]
IDLE_WORKERS = 160
"""Their results together exceed the pool `input`."""
READ_ALL = "return redis.call('mget', unpack(KEYS))"


async def open_port(url):
    address = urlsplit(url if "//" in url else f"//{url}")
    return await asyncio.open_connection(address.hostname, address.port)


async def reply_size(reader):
    """The bytes of the values in the next reply, or its error."""
    line = await reader.readuntil(b"\r\n")
    if line.startswith(b"*"):
        return sum([await reply_size(reader) for _ in range(int(line[1:]))])
    if line.startswith(b"$"):
        return len(await reader.readexactly(int(line[1:]) + 2)) - 2
    return line[1:].decode() if line.startswith(b"-") else 0


async def redis_call(node, commands, size):
    reader, writer = await open_port(node.redis_url)
    for command in commands:
        writer.write(hiredis.pack_command(command))
        reply = await reply_size(reader)
    writer.close()
    assert reply == size or str(reply).startswith("TRYAGAIN"), reply
    return "answered" if reply == size else reply.strip()


async def table_call(node, operation, **body):
    reader, writer = await open_port(node.dynamodb_endpoint)
    text = json.dumps(body).encode()
    head = f"POST / HTTP/1.0\r\nX-Amz-Target: DynamoDB_20120810.{operation}\r\n"
    writer.write(f"{head}Content-Length: {len(text)}\r\n\r\n".encode() + text)
    status, response = await reader.readline(), await reader.read()
    writer.close()
    assert b" 200 " in status or b"Thro" in response, response
    return "answered" if b" 200 " in status else "throttled"


def put_items(node, keys):
    puts = [{"PutRequest": {"Item": key | {"text": {"S": "x" * 390_000}}}} for key in keys]
    return table_call(node, "BatchWriteItem", RequestItems={"items": puts})


def multi(node, number):
    """Most stay open until their client discards them, so that the disks need not take gigabytes."""
    sets = [("SET", f"multi:{number}:{place}", VALUE) for place in range(10)]
    return redis_call(node, [("MULTI",), *sets, ("DISCARD" if number % 7 else "EXEC",)], 0)


REQUESTS = {
    "mget": lambda node, _: redis_call(node, [("MGET", *PAGES)], 10 * LARGE),
    "lrange": lambda node, _: redis_call(node, [("LRANGE", "list", 0, -1)], 10 * LARGE),
    "multi": multi,
    "script": lambda node, _: redis_call(node, [("EVAL", READ_ALL, 8, *PAGES[:8])], 8 * LARGE),
    "batch-get": lambda node, _: table_call(
        node, "BatchGetItem", RequestItems={"items": {"Keys": ITEMS}}
    ),
    "batch-write": lambda node, n: put_items(node, [{"id": {"S": f"{n}.{i}"}} for i in range(8)]),
    "get": lambda node, n: redis_call(node, [("GET", PAGES[n % 10])], LARGE),
    "setrange": lambda node, n: redis_call(node, [("SETRANGE", f"padded:{n}", LARGE, "x")], 0),
}


TAGGED_REQUESTS = {
    "tagged-exists": lambda node, _: redis_call(node, [("EXISTS", *TAGGED)], 0),
    "tagged-mget": lambda node, _: redis_call(node, [("MGET", *TAGGED[:3])], 3 * LARGE),
    "tagged-get": lambda node, n: redis_call(node, [("GET", TAGGED[n % 10])], LARGE),
}


async def create_table(node):
    created = await table_call(
        node,
        "CreateTable",
        TableName="items",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    )
    assert created == await put_items(node, ITEMS) == "answered"


async def crowd(nodes, kinds):
    requests = REQUESTS | TAGGED_REQUESTS
    calls = [requests[kind](nodes[n % len(nodes)], n) for n, kind in enumerate(kinds)]
    return Counter(zip(kinds, await asyncio.gather(*calls), strict=True))


@contextmanager
def idle_workers(node, count):
    """Each stores a large result and asks for its next job in one pipeline, and then waits for that."""
    address = urlsplit(node.redis_url)
    with ExitStack() as stack:
        for number in range(count):
            link = socket.create_connection((address.hostname, address.port), 120)
            stack.enter_context(link)
            result = hiredis.pack_command(("SET", f"result:{number % 10}", VALUE))
            link.sendall(result + hiredis.pack_command(("BLPOP", "jobs", 0)))
            assert link.recv(200) == b"+OK\r\n"
        yield


def small_gets(client, over):
    waits = []
    while not over.wait(0.01):
        began = time.monotonic()
        assert client.get(f"small:{len(waits) % 20}") == b"1"
        waits.append(time.monotonic() - began)
    return waits


def strangers_first(running):
    """The nodes, beginning with those that have no copy of the tagged keys."""
    with running.client() as client:
        ring = client.admin.ring()
    owners = ring.owner_ids(partition_of(b"{user}", ring.q))
    return [running.node(name) for name in sorted(running.nodes, key=owners.__contains__)]


def run_crowd(kinds, nodes=3, asked=1, most=CAP, workers=0, **settings):
    with (
        capped(nodes, most, **settings) as running,
        connect(running) as client,
        ThreadPoolExecutor() as threads,
    ):
        client.mset({f"small:{number}": 1 for number in range(20)})
        for key in PAGES:
            client.set(key, VALUE)
            client.rpush("list", VALUE)
        for key in TAGGED if TAGGED_REQUESTS.keys() & kinds else ():
            client.set(key, VALUE)
        targets = strangers_first(running)[:asked]
        asyncio.run(create_table(targets[0]))
        over = Event()
        small = threads.submit(small_gets, client, over)
        try:
            with idle_workers(targets[0], workers):
                outcomes = asyncio.run(crowd(targets, kinds))
        finally:
            over.set()
        print(*sorted(outcomes.items()), sep="\n")
        print(f"{len(small.result())} small GETs, the longest {max(small.result()):.2f} s")
        assert client.mget(PAGES) == [VALUE] * 10
        return outcomes


def test_reads_that_would_not_fit_together_all_get_their_values():
    assert run_crowd(["mget"] * 50, nodes=1, most=300 * MB) == {("mget", "answered"): 50}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "asked", "settings"),
    # What five default budgets admit takes two processors longer than a request's deadline.
    [(3, 1, {}), (3, 3, {}), (5, 5, {"request_memory_bytes": 128 * MB})],
    ids=["3-1", "3-3", "5-5"],
)
def test_a_mixed_crowd_is_answered_or_refused_while_small_gets_go_on(nodes, asked, settings):
    kinds = [*REQUESTS, *TAGGED_REQUESTS] * 46
    outcomes = run_crowd(kinds, nodes, asked, workers=IDLE_WORKERS, **settings)
    assert outcomes["mget", "answered"] and outcomes["multi", "answered"]


@pytest.mark.slow
def test_a_crowd_with_one_hash_tag_waits_at_a_node_without_copies():
    outcomes = run_crowd([*TAGGED_REQUESTS, "tagged-get"] * 40, nodes=5)
    failed = [reply for _, reply in outcomes if reply != "answered"]
    assert all("request_memory_bytes" in reply for reply in failed), failed
    assert all(outcomes[kind, "answered"] for kind in TAGGED_REQUESTS)


@pytest.mark.slow
@pytest.mark.parametrize("kind", REQUESTS)
def test_so_is_a_crowd_of_one_kind_at_one_node(kind):
    assert run_crowd([kind] * 500)[kind, "answered"]
