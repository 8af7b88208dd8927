"""Sixteen databases, and scans whose cursors need no state."""

from __future__ import annotations

import pytest

from kvnode.protocol import causes
from kvnode.protocol import messages as m
from kvnode.protocol.context import encode_context, join
from kvnode.protocol.redis.databases import HEADERS, MARK, STORED, stored_key
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import STRONG, decode_record
from kvnode.sim.judge.redis import ErrorReply
from tests.harness.core.hand import CLIENT, Hand, get, put, ring_of, values
from tests.harness.sim.dialogue import ask
from tests.harness.sim.guarding import world_of


def test_each_database_has_keys_of_its_own() -> None:
    world = world_of(3)
    ask(world, "n1", "SET k zero", "SELECT 1", "MSET k one other 1", "SELECT 15", "SET k last")

    replies = ask(world, "n2", "GET k", "KEYS *", "SELECT 1", "GET k", "DBSIZE", "RESET", "GET k")

    assert replies == [b"zero", [b"k"], b"OK", b"one", 2, b"RESET", b"zero"]
    assert ask(world, "n3", "SELECT 2", "GET k", "RANDOMKEY")[1:] == [None, None]
    assert ask(world, "n3", "SELECT 16") == [ErrorReply("ERR DB index is out of range")]


def test_a_transaction_spans_databases() -> None:
    world = world_of(3)
    ask(world, "n1", "SET a 1 EX 100")

    moved = ask(world, "n1", "MULTI", "COPY a b DB 2", "MOVE a 2", "SELECT 2", "INCR a", "EXEC")

    assert moved[-1] == [1, 1, b"OK", 2]
    found = ask(world, "n2", "MOVE a 2", "SELECT 2", "MGET a b", "PERSIST a")
    assert found == [0, b"OK", [b"2", b"1"], 1]


def test_a_watched_key_stays_that_of_its_database() -> None:
    world = world_of(3)
    unchanged = ("WATCH k", "SELECT 1", "SET k 1", "MULTI", "GET k", "EXEC")
    changed = ("SELECT 1", "WATCH k", "SET k 2", "SELECT 0", "MULTI", "GET k", "EXEC")
    assert ask(world, "n1", *unchanged)[-1] == [b"1"]
    assert ask(world, "n1", *changed)[-1] is None


@pytest.mark.parametrize("db", [0, 7])
def test_a_cursor_works_at_every_node_also_when_its_key_is_gone(
    db: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With five nodes, the one that is asked often has no copy of that key."""
    monkeypatch.setattr("kvnode.config.SCAN_ELEMENTS_MIN", 1)
    world, select = world_of(5), f"SELECT {db}"
    keys = [b"k%02d" % n for n in range(30)]
    ask(world, "n1", "SELECT 8", "SET beyond 1", select, *(f"SET {k.decode()} 1" for k in keys))

    def page(number: int, cursor: bytes) -> list:
        return ask(world, f"n{number % 5 + 1}", select, f"SCAN {cursor.decode()} COUNT 4")[1]

    cursor, found = page(0, b"0")
    while cursor != b"0":
        assert int(cursor) < 2**53
        ask(world, "n1", select, f"DEL {found[-1].decode()}")
        cursor, more = page(len(found), cursor)
        found += more
    assert found == keys
    assert page(0, b"12345") == page(0, b"0")


def answer(hand: Hand, request: m.Message) -> m.Message:
    """What the only node of a cluster says to a client."""
    ((_, reply),) = hand.say(CLIENT, request) or hand.wait(20)
    return reply


def scan(hand: Hand, db: int, prefix: bytes = b"", limit: int = 2) -> list[bytes]:
    """The keys of a database, page by page."""
    keys, after, more = [], b"", True
    while more:
        page = answer(hand, m.Scan(1, after, prefix, limit, 0, 1_000, db=db))
        keys += [row.key for row in page.rows]
        after, more = page.after, page.more
    return keys


def test_a_client_without_databases_may_use_any_bytes_and_sees_no_other_database() -> None:
    hand = Hand(ring_of("n1", n=1))
    keys = sorted([b"k", b"\xff", MARK, HEADERS[0] + MARK, HEADERS[1] + b"k", b"\xff" * 1024])
    for key in (b"k", b"l", b"\xff" * 1024):
        answer(hand, put(key, b"one", db=1))
    for key in keys:
        answer(hand, put(key, b"zero"))

    for limit in (1, 2, 3, 6, 7, 100):
        assert scan(hand, 0, limit=limit) == keys
    assert scan(hand, 0, b"\xff\xff") == scan(hand, 0, MARK) == keys[2:]
    assert scan(hand, 1) == [b"k", b"l", b"\xff" * 1024]
    assert len(scan(hand, STORED)) == len(keys) + 3
    assert values(answer(hand, get(b"k", db=1)).record) == [b"one"]
    for key in keys:
        record = decode_record(answer(hand, get(key)).record)
        seen = encode_context(key, join(record)).encode()
        assert values(record) == [b"zero"]
        assert isinstance(answer(hand, put(key, b"new", context=seen)), m.Written)


def test_a_context_belongs_to_its_database() -> None:
    hand = Hand(ring_of("n1", n=1))
    of_zero, of_one = (encode_context(stored_key(db, b"k"), {}).encode() for db in (0, 1))
    assert "another key" in answer(hand, put(b"k", b"v", context=of_zero, db=1)).message
    assert isinstance(answer(hand, put(b"k", b"v", context=of_one, db=1)), m.Written)


def test_the_limits_count_the_key_that_the_client_sent() -> None:
    hand = Hand(ring_of("n1", n=1))
    fits = b"v" * 9_999
    assert isinstance(answer(hand, put(b"k", fits, db=5)), m.Written)
    assert isinstance(answer(hand, put(b"s", fits, mode=STRONG, db=5)), m.Written)
    assert answer(hand, put(b"k", fits + b"v", db=5)).error == m.Error.INVALID
    long = b"k" * 1025
    for db in (0, 5, STORED):
        for request in (
            get(long, db=db),
            m.Scan(1, long, b"", 1, 0, 1_000, db=db),
            m.Transact(1, (KeyStep(b"k", b"RENAME", more=(long,)),), 1_000, db=db),
        ):
            assert answer(hand, request).failure == causes.BAD_KEY_LENGTH(limit=1024, size=1025)


@pytest.mark.parametrize("spoiler", ["KEYS *", "GET", "WATCH"])
def test_an_aborted_transaction_leaves_its_connection_as_it_was(spoiler: str) -> None:
    """Also for the commands that stand behind it in the same packet."""
    begin = ("WATCH k", "SET k 0", "MULTI") if spoiler == "WATCH" else ("SET k 0", "MULTI", spoiler)
    queued = ("SET k 1", "SELECT 3", "CLIENT SETNAME me", "KV.MODE eventual", "EXEC")

    replies = ask(world_of(3), "n1", *begin, *queued, "GET k", "CLIENT GETNAME", "KV.MODE")

    assert not isinstance(replies[-4], list)
    assert replies[-3:] == [b"0", None, b"strong"]
