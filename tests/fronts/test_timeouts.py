"""A blocking command answers null only if each of its keys had nothing for it."""

from __future__ import annotations

import pytest

from kvnode.fronts.common.desk import problem_of
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol import causes
from kvnode.protocol.notifications import POP_FIRST, READ_KEYS, AwaitKeys, DoorRequest
from kvnode.protocol.requests import Failed

LOCKED = problem_of(Failed.of(causes.KEY_LOCKED()), reads=False)
ERROR, NULL = f"-{LOCKED.text}\r\n".encode(), b"*-1\r\n"
GROUP_READ = b"XREADGROUP GROUP g c BLOCK 1 STREAMS a >"


def reply_to(line, answer, wakes=(READ_KEYS,), connection=None):
    """The reply, if the time is over after these wakes. `answer` answers for the keys."""
    connection, wakes = connection or RedisConnection(1), iter(wakes)
    connection.receive(line + b"\r\n")
    while (due := connection.take()).questions:
        for number, question in due.questions:
            if isinstance(question, DoorRequest):
                connection.answer(number, next(wakes, 0) if type(question) is AwaitKeys else 0)
            else:
                connection.answer(number, answer(question))
    return due.output


def counts(run):
    return getattr(run, "function", None) in (b"LLEN", b"ZCARD")


@pytest.mark.parametrize("wake", [READ_KEYS, POP_FIRST])
@pytest.mark.parametrize("reads_pass", [False, True])
@pytest.mark.parametrize(
    "line",
    [
        b"BRPOP a 1",
        b"BLPOP a b 1",
        b"BLMPOP 1 1 a LEFT",
        b"BZPOPMAX a 1",
        b"BZMPOP 1 1 a MIN",
        b"BLMOVE a b LEFT LEFT 1",
        b"BRPOPLPUSH a b 1",
        b"XREAD BLOCK 1 STREAMS a 0",
        GROUP_READ,
    ],
)
def test_a_command_that_is_held_up_until_its_timeout_gets_that_error(line, reads_pass, wake):
    assert reply_to(line, lambda run: 1 if reads_pass and counts(run) else LOCKED, [wake]) == ERROR


@pytest.mark.parametrize(("line", "nothing"), [(b"BLPOP a 1", 0), (GROUP_READ, None)])
@pytest.mark.parametrize("empty_first", [False, True])
def test_one_moment_without_an_element_makes_null_true(line, nothing, empty_first):
    answers = iter([nothing, LOCKED] if empty_first else [LOCKED, nothing])
    assert reply_to(line, lambda _: next(answers), [READ_KEYS] * 2) == NULL


def test_an_empty_key_does_not_speak_for_a_locked_one():
    assert reply_to(b"BLPOP a b 1", lambda run: 0 if run.key == b"a" else LOCKED) == ERROR


@pytest.mark.parametrize(
    ("popped", "reply"),
    [((b"job",), b"*2\r\n$1\r\nb\r\n$3\r\njob\r\n"), (None, NULL), (LOCKED, ERROR)],
)
def test_after_a_lost_race_for_the_first_key_the_next_one_is_tried(popped, reply):
    def answer(run):
        if counts(run):
            return 1
        return None if run.key == b"a" else popped

    assert reply_to(b"BLPOP a b 1", answer) == reply


def test_that_last_try_is_not_made_for_a_client_that_has_left():
    connection = RedisConnection(1)

    def answer(run):
        if counts(run):
            return 1
        assert run.key == b"a"
        connection.hang_up()
        return None

    assert reply_to(b"BLPOP a b 1", answer, connection=connection) == b""
