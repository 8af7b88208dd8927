"""Lists, sets and sorted sets: examples, laws, and random commands beside a real redis-server."""

from __future__ import annotations

import random
from collections import Counter

import hiredis
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.functions.numbers import double, double_text
from kvnode.fronts.redis.table import TOP
from kvnode.protocol import causes
from kvnode.protocol.limits import meta_problem
from kvnode.protocol.redis.kinds import LIST, SET, ZSET, pack_collection
from tests.harness.fronts.one_dict import OneDict
from tests.harness.fronts.redis_server import needs_redis, pack_command, redis_server


def parsed(data: bytes):
    reader = hiredis.Reader(replyError=lambda text: f"-{text}")
    reader.feed(data)
    return reader.gets()


@pytest.fixture
def ask():
    node, connection = OneDict(), RedisConnection(1)
    return lambda line: parsed(node.serve(connection, f"{line}\r\n".encode()))


def test_a_leaderboard_keeps_its_order_and_its_time_to_live(ask) -> None:
    assert ask("ZADD board 10 ann 7 bob 10 amy") == 3
    assert ask("EXPIRE board 60") == 1
    assert ask("ZINCRBY board 3.1 bob") == b"10.1"
    assert ask("ZRANGE board 0 1 REV WITHSCORES") == [b"bob", b"10.1", b"ann", b"10"]
    assert ask("ZRANK board ann WITHSCORE") == [1, b"10"]
    assert (ask("TYPE board"), ask("TTL board")) == (b"zset", 60)
    assert ask("ZREMRANGEBYSCORE board -inf +inf") == 3
    assert ask("EXISTS board") == 0


def test_a_list_of_one_element_keeps_its_time_to_live_when_it_is_rotated(ask) -> None:
    assert (ask("RPUSH l a"), ask("EXPIRE l 60"), ask("RPOPLPUSH l l")) == (1, 1, b"a")
    assert ask("TTL l") == 60


def test_random_picks_differ_within_one_millisecond_and_are_fair(ask) -> None:
    ask("SADD s a b c d")
    picks = Counter(ask("SRANDMEMBER s") for _ in range(400))
    assert picks.keys() == {b"a", b"b", b"c", b"d"}
    assert min(picks.values()) > 60
    assert len(ask("SRANDMEMBER s -9")) == 9
    assert sorted(ask("SRANDMEMBER s 9")) == [b"a", b"b", b"c", b"d"]
    assert "reply would have more than" in ask("SRANDMEMBER s -999999999")
    assert sorted(ask("SPOP s 3") + ask("SMEMBERS s")) == [b"a", b"b", b"c", b"d"]
    ask("HSET h f 1")
    ask("ZADD z 2 m")
    assert ask("HRANDFIELD h -2 WITHVALUES") == [b"f", b"1"] * 2
    assert ask("ZRANDMEMBER z 2 WITHSCORES") == [b"m", b"2"]


@pytest.mark.parametrize(
    "text", ["0.1", "-0", "1700000000.123", "1e+22", "1.5e-9", "0.00001", "inf", "1700000000123456"]
)
def test_a_score_is_printed_as_it_was_written(text) -> None:
    assert double_text(double(text.encode())) == text.encode()


@given(st.floats(allow_nan=False))
def test_every_printed_score_is_read_back(score) -> None:
    assert double(double_text(score)) == score


@pytest.mark.parametrize(
    ("kind", "items"),
    [
        (LIST, []),
        (LIST, {b"a": b"b"}),
        (SET, [b"a", b"a"]),
        (ZSET, {b"a": 2.0, b"b": 1.0}),
        (ZSET, {b"a": float("nan")}),
    ],
)
def test_a_value_that_no_command_could_have_made_is_not_stored(kind, items) -> None:
    assert meta_problem(pack_collection(items), kind).cause == causes.MALFORMED_COLLECTION


# ---- beside Redis ------------------------------------------------------------------------------

WORDS = {
    "m": ["a", "b", "c", "d", "", "7"],
    "i": ["0", "1", "-1", "2", "-2", "3", "-7", "9", "x", "9223372036854775807"],
    "n": ["1", "2", "2", "2", "0", "3", "-1", "x"],
    "f": ["0", "1", "1", "2", "-1.5", "2.25", "inf", "-inf", "1e3", "0x10", "nan", "", "1e999"],
    "s": ["-inf", "+inf", "-inf", "inf", "0", "1", "(1", "2", "(2.25", "(", "x"],
    "t": ["-", "+", "-", "+", "[a", "(a", "[c", "(d", "[", "b"],
    "e": ["LEFT", "right", "LEFT", "RIGHT", "up"],
    "x": ["MIN", "max", "MIN", "MAX", "SUM"],
    "o": ["NX", "XX", "GT", "lt", "CH", "INCR"],
    "L": ["l1", "l2"] * 8 + ["s1", "z1"],
    "S": ["s1", "s2"] * 8 + ["l1", "z1"],
    "Z": ["z1", "z2"] * 8 + ["l1", "s1"],
    "T": ["t1"],
}
"""What a letter of a form stands for. All members of `t1` have one score, as ranges of text need."""
FORMS = """
    LPUSH L m m?, RPUSH L m m m?, RPUSH L m m, LPUSHX L m, RPUSHX L m, LPOP L i?, RPOP L i? i?, LLEN L,
    LINDEX L i, LRANGE L i i, LRANGE L 0 -1, LSET L i m, LINSERT L BEFORE m m, LINSERT L after m m,
    LTRIM L i i, LREM L i m, LPOS L m RANK+i? COUNT+i? MAXLEN+i?, LMOVE L L e e, RPOPLPUSH L L,
    LMPOP n L L e COUNT+i?, SADD S m m? m?, SADD S m m, SREM S m m?, SCARD S, SMEMBERS S, SISMEMBER S m,
    SMISMEMBER S m m, SMOVE S S m, SUNION S S?, SINTER S S?, SDIFF S S?, SINTERCARD n S S LIMIT+i?,
    SUNIONSTORE S S S?, SINTERSTORE S S S, SDIFFSTORE S S S, SSCAN S 0 MATCH+a, SPOP S 9, SRANDMEMBER S 9,
    ZADD Z o? o? f m, ZADD Z o? f m f m, ZADD Z 1 m 2 m, ZINCRBY Z f m, ZREM Z m m?, ZCARD Z, ZSCORE Z m,
    ZMSCORE Z m m, ZRANK Z m, ZREVRANK Z m, ZCOUNT Z s s, ZRANGE Z 0 -1 WITHSCORES, ZSCAN Z 0,
    ZRANGE Z i i REV? WITHSCORES? LIMIT+i+i?, ZRANGE Z s s BYSCORE REV? LIMIT+i+i? WITHSCORES?,
    ZREVRANGE Z i i WITHSCORES? REV?, ZRANGEBYSCORE Z s s WITHSCORES? LIMIT+i+i?, ZREVRANGEBYSCORE Z s s,
    ZADD T 0 m 0 m, ZLEXCOUNT T t t, ZRANGEBYLEX T t t LIMIT+i+i?, ZREVRANGEBYLEX T t t, ZREMRANGEBYLEX T t t,
    ZRANGE T t t BYLEX REV? WITHSCORES?, ZRANGESTORE Z Z i i REV?, ZRANGESTORE Z Z s s BYSCORE LIMIT+i+i?,
    ZREMRANGEBYRANK Z i i, ZREMRANGEBYSCORE Z s s, ZPOPMIN Z i?, ZPOPMAX Z i?, ZMPOP n Z Z x COUNT+i?,
    ZUNION n Z Z WEIGHTS+1+-1.5? AGGREGATE+x? WITHSCORES?, ZINTER n Z Z AGGREGATE+x? WITHSCORES,
    ZDIFF n Z Z WITHSCORES?, ZINTERCARD n Z Z LIMIT+i?, ZUNIONSTORE Z n Z Z WEIGHTS+f+1?, ZINTERSTORE Z n Z Z,
    ZDIFFSTORE Z n Z Z AGGREGATE+x?, TYPE L, TYPE Z, GET S, EXPIREAT L 4102444800, EXPIREAT Z 4102444800,
    EXPIRETIME L, EXPIRETIME Z, DEL L S Z
"""
"""A word with `?` may be left out, and `+` joins words that stand or go together."""
FORMS = [form.split() for form in FORMS.split(",")]
UNORDERED = {"SMEMBERS", "SUNION", "SINTER", "SDIFF", "SPOP", "SRANDMEMBER"}


def drawn(draw: random.Random) -> list[str]:
    groups = [word for word in draw.choice(FORMS) if word[-1] != "?" or draw.random() < 0.4]
    words = [word for group in groups for word in group.removesuffix("?").split("+")]
    return [draw.choice(WORDS[word]) if word in WORDS else word for word in words]


def test_the_random_commands_have_all_that_give_one_answer() -> None:
    declared = {
        name.upper() for name, spec in TOP.items() if spec.group in ("list", "set", "sorted-set")
    }
    # These need a node to wait at, so tests/peers compares them.
    blocking = {name.upper() for name, spec in TOP.items() if "blocking" in spec.flags}
    assert declared - {form[0] for form in FORMS} == {"ZRANDMEMBER", *blocking} - {
        "XREAD",
        "XREADGROUP",
    }


@needs_redis
@pytest.mark.parametrize("version", [2, 3])
def test_random_commands_have_the_replies_of_redis(version, tmp_path) -> None:
    """Byte for byte, but for the order of sets and the sign of a score of 0."""
    draw, node, connection = random.Random(version), OneDict(), RedisConnection(1)
    commands = [drawn(draw) for _ in range(6_000)]
    encoded = [tuple(map(str.encode, words)) for words in [["HELLO", str(version)], *commands]]
    with redis_server(tmp_path) as connect:
        redis = connect()
        theirs = [
            reply
            for at in range(0, len(encoded), 200)
            for reply in redis.ask(*encoded[at : at + 200])
        ]
    ours = [node.serve(connection, pack_command(command)) for command in encoded]

    def comparable(words, reply):
        reply = reply.replace(b"$2\r\n-0\r\n", b"$1\r\n0\r\n").replace(b",-0\r\n", b",0\r\n")
        return sorted(reply.split(b"\r\n")) if words[0] in UNORDERED else reply

    for words, own, real in zip(commands, ours[1:], theirs[1:], strict=True):
        assert comparable(words, own) == comparable(words, real), words
    assert not any(c.value and meta_problem(c.value, c.kind) for c in node.contents.values())
