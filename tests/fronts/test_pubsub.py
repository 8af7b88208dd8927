"""What a subscriber's connection sends, byte for byte, and the arguments of blocking pops."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvnode import config
from kvnode.auth.roles import Role
from kvnode.core.functions.content import Refused
from kvnode.fronts.common.asking import Run
from kvnode.fronts.common.desk import problem_of
from kvnode.fronts.redis import blocking
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.guarded import COMMAND_ROLES
from kvnode.fronts.redis.table import SPECS
from kvnode.protocol import causes
from kvnode.protocol.notifications import Publication, Push, Topic, TopicKind
from kvnode.protocol.redis.patterns import compiled, matches
from kvnode.protocol.requests import Failed

BLOCKING = [spec for spec in SPECS.values() if "blocking" in spec.flags]
PUSH = Push(Topic(TopicKind.CHANNEL, b"c"), Publication(b"c", b"m"))


def say(connection, *lines):
    """The output, if the node answers 0 to everything."""
    connection.receive_alone(b"".join(line + b"\r\n" for line in lines))
    if connection.lone:
        connection.enqueue()
    output = b""
    while (due := connection.take()).questions:
        output += due.output
        for number, _ in due.questions:
            connection.answer(number, 0)
    return output + due.output


def test_a_subscriber_of_resp2_may_send_few_commands_until_it_is_reset():
    connection = RedisConnection(1)
    confirmed = b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"
    assert say(connection, b"SUBSCRIBE c", b"PING") == confirmed + b"*2\r\n$4\r\npong\r\n$0\r\n\r\n"
    assert say(connection, b"*2\r\n$3\r\nGET\r\n$1\r\nk").startswith(b"-ERR Can't execute 'get'")
    assert say(connection, b"RESET", b"PING") == b"+RESET\r\n+PONG\r\n"

    connection.push(PUSH)
    assert connection.take().output == b""


def test_a_subscriber_of_resp3_gets_pushes_while_a_command_waits():
    connection = RedisConnection(1)
    assert b">3\r\n$9\r\nsubscribe" in say(connection, b"HELLO 3", b"SUBSCRIBE c")
    connection.receive(b"BLPOP q 0\r\n")
    assert connection.take().questions

    connection.push(PUSH)
    assert connection.take().output == b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n"


def test_a_publish_waits_for_the_write_before_it():
    connection = RedisConnection(1)
    connection.receive(b"SET k v\r\nPUBLISH c 1\r\nPUBLISH c 2\r\n")
    ((number, _),) = connection.take().questions
    connection.answer(number, 0)

    assert [q.message.payload for _, q in connection.take().questions] == [b"1", b"2"]


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ([b"MULTI", b"SUBSCRIBE c"], b"not allowed inside a transaction"),
        ([b"BLPOP q -1"], b"timeout is negative"),
        ([b"BLPOP q soon"], b"timeout is not a float"),
        ([b"BLPOP q inf"], b"timeout is out of range"),
        ([b"BLMOVE q p UP DOWN 0"], b"syntax error"),
        ([b"BZMPOP 0 1 q MIN COUNT 0"], b"count should be greater than 0"),
        ([b'BRPOPLPUSH q "" 0'], causes.BAD_KEY_LENGTH(limit=1024, size=0).sentence.encode()),
        ([b"KV.MODE eventual", b"BLPOP q 0"], b"KV.MODE strong"),
    ],
)
def test_a_wrong_command_is_refused_before_it_waits(lines, error):
    assert error in say(RedisConnection(1), *lines)


@pytest.mark.parametrize(
    ("error", "tries"),
    [
        (Failed.of(causes.KEYS_IN_USE()), 1 + config.BLOCKING_RETRIES_MAX),
        (Failed.of(causes.MAJORITY_TIMEOUT()), 1 + config.BLOCKING_RETRIES_MAX),
        (Failed.of(causes.KEY_LOCKED()), 1 + config.BLOCKING_RETRIES_MAX),
        (Failed.of(causes.MAJORITY_TIMEOUT(), maybe_applied=True), 1),
        (Failed.of(causes.DISK_FULL(node="n1")), 1),
    ],
)
def test_a_pop_is_tried_again_only_if_it_was_held_up_and_did_nothing(error, tries):
    connection, pops = RedisConnection(1), 0
    problem = problem_of(error, reads=False)
    connection.receive(b"BLPOP q 0\r\n")
    while (due := connection.take()).questions:
        for number, question in due.questions:
            is_pop = isinstance(question, Run) and question.function == b"LPOP"
            pops += is_pop
            connection.answer(number, problem if is_pop else 1)
    assert (pops, due.output) == (tries, f"-{problem.text}\r\n".encode())


def test_a_reader_may_subscribe_but_neither_publish_nor_pop():
    pubsub = {name for name, spec in SPECS.items() if spec.group == "pubsub"}
    assert {name for name in pubsub if COMMAND_ROLES[name] != Role.READ} == {"publish", "spublish"}
    assert [spec.name for spec in BLOCKING if COMMAND_ROLES[spec.name] != Role.WRITE] == ["xread"]


WORDS = st.sampled_from(b"0 1 2 -1 0.5 1e99 nan k left MIN count".split()) | st.binary(max_size=3)


@given(st.sampled_from(BLOCKING), st.lists(WORDS, min_size=2, max_size=7))
def test_any_arguments_make_a_pop_or_an_error(spec, args):
    if spec.counts([b"", *args]):
        try:
            pop = blocking.parse(spec.name, args)
        except Refused as refused:
            assert refused.problem.text.startswith("ERR ")
        else:
            assert pop.timeout_ms >= 0 and pop.keys and set(pop.keys) <= set(args)


@given(st.text("ab**?[]^-\\&\n", max_size=9), st.lists(st.text("aab]^-\\&\n", max_size=6)))
def test_a_compiled_pattern_matches_what_keys_would(pattern, texts):
    expression = compiled(pattern.encode())
    for text in map(str.encode, [*texts, pattern.replace("*", "ab")]):
        assert bool(expression.fullmatch(text)) == matches(pattern.encode(), text)


def test_many_stars_do_not_backtrack():
    assert not compiled(b"*a" * 127 + b"*b").fullmatch(b"a" * 1_024)
