"""A connection of a memcached client, from the bytes it sends to those it gets."""

from __future__ import annotations

import itertools
import random
import time
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvnode import config
from kvnode.core.functions import Content, Pairs, Problem
from kvnode.core.functions.content import too_large
from kvnode.core.functions.stored import content_of, meta_of
from kvnode.fronts.common.desk import problem_of
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.memcached.functions import LEASED, STALE
from kvnode.fronts.memcached.tally import Tally
from kvnode.fronts.protocols import FUNCTIONS
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol import causes
from kvnode.protocol.requests import Failed
from kvnode.protocol.types import Version
from tests.harness.fronts.dialogue import read_dialogue
from tests.harness.fronts.memcached_server import memcached_server, needs_memcached
from tests.harness.fronts.one_dict import OneDict

DIALOGUE = read_dialogue(Path(__file__).with_name("memcached.dialogue"))
TOO_LARGE = (
    b"SERVER_ERROR object too large for cache: key and value may have %d bytes "
    b"(max_pair_bytes; kvctl up --max-pair)\r\n"
)


def talk(data: str, node: OneDict | None = None) -> str:
    """What a new client gets that sends this."""
    return (node or OneDict()).serve(MemcachedConnection(1), data.encode()).decode()


def test_a_value_and_its_flags_come_back() -> None:
    """Both clients of other languages and our own see them."""
    node = OneDict()
    assert talk("set milk 7 0 3\r\n1.5\r\n", node) == "STORED\r\n"
    assert talk("get milk bread\r\n", node) == "VALUE milk 7 3\r\n1.5\r\nEND\r\n"
    assert node.serve(RedisConnection(2), b"GET milk\r\n") == b"$3\r\n1.5\r\n"


def test_a_cas_fits_until_somebody_writes() -> None:
    """`gets` tells it, and `gats` tells the one after its own write."""
    node = OneDict()
    for reading in ("gets a", "gats 100 a", "mg a c v", "mg a T100 c v", "ms a 1 c"):
        talk("set a 0 0 1\r\n1\r\n", node)
        data = "1\r\n" if reading.startswith("ms") else ""
        told = talk(f"{reading}\r\n{data}", node).splitlines()[0]
        cas = told.split()[-1].lstrip("c")
        assert talk(f"cas a 0 0 1 {cas}\r\n2\r\n", node) == "STORED\r\n", reading
        assert talk(f"cas a 0 0 1 {cas}\r\n3\r\n", node) == "EXISTS\r\n", reading


def test_a_cas_does_not_fit_behind_a_write_in_the_same_packet() -> None:
    """Commands on one key wait for each other, because each write has a ballot of its own."""
    node = OneDict()
    talk("set a 0 0 1\r\n1\r\n", node)
    cas = talk("gets a\r\n", node).splitlines()[0].split()[-1]
    both = f"set a 0 0 1\r\n2\r\ncas a 0 0 1 {cas}\r\n3\r\n"
    assert talk(both, node) == "STORED\r\nEXISTS\r\n"


def test_errors_of_the_node_are_errors_of_the_server() -> None:
    """In words that a memcached library understands."""
    for problem, line in (
        (Problem("TRYAGAIN no majority"), b"SERVER_ERROR TRYAGAIN no majority\r\n"),
        (too_large(10), TOO_LARGE % 10),
    ):
        for data in (b"get a b\r\n", b"incr a 1\r\n", b"mg a v\r\n", b"ma a v\r\n", b"md a\r\n"):
            connection = MemcachedConnection(1)
            connection.receive(data)
            for number, _ in connection.take().questions:
                connection.answer(number, problem)
            assert connection.take().output == line


def test_a_value_that_is_too_large_is_skipped() -> None:
    """And the next command is read as such, however the bytes arrive."""
    size = config.PAIR_BYTES_CEILING + 1
    data = b"set a 0 0 %d\r\n%b\r\nmn\r\n" % (size, b"x" * size)
    pieces = [data[start : start + 100_000] for start in range(0, len(data), 100_000)]
    assert OneDict().serve(MemcachedConnection(1), *pieces) == TOO_LARGE % (size - 1) + b"MN\r\n"


def test_quit_closes_and_so_does_a_line_without_an_end() -> None:
    """A long `get` may go on."""
    for data, closes in (
        (b"quit\r\n", True),
        (b"x" * (config.INLINE_BYTES_MAX + 1), True),
        (b"get " + b"key " * config.INLINE_BYTES_MAX, False),
    ):
        connection = MemcachedConnection(1)
        connection.receive(data)
        assert connection.take().closes == closes


# ---- beside the real one -----------------------------------------------------------------------


def test_the_answers_are_those_that_memcached_gave() -> None:
    """Classic and meta commands, and every kind of mistake."""
    node, connection = OneDict(), MemcachedConnection(1)
    wrong = [
        f"{sent!r}: {answer!r}, memcached said {answered!r}"
        for sent, answered in DIALOGUE
        if (answer := node.serve(connection, sent)) != answered
    ]
    assert not wrong, "\n".join(wrong)


@needs_memcached
def test_memcached_still_gives_those_answers(tmp_path: Path) -> None:
    """So the dialogue is no invention of ours."""
    with memcached_server(tmp_path) as theirs:
        begun = time.monotonic()
        answers = [theirs.ask(sent) for sent, _ in DIALOGUE]
        ticks = int(time.monotonic() - begun) + 1
    # Its clock may tick between the command that sets 30 s and the one that reads them.
    aged = {b"HD t%d\r\n" % (30 - tick): b"HD t30\r\n" for tick in range(1, ticks + 1)}
    wrong = [
        f"{sent!r}: {answer!r}, not {answered!r}"
        for (sent, answered), answer in zip(DIALOGUE, answers, strict=True)
        if aged.get(answer, answer) != answered
    ]
    assert not wrong, "\n".join(wrong)


@settings(max_examples=20)
@given(st.randoms(use_true_random=False), st.lists(st.integers(0, 10_000), max_size=12))
def test_any_split_of_the_bytes_gives_the_same_replies(
    draw: random.Random, cuts: list[int]
) -> None:
    """The dialogue as one pipeline, cut anywhere, its questions answered in any order."""
    data = b"".join(sent for sent, _ in DIALOGUE)
    ends = [0, *sorted(cut for cut in cuts if cut < len(data)), len(data)]
    pieces = [data[start:end] for start, end in itertools.pairwise(ends)]
    answers = OneDict().serve(MemcachedConnection(1), *pieces, draw=draw)
    assert answers == b"".join(answered for _, answered in DIALOGUE)


def random_line(draw: random.Random) -> bytes:
    """A command of one key, with its data. No number gets shorter: memcached would pad it."""
    key, value = draw.choice((b"a", b"b")), draw.choice((b"0", b"5", b"100", b"-1", b"x", b""))
    expiry = draw.choice((b"0", b"0", b"1000", b"-1", b"x"))
    match draw.randrange(6):
        case 0 | 1:
            name = draw.choice((b"set", b"add", b"replace"))
            return b"%b %b 5 %b %d\r\n%b\r\n" % (name, key, expiry, len(value), value)
        case 2:
            return b"%b %b 7 0 1\r\nx\r\n" % (draw.choice((b"append", b"prepend")), key)
        case 3:
            return b"incr %b %b\r\n" % (key, value)
        case 4:
            return b"touch %b %b\r\n" % (key, expiry)
        case _:
            return draw.choice((b"get %b\r\n", b"delete %b\r\n", b"mg %b v f s\r\n")) % key


@needs_memcached
@pytest.mark.parametrize("seed", range(3))
def test_random_commands_have_the_replies_of_memcached(seed: int, tmp_path: Path) -> None:
    """Storage, arithmetic and touch."""
    draw, node, connection = random.Random(seed), OneDict(), MemcachedConnection(1)
    with memcached_server(tmp_path) as theirs:
        for _ in range(3_000):
            line = random_line(draw)
            assert node.serve(connection, line) == theirs.ask(line), f"seed {seed}: {line!r}"


LEASE_LINES = (
    "mg a v", "mg a v f N1000", "mg a s R500", "mg a v R5000 u", "mg a v T1000", "mg a N1000 R5000 q",
    "md a", "md a I", "md a I T100", "md a I C0", "ms a 1 T1000\r\nx", "ms a 1\r\ny", "get a",
    "ms a 1 I C1 F3\r\nz", "ms a 1 MA\r\n+", "ms a 1 ME\r\ne", "touch a 100", "mg a Lfar Pnear",
    "ms a 1 I C0\r\nz",
)  # fmt: skip


@needs_memcached
def test_leases_are_those_of_memcached(tmp_path: Path) -> None:
    """Who wins (W), who is told to wait (Z), and what is stale (X)."""
    draw, node, connection = random.Random(1), OneDict(), MemcachedConnection(1)
    lines = [f"{line}\r\n".encode() for line in draw.choices(LEASE_LINES, k=2_000)]
    with memcached_server(tmp_path) as theirs:
        theirs.ask(b"ms first 0\r\n\r\n")  # takes cas 1, which is older than all from now on
        for at, line in enumerate(lines):
            assert node.serve(connection, line) == theirs.ask(line), lines[: at + 1][-6:]


def test_of_clients_that_all_found_nothing_one_gets_the_lease() -> None:
    """The read only saves a write: the function decides."""
    node, clients = OneDict(), [MemcachedConnection(number) for number in range(3)]
    for client in clients:
        client.receive(b"mg a N30\r\n")
    for client in 2 * clients:
        ((number, question),) = client.take().questions
        client.answer(number, node.ask(question))
    assert [client.take().output for client in clients] == [b"HD W\r\n", b"HD Z\r\n", b"HD Z\r\n"]


def test_the_cas_of_a_lease_fits_until_the_key_is_invalidated() -> None:
    """Clients that wait write nothing, so they do not spoil it."""
    node = OneDict()
    for between, after in (("mg a N30", "VA 1\r\nx\r\n"), ("md a I", "VA 1 X W\r\nx\r\n")):
        _, cas, left, won = talk("md a\r\nmg a N30 c t\r\n", node).splitlines()[1].split()
        assert (left, won) == ("t30", "W")
        talk(f"{between}\r\nms a 1 I C{cas[1:]}\r\nx\r\n", node)
        assert talk("mg a v\r\n", node) == after
    assert talk("mg a T90 t\r\nmg a t T60\r\n", node) == "HD t90 Z X\r\nHD t90 Z X\r\n"


def test_a_lease_is_kept_with_the_value_and_apart_from_its_flags() -> None:
    """Nodes keep one number for kind, flags and lease."""
    content = Content(b"v", flags=(1 << 32) - 1, cas=5, lease=STALE | LEASED)
    version = Version(actor=1, time=5, past={}, value=b"v", meta=meta_of(content))
    assert content_of(version) == content


def test_stats_count_what_all_clients_of_a_node_were_answered() -> None:
    """Hits and misses of each key, also by prefix, until somebody resets them."""
    node, tally = OneDict(), Tally()

    def send(data: bytes) -> bytes:
        return node.serve(MemcachedConnection(1, tally), data)

    def counted() -> dict[object, object]:
        told = tally.stats((), Pairs(()))
        assert isinstance(told, Pairs)
        return {name: number for name, number in told.items if number}

    send(b"stats detail on\r\nset a:1 0 0 1 noreply\r\nx\r\nget a:1 a:2\r\n")
    send(b"mg a:1 v\r\ncas a:1 0 0 1 5\r\ny\r\nincr a:1 1\r\ndelete b\r\n")
    assert counted() == {
        b"cmd_get": 3,
        b"get_hits": 2,
        b"get_misses": 1,
        b"cmd_set": 2,
        b"cas_badval": 1,
        b"delete_misses": 1,
    }
    assert send(b"stats detail dump\r\n") == b"PREFIX a get 3 hit 2 set 2 del 0\r\nEND\r\n"
    assert send(b"stats reset\r\nstats slabs\r\nstats x\r\n") == b"RESET\r\nEND\r\nERROR\r\n"
    assert counted() == {}


def test_cachedump_lists_the_keys_that_a_client_can_ask_for(monkeypatch) -> None:
    """Page by page, up to its limits, and without those that only a Redis client can use."""
    monkeypatch.setattr(config, "WALK_KEYS", 2)
    node = OneDict()

    def send(data: bytes) -> bytes:
        return node.serve(MemcachedConnection(1), data)

    send(b"set a 0 0 2\r\nxy\r\nset z 0 60 1\r\nx\r\n")
    node.contents |= {key: Content(b"v") for key in (b"b c", b"d\r\nEND", b"e" * 251)}
    node.contents[b"hash"] = FUNCTIONS.apply(b"HSET", (b"f", b"v"), Content(None), 0).content
    first, second = b"ITEM a [2 b; 0 s]\r\n", b"ITEM z [1 b; 1800000060 s]\r\n"
    assert send(b"stats cachedump 1 0\r\n") == first + second + b"END\r\n"
    assert send(b"stats cachedump 1 1\r\n") == first + b"END\r\n"
    assert send(b"stats cachedump 0 0\r\nstats cachedump 63 0\r\n") == b"END\r\n" * 2
    for words in (b"64 0", b"1", b"x 0"):
        assert send(b"stats cachedump %b\r\n" % words).startswith(b"CLIENT_ERROR")
    monkeypatch.setattr(config, "CACHEDUMP_BYTES_MAX", len(first + second) - 1)
    assert send(b"stats cachedump 1 0\r\n") == first + b"END\r\n"


@pytest.mark.parametrize(
    ("sent", "error", "deletes"),
    [
        (b"set a 0 0 1", causes.DISK_FULL(node="n1"), True),
        (b"set a 0 0 1 noreply", causes.DISK_FULL(node="n1"), True),
        (b"ms a 1 c", causes.DISK_FULL(node="n1"), True),
        (b"ms a 1 C7", causes.DISK_FULL(node="n1"), False),
        (b"add a 0 0 1", causes.DISK_FULL(node="n1"), False),
        (b"append a 0 0 1", causes.DISK_FULL(node="n1"), False),
        (b"set a 0 0 1", causes.TOO_BUSY(), False),
        (b"set a 0 0 1", causes.NO_OWNER(), False),
    ],
)
@pytest.mark.parametrize("times", [1, 5])
def test_only_a_plain_set_without_room_deletes_the_old_value(sent, error, deletes, times) -> None:
    connection, asked = MemcachedConnection(1), []
    connection.receive((sent + b"\r\n2\r\n") * times)

    while questions := connection.take().questions:
        ((number, question),) = questions
        asked.append(getattr(question, "function", None))
        connection.answer(
            number, 1 if asked[-1] == b"mc:delete" else problem_of(Failed.of(error), reads=False)
        )

    assert asked.count(b"mc:delete") == deletes * times
