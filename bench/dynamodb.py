"""`make bench-dynamodb`: the DynamoDB door beside the Redis door, moto and dynalite.

Promises: what is compared takes turns in one run, and a figure is the median of the rounds. Requests have
the headers of an SDK. Never: talks to anything but loopback, or takes an error for an answer.

    python -m bench.dynamodb EMULATORS [ITEMS]     EMULATORS has moto in `python`, dynalite in `node_modules`
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

from bench.backup import start
from bench.generator import KEYS, built, by_generator, cpu_s
from bench.page import publish, table
from bench.systems import STRONG, VALUE_BYTES, Asked, Running, awaited, kvnode, process
from kvctl.backup.file import BackupSource, new_backup
from kvctl.local.spec import DYNAMODB_PORTS, REDIS_PORTS, door_address
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from kvnode.protocol.dynamodb.keys import item_key, table_key
from kvnode.protocol.dynamodb.stored import (
    StoredItem,
    StoredTable,
    TableSchema,
    pack,
    pack_attributes,
)
from kvnode.protocol.dynamodb.values import normalize_all
from tools.live.aws import client_environment
from tools.live.procs import free_ports

ROUNDS, SECONDS, CONNECTIONS = 5, 1.0, 50
SMALL, PER_KEY, QUERIES = 10_000, 10, 200
LARGE_ITEMS, LARGE_CLIENTS = 1_000, 16
KEY = {"pk": {"S": "@" * 12}}
"""The load generator puts the number of a key here, and a new number for each `#` * 12."""
CALLS: dict[str, tuple[str, dict[str, Any]]] = {
    "PutItem": ("PutItem", {"Item": KEY | {"v": {"S": "x" * VALUE_BYTES}}}),
    "GetItem, consistent": ("GetItem", {"Key": KEY, "ConsistentRead": True}),
    "GetItem": ("GetItem", {"Key": KEY}),
}


def headers_of(operation: str, invocation: str) -> dict[str, str]:
    """What boto3 sends with dummy credentials."""
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    return {
        "Host": "127.0.0.1",
        "Accept-Encoding": "identity",
        "X-Amz-Target": f"DynamoDB_20120810.{operation}",
        "Content-Type": "application/x-amz-json-1.0",
        "User-Agent": "bench " * 30,
        "X-Amz-Date": date,
        "Authorization": f"AWS4-HMAC-SHA256 Credential=dummy/{date[:8]}/us-east-1/dynamodb/aws4_request, "
        f"SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature={'0' * 64}",
        "amz-sdk-invocation-id": invocation,
        "amz-sdk-request": "attempt=1",
    }


def call(link: HTTPConnection, operation: str, name: str | None, **parameters: object) -> Any:
    """The reply to a call, on the table of this name if there is one. Raises `ValueError` for an error."""
    body = json.dumps({"TableName": name, **parameters} if name else parameters).encode()
    link.request("POST", "/", body, headers_of(operation, os.urandom(16).hex()))
    response = link.getresponse()
    if response.status != 200:
        raise ValueError(f"{operation}: {response.status} {response.read()!r}")
    return json.load(response)


def linked(running: Running, number: int = 0) -> closing[HTTPConnection]:
    """A connection to one of a system's members."""
    return closing(HTTPConnection(running.addresses[number % len(running.addresses)], timeout=60))


def create(running: Running, name: str, *key: str) -> bool:
    """Create a table whose key has these string attributes."""
    with linked(running) as link:
        schema = [
            {"AttributeName": n, "KeyType": t} for n, t in zip(key, ("HASH", "RANGE"), strict=False)
        ]
        types = [{"AttributeName": each, "AttributeType": "S"} for each in key]
        mode = "PAY_PER_REQUEST"
        call(
            link,
            "CreateTable",
            name,
            KeySchema=schema,
            AttributeDefinitions=types,
            BillingMode=mode,
        )
    return True


def at_dynamodb(cluster: Running) -> Running:
    """The same nodes, by their DynamoDB doors."""
    above = DYNAMODB_PORTS - REDIS_PORTS
    return cluster._replace(addresses=[door_address(each, above) for each in cluster.addresses])


def filled(home: Path, stack: ExitStack, items: int) -> Running:
    """Three nodes with a table `filled` of so many items, restored from a backup."""
    schema, rng = TableSchema(b"0" * 16, 0, (("pk", "S"), ("sk", "S")), ()), Random(1)
    values = {table_key("filled"): pack(StoredTable("filled", schema, 0, (0, 0), 0))}
    for number in range(items):
        key = {"pk": {"S": str(number // PER_KEY)}, "sk": {"S": str(number % PER_KEY)}}
        item = key | {"v": {"S": rng.randbytes(VALUE_BYTES // 2).hex()}}
        stored = StoredItem(pack_attributes(item), normalize_all(item), stamp=rng.getrandbits(63))
        values[item_key(schema, key)] = pack(stored)
    with new_backup(path := home / f"{items}.kvbackup") as writer:
        writer.add([BackupEntry(k, BackupValue(values[k], 0, 0), ()) for k in sorted(values)])
        writer.finish(
            BackupSource(
                cluster="bench", taken_ms=0, version="", max_pair_bytes=1, nodes=(), absent=()
            )
        )
    cluster = kvnode(Path(tempfile.mkdtemp(dir=home)), stack)
    if start(cluster, "restore", path, "--yes").wait():
        sys.exit("the restore has failed")
    return cluster


def emulator(home: Path, stack: ExitStack, *command: str) -> Running:
    """An emulator on loopback, with an empty table `items`."""
    (port,) = free_ports(1)
    variables = [
        f"{k}={v}" for k, v in client_environment(f"http://127.0.0.1:{port}").items() if "AWS" in k
    ]
    words = *variables, *command, "--host", "127.0.0.1", "--port", str(port)
    running = Running([f"127.0.0.1:{port}"], [process(stack, home, "env", *words)])
    awaited(command[-1], lambda: create(running, "items", "pk"))
    return running


def cost_us(load: Path, running: Running, label: str, seconds: float = SECONDS) -> float:
    """CPU of all members for one request of `CALLS`, or for a SET or GET. No seconds: each key once."""
    system, before = STRONG, cpu_s(running.pids)
    if label in CALLS:
        operation, parameters = CALLS[label]
        body = json.dumps({"TableName": "items", **parameters})
        headers = headers_of(operation, "#" * 12) | {"Content-Length": str(len(body))}
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        system = STRONG._replace(
            protocol="http", hello="", put=Asked(f"POST / HTTP/1.1\r\n{head}\r\n{body}")
        )
    told = by_generator(
        load, system, running, "get" if label == "GET" else "put", CONNECTIONS, seconds
    )
    return (cpu_s(running.pids) - before) * 1e6 / told["all_ops"]


def moto_us(moto: Running, label: str) -> float:
    """The same for moto, which closes each connection: one client, and one key."""
    (operation, parameters), before, count = CALLS[label], cpu_s(moto.pids), 40
    with linked(moto) as link:
        for _ in range(count):
            call(link, operation, "items", **parameters)
    return (cpu_s(moto.pids) - before) * 1e6 / count


def costs(load: Path, cluster: Running, dynalite: Running, moto: Running) -> str:
    """The table of CPU for a request."""
    rows = []
    for label in CALLS:
        command, rounds = "SET" if label == "PutItem" else "GET", []
        for _ in range(ROUNDS):
            ours, redis = (
                cost_us(load, at_dynamodb(cluster), label),
                cost_us(load, cluster, command),
            )
            rounds.append(
                (
                    ours,
                    redis,
                    ours / redis,
                    cost_us(load, dynalite, label, 0.1),
                    moto_us(moto, label),
                )
            )
        ours, redis, ratio, *others = map(median, zip(*rounds, strict=True))
        rows.append(
            [label, f"{ours:.0f}", f"{redis:.0f}", f"{ratio:.2f}", *(f"{us:,.0f}" for us in others)]
        )
    return table(("µs of CPU", "kvnode", "its SET or GET", "ratio", "dynalite", "moto"), rows)


def query_ms(link: HTTPConnection, key: int, *, strong: bool) -> float:
    """The time for the items of one partition key."""
    wanted = {
        "KeyConditionExpression": "pk = :p",
        "ExpressionAttributeValues": {":p": {"S": str(key)}},
    }
    began = time.perf_counter()
    assert call(link, "Query", "filled", ConsistentRead=strong, **wanted)["Count"] == PER_KEY
    return (time.perf_counter() - began) * 1e3


def queries(small: Running, large: Running, items: int) -> str:
    """The table of the times of a Query. No partition key is read twice."""
    rng, rows = Random(2), []
    few, many = (iter(rng.sample(range(n // PER_KEY), 2 * QUERIES)) for n in (SMALL, items))
    with linked(at_dynamodb(small)) as first, linked(at_dynamodb(large)) as second:
        for label, strong in (("consistent", True), ("of one copy", False)):
            times = [
                (
                    query_ms(first, next(few), strong=strong),
                    query_ms(second, next(many), strong=strong),
                )
                for _ in range(QUERIES)
            ]
            short, long = map(median, zip(*times, strict=True))
            rows.append([label, f"{short:.2f}", f"{long:.2f}", f"{long / short:.2f}"])
    return table(
        (f"ms for a Query of {PER_KEY} items", f"among {SMALL:,}", f"among {items:,}", "ratio"),
        rows,
    )


def peak_mb(running: Running) -> float:
    """The most memory that a member has had, after large items were written, read and scanned."""
    create(running, "large", "pk")

    def work(number: int) -> int:
        keys = [{"pk": {"S": str(n)}} for n in range(number, LARGE_ITEMS, LARGE_CLIENTS)]
        with linked(running, number) as link:
            for key in keys:
                call(link, "PutItem", "large", Item=key | {"v": {"S": os.urandom(204_700).hex()}})
            assert all(call(link, "GetItem", "large", Key=key, ConsistentRead=True) for key in keys)
            part = {"Segment": number, "TotalSegments": LARGE_CLIENTS, "ConsistentRead": True}
            return int(call(link, "Scan", "large", **part)["Count"])

    with ThreadPoolExecutor(LARGE_CLIENTS) as pool:
        assert sum(pool.map(work, range(LARGE_CLIENTS)))
    statuses = [Path(f"/proc/{pid}/status").read_text() for pid in running.pids]
    return max(int(status.partition("VmHWM:")[2].split()[0]) for status in statuses) * 1024 / 1e6


def main(emulators: Path, items: int) -> None:
    """Measure, and write the section."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        home = Path(folder)
        load, small = built(home), filled(home, stack, SMALL)
        with ExitStack() as briefly:
            times = queries(small, filled(home, briefly, items), items)
        dynalite = emulator(
            home, stack, str(emulators / "node_modules/.bin/dynalite"), "--createTableMs=0"
        )
        moto = emulator(
            home, stack, f"PYTHONPATH={emulators / 'python'}", sys.executable, "-m", "moto.server"
        )
        create(door := at_dynamodb(small), "items", "pk")
        for running, label in ((door, "PutItem"), (small, "SET"), (dynalite, "PutItem")):
            cost_us(load, running, label, 0)
        spent, peak = costs(load, small, dynalite, moto), peak_mb(door)
    publish(
        "dynamodb",
        f"{CONNECTIONS} connections use {KEYS:,} items of {VALUE_BYTES} bytes at three nodes, "
        "whose CPU is added up. "
        f"Each figure is the median of {ROUNDS} rounds.\ndynalite and moto are one process each, with one "
        "copy in memory. moto has one client and one item.",
        spent,
        f"One client asks two clusters in turn, each for {QUERIES} partition keys that were not read before:",
        times,
        f"Then {LARGE_CLIENTS} clients write and read {LARGE_ITEMS:,} items of 400 KB, and scan a page each. "
        f"The largest node has had {peak:.0f} MB of memory.",
    )


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), int(sys.argv[2]) if sys.argv[2:] else 1_000_000)
