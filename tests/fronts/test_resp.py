"""RESP: the same bytes are the same commands, however they arrive, and replies are exact."""

from __future__ import annotations

import itertools
import tracemalloc

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.fronts.redis.resp import DISCARDED, Command, Requests, Strict, pack
from tests.harness.fronts.redis_server import pack_command


def test_a_command_is_an_array_of_its_words() -> None:
    """Half a command is no command yet."""
    requests = Requests()

    assert requests.feed(b"*2\r\n$3\r\nGET\r\n$4\r\nmi") == []
    assert requests.feed(b"lk\r\n*1\r\n$4\r\nPING\r\n") == [[b"GET", b"milk"], [b"PING"]]


# ---- requests ----------------------------------------------------------------------------------

WELL_FORMED = [
    (b"GET milk\r\n", [[b"GET", b"milk"]]),
    (b"  GET\tmilk  \n\r\n\nPING\n", [[b"GET", b"milk"], [b"PING"]]),
    (b'SET "a b" \'c\\\'d\' e"f g"\r\n', [[b"SET", b"a b", b"c'd", b"ef g"]]),
    (b'ECHO "\\x41\\n\\q\\""\r\n', [[b"ECHO", b'A\nq"']]),
    (b"*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n", [[b"PING"]]),
    (b"*2\r\n$0\r\n\r\n$2\r\n\r\n\r\n", [[b"", b"\r\n"]]),
    (b"*1\r\n$4\r\nPING\r\nPING\r\n*1\r\n$4\r\nPING\r\n", [[b"PING"]] * 3),
    (pack_command([b"DEL", *[b"%d" % number for number in range(100_001)]]), None),
]
MALFORMED = [
    (b"*1\r\n:5\r\n", "expected '$', got ':'"),
    (b"*1\r\n+PING\r\n", "expected '$', got '+'"),
    (b"*2\r\n$3\r\nGET\r\n*1\r\n$1\r\na\r\n", "expected '$', got '*'"),
    (b"*1\r\n$04\r\nPING\r\n", "invalid bulk length"),
    (b"*1\r\n$-1\r\n", "invalid bulk length"),
    (b"*1\r\n$536870913\r\n", "invalid bulk length"),
    (b"*01\r\n", "invalid multibulk length"),
    (b"*x\r\n", "invalid multibulk length"),
    (b"*3000000000\r\n", "invalid multibulk length"),
    (b'GET "milk\r\n', "unbalanced quotes in request"),
    (b'GET "mi"lk\r\n', "unbalanced quotes in request"),
    (b"G" * (config.INLINE_BYTES_MAX + 1), "too big inline request"),
    (b"*" + b"1" * (config.INLINE_BYTES_MAX + 1), "too big mbulk count string"),
    (b"*1\r\n$" + b"1" * (config.INLINE_BYTES_MAX + 1), "too big bulk count string"),
]


@pytest.mark.parametrize(("data", "commands"), WELL_FORMED)
def test_what_redis_accepts_is_accepted(data: bytes, commands: list[Command] | None) -> None:
    """With and without headers, mixed as they come."""
    requests = Requests()
    found = requests.feed(data)
    assert requests.problem is None
    assert found == commands or (commands is None and len(found[0]) == 100_002)


@pytest.mark.parametrize(("data", "reason"), MALFORMED)
def test_what_redis_refuses_is_refused_in_its_words(data: bytes, reason: str) -> None:
    """What came before still counts, and nothing after it is read."""
    requests = Requests()
    assert requests.feed(b"PING\r\n" + data) == [[b"PING"]]
    assert requests.problem == Problem(f"ERR Protocol error: {reason}")
    assert requests.feed(b"\r\nPING\r\n") == []


words = st.lists(st.binary(max_size=6), min_size=1, max_size=4)
pieces = st.one_of(
    words.map(pack_command),
    st.sampled_from([data for data, _ in WELL_FORMED[:-1] + MALFORMED if len(data) < 100]),
    st.binary(max_size=8),
    st.just(pack_command([b"SET", b"x" * 1500])),
)


@given(st.lists(pieces, max_size=6).map(b"".join), st.lists(st.integers(0, 2000), max_size=8))
@example(b"GET milk\r\n*1\r\n$67108864\r\n", [])
@example(b"*1\r\n$67108864\r\n", [])
@example(b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n", [2, 9])
@example(b"*2\r\n$3\r\nGET\r\n$4\r\na\r\nb\r\n", [])
@example(b"*1\r\n$14\r\n*1\r\n$4\r\nPING\r\n\r\n", [9, 23])
def test_any_split_of_the_bytes_gives_the_same_commands(data: bytes, cuts: list[int]) -> None:
    """Good and bad requests, cut anywhere. One byte at a time, too."""
    whole = Requests()
    expected = whole.feed(data), whole.problem

    ends = [0, *sorted(cut for cut in cuts if cut < len(data)), len(data)]
    parts = [data[start:end] for start, end in itertools.pairwise(ends)]
    for split in (parts, [bytes((byte,)) for byte in data]):
        requests = Requests()
        found = [command for part in split for command in requests.feed(part)]
        assert (found, requests.problem) == expected


@given(st.lists(words, max_size=5))
def test_every_command_that_a_client_packs_arrives(commands: list[Command]) -> None:
    """Whatever bytes its arguments have."""
    requests = Requests()
    assert requests.feed(b"".join(map(pack_command, commands))) == commands
    assert requests.problem is None


keys = st.lists(st.sampled_from([b"k", b"\r\n", b"$1", b"*2", b"GET", b"\xff"]), max_size=3).map(
    b"".join
)


@given(st.lists(keys, min_size=1, max_size=4), st.integers(0, 90), st.integers(0, 3), keys)
@example([b"k", b"k"], 0, 0, b"")
@example([b"k"], 17, 0, b"k")
@example([b"\r\n\r\n", b""], 39, 2, b"kk")
def test_gets_are_read_as_the_strict_parser_reads_them(sent, at, dropped, added) -> None:
    whole = b"".join(pack_command([b"GET", key]) for key in sent)
    data, strict = whole[:at] + added + whole[at + dropped :], Strict()
    commands, found = strict.feed(data), Requests().keys_of_gets(data)

    for size in (len(data), 1, 7):
        requests, starts = Requests(), range(0, len(data), size)
        fed = [command for start in starts for command in requests.feed(data[start : start + size])]
        assert (fed, requests.problem) == (commands, strict.problem)
    if found is not None or (data == whole and all(key.isalpha() for key in sent)):
        assert [[b"GET", key] for key in found] == commands and strict.idle


@pytest.mark.parametrize("begun", [b"*2\r\n$4\r\nECHO\r\n$20\r\n", b"ECHO "])
def test_a_get_inside_another_command_is_none(begun) -> None:
    requests = Requests()
    requests.feed(begun)

    assert requests.keys_of_gets(pack_command([b"GET", b"k"])) is None


@pytest.mark.parametrize("data", [b"*2\r\n:5\r\n", b"*2\r\n$-1\r\n", b"*1\r\n*1\r\n", b"*x\rk"])
def test_a_wrong_request_is_refused_before_its_end(data) -> None:
    requests = Requests()
    assert requests.feed(data) == []
    assert requests.problem.text.startswith("ERR Protocol error")


def test_an_announced_giant_costs_no_memory() -> None:
    """The list for the arguments is not made before they come."""
    requests = Requests()
    assert requests.feed(b"*%d\r\n" % config.ARGUMENTS_MAX) == []
    assert requests.feed(b"*") == []
    assert requests.problem is None


# ---- replies -----------------------------------------------------------------------------------

PACKED: list[tuple[Reply, bytes, bytes]] = [
    (None, b"$-1\r\n", b"_\r\n"),
    (7, b":7\r\n", b":7\r\n"),
    (True, b":1\r\n", b"#t\r\n"),
    (False, b":0\r\n", b"#f\r\n"),
    (1.5, b"$3\r\n1.5\r\n", b",1.5\r\n"),
    (2.0, b"$1\r\n2\r\n", b",2\r\n"),
    (b"a\r\n", b"$3\r\na\r\n\r\n", b"$3\r\na\r\n\r\n"),
    (Simple("OK"), b"+OK\r\n", b"+OK\r\n"),
    (Problem("ERR a\r\nb"), b"-ERR a  b\r\n", b"-ERR a  b\r\n"),
    (
        (1, None, (b"",)),
        b"*3\r\n:1\r\n$-1\r\n*1\r\n$0\r\n\r\n",
        b"*3\r\n:1\r\n_\r\n*1\r\n$0\r\n\r\n",
    ),
    (Pairs(((b"a", 1),)), b"*2\r\n$1\r\na\r\n:1\r\n", b"%1\r\n$1\r\na\r\n:1\r\n"),
]


@pytest.mark.parametrize(("reply", "second", "third"), PACKED)
def test_replies_in_both_versions(reply: Reply, second: bytes, third: bytes) -> None:
    """RESP3 has types of its own for null, booleans, floats and maps."""
    assert (pack(reply, 2), pack(reply, 3)) == (second, third)


@pytest.mark.parametrize("header", [b"~1000000\r\n", b">1000000\r\n", b"*99999\r\n" * 10])
def test_a_giant_inside_a_command_costs_no_memory(header: bytes) -> None:
    """hiredis knows sets, pushes and nested arrays, too. Seventeen bytes asked for 32 GB."""
    requests = Requests()
    tracemalloc.start()
    requests.feed(b"*1\r\n" + header)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 500_000
    assert requests.problem is not None


def test_a_header_that_does_not_end_is_refused_at_the_limit_of_a_line() -> None:
    requests = Requests()
    requests.feed(b"*\0")
    assert requests.feed(b"x" * 70_000) == []
    assert requests.problem == Problem("ERR Protocol error: too big mbulk count string")


@given(st.lists(st.binary() | st.just(b"*1\r\n$4\r\nQUIT\r\n"), min_size=1, max_size=9), st.data())
def test_no_byte_of_a_discarded_command_is_taken_for_another_one(words, choices) -> None:
    packed, requests = pack_command(words), Requests()
    cut, step = choices.draw(st.integers(4, len(packed) - 1)), choices.draw(st.integers(1, 50))
    assert requests.feed(packed[:cut]) == []

    requests.discard()

    rest = packed[cut:] + pack_command([b"PING"])
    first, second = [
        c for at in range(0, len(rest), step) for c in requests.feed(rest[at : at + step])
    ]
    assert first is DISCARDED and first == [b""] and second == [b"PING"]
    assert not requests.unfinished_bytes
