"""The same bytes for our connection and for a real redis-server: the answers are the same bytes."""

from __future__ import annotations

import itertools
import random
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kvnode.fronts.redis.commands import TOP
from kvnode.fronts.redis.connection import RedisConnection
from tests.harness.fronts.dialogue import read_dialogue
from tests.harness.fronts.one_dict import OneDict
from tests.harness.fronts.redis_server import (
    MARK,
    RealRedis,
    needs_redis,
    pack_command,
    random_lines,
    redis_server,
)

DIALOGUE = read_dialogue(Path(__file__).with_name("redis.dialogue"))
END = b"$%d\r\n%b\r\n" % (len(MARK), MARK)
ROUNDS = 200


def wall() -> int:
    """The time of day in milliseconds."""
    return int(time.time() * 1000)


@pytest.fixture
def theirs(tmp_path: Path) -> Iterator[Callable[[], RealRedis]]:
    """Opens connections to a redis-server that is empty."""
    with redis_server(tmp_path) as connect:
        yield connect


def test_the_answers_are_those_that_redis_gave() -> None:
    """Commands of the connection, of several keys, transactions, and every kind of mistake."""
    node, connection = OneDict(wall), RedisConnection(3)
    wrong = [
        f"{sent!r}: {answer!r}, Redis said {answered!r}"
        for sent, answered in DIALOGUE
        if (answer := node.serve(connection, sent)) != answered
    ]
    assert not wrong, "\n".join(wrong)


@needs_redis
def test_redis_still_gives_those_answers(theirs: Callable[[], RealRedis]) -> None:
    """So the dialogue is no invention of ours."""
    redis = theirs()
    wrong = [
        f"{sent!r}: {answer!r}, not {answered!r}"
        for sent, answered in DIALOGUE
        if (answer := redis.line(sent.removesuffix(b"\r\n"))) != answered
    ]
    assert not wrong, "\n".join(wrong)


@needs_redis
@pytest.mark.parametrize("seed", range(3))
def test_random_pipelines_have_the_replies_of_redis(
    seed: int, theirs: Callable[[], RealRedis]
) -> None:
    """The bytes arrive in pieces, and the node answers its questions in any order."""
    draw = random.Random(seed)
    redis, node, connection = theirs(), OneDict(wall), RedisConnection(3)
    for number in range(ROUNDS):
        commands = [command for _ in range(10) for command in random_lines(draw)]
        data = b"".join(map(pack_command, commands))
        expected = redis.exchange(data + pack_command((b"ECHO", MARK)), END).removesuffix(END)

        cuts = [0, *sorted(draw.choices(range(len(data)), k=draw.randint(0, 9))), len(data)]
        pieces = [data[start:end] for start, end in itertools.pairwise(cuts)]
        answer = node.serve(connection, *pieces, draw=draw)
        assert answer == expected, f"seed {seed}, round {number}: {commands}"


@needs_redis
def test_the_table_of_commands_is_that_of_redis(theirs: Callable[[], RealRedis]) -> None:
    """Client libraries check and route commands by it."""
    redis, connection = theirs(), RedisConnection(3)
    for name in TOP:
        if name.startswith("kv.") or name in ("command", "zrank", "zrevrank"):
            continue  # the last two take a further word from Redis 7.2 on
        words = name.encode()
        ours = OneDict().serve(connection, b"COMMAND INFO %b\r\n" % words).split(b"\r\n")
        real = redis.line(b"COMMAND INFO %b" % words).split(b"\r\n")
        ends = [next(i for i, word in enumerate(row) if word[:1] == b":") for row in (ours, real)]
        assert ours[ends[0]] == real[ends[1]], f"arity of {name}"
