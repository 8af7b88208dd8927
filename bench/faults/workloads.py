"""The clients of the protocol ports: what each sends as its n-th request, and how its reply ends.

None of them retries. Each goes through its keys in turn, so no key is hot.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

import hiredis

from bench.systems import over_http, resp

KEYS = 101
FAULTS = ("killed", "paused", "network 100 ms late", "disk 200 ms late", "restarted")
NETWORK_MS, DISK_MS = 100, 200
MODES = ("eventual", "quorum", "strong")
SCRIPT = "return redis.call('incr', KEYS[1])"


@dataclass
class Waits:
    """How the requests of one client have ended."""

    ms: list[float] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def note(self, ms: float, failure: str) -> None:
        """One request has ended; `failure` is empty if it has succeeded."""
        self.ms.append(ms)
        if failure:
            self.failures.append(failure)

    def __add__(self, other: Waits) -> Waits:
        return Waits(self.ms + other.ms, self.failures + other.failures)

    def __str__(self) -> str:
        failed = f" ({len(self.failures)} failed)" if self.failures else ""
        return f"{max(self.ms):,.0f}{failed}"


class Request(NamedTuple):
    """One request of a client."""

    protocol: str
    data: bytes
    replies: int = 1

    def failure_in(self, received: bytes) -> str | None:
        """The error in a reply; empty for a success, and None while more is to come."""
        if self.protocol == "redis":
            reader = hiredis.Reader()
            reader.feed(received)
            replies = [reader.gets() for _ in range(self.replies)]
            if replies[-1] is False:
                return None
            return next((str(each) for each in replies if isinstance(each, Exception)), "")
        if self.protocol == "memcached":
            if b"ERROR" in received:
                return received.decode()
            return "" if received.endswith((b"END\r\n", b"STORED\r\n")) else None
        head, _, body = received.partition(b"\r\n\r\n")
        length = re.search(rb"(?i)content-length: (\d+)", head)
        last_chunk = b"\r\n0\r\n" in body and body.endswith(b"\r\n\r\n")
        if not (len(body) >= int(length[1]) if length else last_chunk):
            return None
        return "" if head.startswith(b"HTTP/1.1 200") else body.decode()


Workload = Callable[[int, bytes], Request]
"""Makes a request of its number, and of the last reply."""


def redis(*commands: str) -> Request:
    """Commands that are sent together."""
    data = "".join(resp(*command.split("|")) for command in commands)
    return Request("redis", data.encode(), len(commands))


def dynamodb(operation: str, **parameters: object) -> Request:
    """A call on the benchmark's table."""
    body = json.dumps({"TableName": "faults", **parameters})
    head = f"POST / HTTP/1.1\r\nHost: kv\r\nX-Amz-Target: DynamoDB_20120810.{operation}\r\n"
    return Request("dynamodb", f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())


CREATE_TABLE = dynamodb(
    "CreateTable",
    KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    BillingMode="PAY_PER_REQUEST",
)


def _commands(n: int, _: bytes) -> Request:
    return redis(("SET|r:{}|1", "GET|r:{}", "INCR|r:{}")[n % 3].format(n % KEYS))


def _mget(n: int, _: bytes) -> Request:
    """Reads 16 keys of `_commands`, away from those that it is writing."""
    return redis("MGET|" + "|".join(f"r:{(n - age) % KEYS}" for age in range(20, 36)))


def _eventual(n: int, _: bytes) -> Request:
    command = ("SET|e:{}|1", "GET|e:{}", "DEL|e:{}")[n % 3].format(n % KEYS)
    return redis("KV.MODE|eventual", command)


def transaction(n: int, _: bytes) -> Request:
    """A MULTI that increments two keys."""
    return redis("MULTI", f"INCR|a:{n % KEYS}", f"INCR|b:{n % KEYS}", "EXEC")


def queue(n: int, _: bytes) -> Request:
    """A MULTI that adds a job, or one that takes it."""
    job = f"LPUSH|jobs|{n}" if n % 2 else "RPOP|jobs"
    return redis("MULTI", job, "INCR|events", "EXEC")


def _scan(_: int, last: bytes) -> Request:
    cursor = re.match(rb"\*2\r\n\$\d+\r\n(\d+)", last)
    return redis(f"SCAN|{int(cursor[1]) if cursor else 0}")


def _memcached(n: int, _: bytes) -> Request:
    command = (b"set m:%d 0 0 1\r\nx\r\n", b"get m:%d\r\n")[n % 2]
    return Request("memcached", command % (n % KEYS))


def _items(n: int, _: bytes) -> Request:
    key = {"id": {"S": str(n % KEYS)}}
    consistent = n % 8 > 3
    if n % 4 == 0:
        return dynamodb("PutItem", Item=key)
    if n % 4 == 1:
        return dynamodb("GetItem", Key=key, ConsistentRead=consistent)
    if n % 4 == 2:
        return dynamodb("Scan", Limit=5, ConsistentRead=consistent)
    return dynamodb(
        "Query",
        KeyConditionExpression="id = :id",
        ExpressionAttributeValues={":id": key["id"]},
        ConsistentRead=consistent,
    )


def etcd(n: int, _: bytes) -> Request:
    """A put or a linearizable read, by etcd's JSON gateway."""
    key = base64.b64encode(b"%d" % (n % KEYS)).decode()
    asked = over_http("range", key=key) if n % 2 else over_http("put", key=key, value=key)
    return Request("etcd", asked.text.encode())


AT_PORTS: dict[str, Workload] = {
    "Redis": _commands,
    "Redis, eventual": _eventual,
    "MGET": _mget,
    "MULTI": transaction,
    "script": lambda n, _: redis(f"EVAL|{SCRIPT}|1|s:{n % KEYS}"),
    "SCAN": _scan,
    "memcached": _memcached,
    "DynamoDB": _items,
}
