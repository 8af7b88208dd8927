"""Work in the shape of applications, for `applications.py` and `trips.py`.

A job is a generator: it yields the commands that a client sends at once, and is sent their replies.
Each workload checks its replies, and in the end what the server holds.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Generator
from typing import Any

Command = tuple[str | bytes | int, ...]
Job = Generator[list[Command], list[Any]]

ADD = """local id = redis.call('incr', KEYS[1])
redis.call('hset', ARGV[1] .. id, 'data', ARGV[2]) redis.call('hget', KEYS[4], 'paused')
redis.call('lpush', KEYS[2], id) redis.call('zadd', KEYS[5], 0, 'marker') return id"""
TAKE = """local id = redis.call('rpoplpush', KEYS[2], KEYS[3]) redis.call('zcard', KEYS[6])
redis.call('set', ARGV[1] .. id .. ':lock', 1, 'px', 30000)
redis.call('hincrby', ARGV[1] .. id, 'tries', 1) return id"""
FINISH = """local job = ARGV[1] .. ARGV[2] redis.call('srem', KEYS[7], ARGV[2]) redis.call('incr', KEYS[8])
return redis.call('lrem', KEYS[3], -1, ARGV[2]) + redis.call('del', job, job .. ':lock')"""


def run[T](job: Generator[list[Command], Any, T], ask: Callable[[list[Command]], list[Any]]) -> T:
    """Carry out a job by a function that returns the replies to commands."""
    try:
        commands = next(job)
        while True:
            commands = job.send(ask(commands))
    except StopIteration as end:
        return end.value  # type: ignore[no-any-return]


class Work:
    """One kind of job, on keys with a prefix of its own."""

    JOBS = sys.maxsize
    """How many there are."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix

    def prepare(self) -> Job:
        """Write what the jobs need."""
        yield [("PING",)]

    def job(self, number: int) -> Job:
        """One job. No two have the same number."""
        raise NotImplementedError

    def count(self) -> Generator[list[Command], list[Any], int]:
        """How many jobs the server has seen."""
        (count,) = yield [("GET", self.prefix + "done")]
        return int(count or 0)


class TwoMultis(Work):
    """As a Celery worker: a blocking pop, and two transactions that note and acknowledge the job."""

    JOBS = 1_500

    def prepare(self) -> Job:
        """A backlog of jobs of 1 KB."""
        for start in range(0, self.JOBS, 500):
            yield [("LPUSH", self.prefix + "0", *(f"{start + n:1000}" for n in range(500)))]

    def job(self, number: int) -> Job:
        """One job."""
        ((_, body),) = yield [("BRPOP", *(f"{self.prefix}{n}" for n in range(4)), 1)]
        index, unacked, tag = self.prefix + "index", self.prefix + "unacked", int(body)
        noted = yield _multi(("ZADD", index, number, tag), ("HSET", unacked, tag, body))
        acknowledged = yield _multi(("ZREM", index, tag), ("HDEL", unacked, tag))
        assert noted[-1] == acknowledged[-1] == [1, 1]

    def count(self) -> Generator[list[Command], list[Any], int]:
        """Those that have left the queue."""
        (left,) = yield [("LLEN", self.prefix + "0")]
        return self.JOBS - int(left)


class ScriptedQueue(Work):
    """As BullMQ: three scripts with eight declared keys, and one or two undeclared ones."""

    def prepare(self) -> Job:
        """Start the Lua process."""
        yield [("EVAL", "return 1", 0)]

    def job(self, number: int) -> Job:
        """Add a job, take one and finish it."""
        names = "id", "wait", "active", "meta", "marker", "delayed", "stalled", "done"
        keys: Command = 8, *(self.prefix + name for name in names), self.prefix
        yield [("EVAL", ADD, *keys, "x" * 200)]
        (taken,) = yield [("EVAL", TAKE, *keys)]
        assert (yield [("EVAL", FINISH, *keys, taken)]) == [3]


class Leaderboard(Work):
    """A sorted set of 5,000 members."""

    def prepare(self) -> Job:
        """All members, without points."""
        yield [
            ("ZADD", self.prefix, *(word for n in range(5_000) for word in ("0", f"player:{n}")))
        ]

    def job(self, number: int) -> Job:
        """Give one a point, and ask for its rank."""
        player = f"player:{number * 7_919 % 5_000}"
        yield [("ZINCRBY", self.prefix, 1, player)]
        assert (yield [("ZREVRANK", self.prefix, player)]) != [None]

    def count(self) -> Generator[list[Command], list[Any], int]:
        """All points."""
        (found,) = yield [("ZRANGE", self.prefix, 0, -1, "WITHSCORES")]
        return sum(map(int, found[1::2]))


class LargeHash(Work):
    """A hash of 5,000 fields."""

    def prepare(self) -> Job:
        """All of them."""
        yield [("HSET", self.prefix, *(word for n in range(5_000) for word in (f"field:{n}", "0")))]

    def job(self, number: int) -> Job:
        """Add a field, and change a hundred in a pipeline."""
        yield [("HSET", self.prefix, number, 0)]
        yield [("HSET", self.prefix, f"field:{n * 50}", number + 1) for n in range(100)]

    def count(self) -> Generator[list[Command], list[Any], int]:
        """The added fields."""
        (fields,) = yield [("HLEN", self.prefix)]
        return int(fields) - 5_000


class BulkWrites(Work):
    """An MSET of 50 keys, and a pipeline of 50 with a time to live."""

    def job(self, number: int) -> Job:
        """Both."""
        keys = [f"{self.prefix}{number % 20}:{n}" for n in range(100)]
        yield [("MSET", *(word for key in keys[:50] for word in (key, "x" * 100)))]
        writes: list[Command] = [("SET", key, "x" * 100, "EX", 3_600) for key in keys[50:]]
        yield [*writes, ("INCR", self.prefix + "done")]


class Pipelines(Work):
    """Pipelines of 16 writes, whose keys no other job uses at the same time."""

    SETS = 200
    """After so many jobs, the keys are used again."""

    def job(self, number: int) -> Job:
        """One of them. Its last command counts it."""
        prefix = f"{self.prefix}{number % self.SETS}:"
        writes: list[Command] = [("SET", f"{prefix}{n}", "x" * 100) for n in range(15)]
        yield [*writes, ("INCR", prefix + "done")]

    def count(self) -> Generator[list[Command], list[Any], int]:
        """All counters together."""
        (counts,) = yield [("MGET", *(f"{self.prefix}{n}:done" for n in range(self.SETS)))]
        return sum(int(count or 0) for count in counts)


class SharedMultis(Work):
    """Transactions on five keys, of which all clients share three."""

    def job(self, number: int) -> Job:
        """One of them."""
        names = "done", "views", "total", f"a{number}", f"z{number}"
        replies = (yield _multi(*(("INCR", self.prefix + name) for name in names)))[-1]
        assert replies == [replies[0]] * 3 + [1, 1]


class PlainCommands(Work):
    """Commands on separate keys, as a control."""

    def job(self, number: int) -> Job:
        """A write and a read."""
        key = f"{self.prefix}{number % 1_000}"
        (count,) = yield [("INCR", key)]
        assert int((yield [("GET", key)])[0]) >= count

    def count(self) -> Generator[list[Command], list[Any], int]:
        """All counters together."""
        (counts,) = yield [("MGET", *(f"{self.prefix}{n}" for n in range(1_000)))]
        return sum(int(count or 0) for count in counts)


def _multi(*commands: Command) -> list[Command]:
    return [("MULTI",), *commands, ("EXEC",)]
