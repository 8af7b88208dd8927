"""Fills a Redis with every type and encoding, and reads what any server holds."""

from __future__ import annotations

from random import Random
from typing import Any

import redis

LATER_MS = 4_000_000_000_123
NUMBERS = [
    s * (1 << bits) + d for bits in (3, 7, 12, 15, 23, 31, 63) for s in (1, -1) for d in (-1, 0)
]
TEXTS = [b"", b"007", b"-0", b"1.0", b"\xff\0\r\n"]
SIZES = [63, 64, 125, 126, 253, 254, 4_095, 4_096, 16_377, 16_378, 16_379, 16_384]
"""Where the length of a string, or that of its element, takes another byte."""
DISPUTED_BYTES = 16_378
"""Redis 7 and later servers pack a string of this size differently, and refuse each other's listpack."""
READS = {
    b"string": "GET",
    b"list": "LRANGE 0 -1",
    b"set": "SMEMBERS",
    b"hash": "HGETALL",
    b"zset": "ZRANGE 0 -1 WITHSCORES",
}


def connect(url: str, db: int = 0) -> redis.Redis:
    """A client that returns replies as they come."""
    options = redis.connection.parse_url(url) | {"db": db}
    client = redis.Redis(**options, protocol=2, socket_timeout=60)
    client.response_callbacks.clear()
    return client


def fill(client: redis.Redis, large: int = 1_100) -> None:
    """`large` is the number of elements of the larger collections."""
    rng = Random(1)
    odd = [*NUMBERS, *TEXTS]
    sized = [rng.randbytes(size) for size in SIZES if size < 20 * large]
    with client.pipeline(transaction=False) as pipe:
        pipe.mset({f"text{n}": value for n, value in enumerate([*odd[::3], *sized[::3]])})
        pipe.mset({b"\xff\0 {": "", 12: "a number as key", "compressed" * 9: "milk " * large})
        for bits in (14, 30, 62):
            pipe.sadd(f"integers{bits}", 1 << bits, -1, 0)
        for size, names in ("small", odd), ("large", [*odd, *sized, *range(large)]):
            pipe.hset(f"hash-{size}", mapping=dict(zip(names, reversed(names), strict=True)))
            pipe.rpush(f"list-{size}", *names, *names)
            pipe.sadd(f"set-{size}", *names)
            scores = {name: n / 7 - 2 for n, name in enumerate(names)}
            pipe.zadd(f"zset-{size}", scores | {"top": "inf", "low": "-inf", "far": 1e300})
        pipe.rpush("heavy", *(bytes([n]) * 55 * large for n in range(20)))
        _fill_streams(pipe, large, [*odd, *(v for v in sized if len(v) != DISPUTED_BYTES)])
        pipe.xadd("disputed", {"a": bytes(DISPUTED_BYTES)}, "1-1")
        for key in ("text0", "hash-small", "list-large", "jobs"):
            pipe.pexpireat(key, LATER_MS)
        pipe.set("other", "database").move("other", 15).execute()


def _fill_streams(pipe: Any, large: int, values: list[Any]) -> None:
    for number, value in enumerate(values):
        pipe.execute_command("XADD", "log", f"{number << 58}-{99 - number}", "a", value, "a", 2)
    for number in range(1, large + 9):
        pipe.xadd("jobs", {"n" if number % 5 else "other": number}, f"{number}-1")
    for line in (
        "XGROUP CREATE jobs workers 0",
        "XGROUP CREATE jobs idle $",
        "XGROUP CREATECONSUMER jobs workers waiting",
        "XREADGROUP GROUP workers ann COUNT 6 STREAMS jobs >",
        f"XREADGROUP GROUP workers 7 COUNT {large} STREAMS jobs >",
        "XACK jobs workers 2-1",
        "XCLAIM jobs workers bob 0 4-1 TIME 1000 RETRYCOUNT 70",
        f"XDEL jobs 3-1 {large + 8}-1",
        "XTRIM jobs MINID 2",
        "XGROUP CREATE unused workers $ MKSTREAM",
        "XADD emptied MAXLEN 0 5-5 a b",
    ):
        pipe.execute_command(*line.split())


def _pairs(flat: list[Any]) -> dict[bytes, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def value_of(client: redis.Redis, key: bytes, *, counters: bool) -> Any:
    """The type and value of a key. `counters`: with those that streams have from Redis 7 on."""
    kind = client.type(key)
    if kind == b"stream":
        return kind, _stream(client, key, counters=counters)
    name, *words = READS[kind].split()
    value = client.execute_command(name, key, *words)
    if kind == b"zset":
        return kind, value[::2], list(map(float, value[1::2]))
    return kind, {b"hash": _pairs, b"set": sorted}.get(kind, lambda same: same)(value)


def _stream(client: redis.Redis, key: bytes, *, counters: bool) -> Any:
    about = _pairs(client.execute_command("XINFO", "STREAM", key, "FULL", "COUNT", 0))
    found = {name: about[name] for name in (b"entries", b"last-generated-id")}
    if counters:
        found |= {name: about[name] for name in (b"entries-added", b"max-deleted-entry-id")}
    for group in map(_pairs, about[b"groups"]):
        seen = {each[b"name"]: each[b"seen-time"] for each in map(_pairs, group[b"consumers"])}
        read = counters and group[b"entries-read"]
        found[group[b"name"]] = group[b"last-delivered-id"], read, seen, group[b"pending"]
    return found


def contents(url: str, *, exact: bool) -> dict[tuple[int, bytes], Any]:
    """All keys. Unless `exact`, only what Redis 6 can tell: no counters, and expiry times to ten seconds."""
    found = {}
    for db in (0, 15):
        with connect(url, db) as client:
            for key in client.keys("*"):
                expiry = client.pexpiretime(key) if exact else client.ttl(key)
                if not exact and expiry > 0:
                    expiry = round(expiry + int(client.time()[0]), -1)
                found[db, key] = expiry, value_of(client, key, counters=exact)
    return found
