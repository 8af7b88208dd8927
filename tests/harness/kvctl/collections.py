"""Values of every type and of any size, written and read through the Redis port."""

from __future__ import annotations

from typing import Any

TYPES = ("list", "set", "hash", "zset", "stream")


def name_of(number: int, padding: bytes = b"") -> bytes:
    return b"job-%05d%b" % (number, padding)


def fill(redis: Any, key: str | bytes, kind: str, numbers: range, padding: bytes = b"") -> None:
    """Add an element for each number."""
    named = {name_of(number, padding): number for number in numbers}
    pipe = redis.pipeline()
    if kind == "string":
        pipe.set(key, len(numbers))
    elif kind == "list":
        pipe.rpush(key, *named)
    elif kind == "set":
        pipe.sadd(key, *named)
    elif kind == "hash":
        pipe.hset(key, mapping=named)
    elif kind == "zset":
        pipe.zadd(key, named)
    else:
        for name, number in named.items():
            pipe.xadd(key, {"job": name}, id=f"{number}-1")
    pipe.execute()


def elements_of(redis: Any, key: str | bytes) -> list[Any]:
    """What `Client.elements` must give. Those of a hash or set are sorted."""
    match redis.type(key):
        case b"list":
            return redis.lrange(key, 0, -1)
        case b"set":
            return sorted(redis.smembers(key))
        case b"hash":
            return sorted(redis.hgetall(key).items())
        case b"zset":
            return list(map(tuple, redis.zrange(key, 0, -1, withscores=True)))
        case b"stream":
            entries = redis.xrange(key)
            return [(at, [x for pair in fields.items() for x in pair]) for at, fields in entries]
        case _:
            return [redis.get(key)]
