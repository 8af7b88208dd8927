"""Collections with pages answer as plain ones do, and their pages stay sound."""

from __future__ import annotations

import os
from pathlib import Path
from random import Random

import msgspec
import pytest

from kvnode import config
from kvnode.core.functions import GONE, Content
from kvnode.core.functions.paged import views
from kvnode.protocol import causes
from kvnode.protocol.redis.kinds import HEAD_KINDS, LIST
from kvnode.protocol.redis.pages import new_id, page_key
from kvnode.protocol.ring import hash_slot
from tests.harness.fronts.large import LINES, LargeCommands, assert_sound
from tests.harness.fronts.one_dict import Store

SEEDS = range(int(os.environ.get("PAGED_SEEDS", "2")))


def in_order(command, reply):
    return sorted(reply) if b"RAND" in command[0] and isinstance(reply, list) else reply


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", LINES)
def test_the_size_of_pages_changes_no_reply(kind, seed, monkeypatch) -> None:
    monkeypatch.setattr(config, "DRAFT_ENTRIES_MAX", 16)
    paged, plain = Store((32, 300, 90)[seed % 3]), Store(10**6)
    plain.pair_bytes_max = 10**6
    source = LargeCommands(Random(seed), kind)

    for _ in range(200):
        commands = source.some()
        replies = [[store(*command) for command in commands][-1] for store in (paged, plain)]
        if len(commands) == 1:
            assert in_order(commands[0], replies[0]) == in_order(commands[0], replies[1]), commands
        else:
            for command, ours, expected in zip(commands[1:-1], *replies, strict=True):
                assert in_order(command, ours) == in_order(command, expected), commands
        assert_sound(paged.contents)

    assert paged.pages and not plain.pages


@pytest.mark.parametrize("collide", [False, True])
def test_a_cursor_returns_each_member_that_stays_once(collide, monkeypatch) -> None:
    """While others come and go, and also if many have the same hash."""
    if collide:
        real = views.name_key
        monkeypatch.setattr(views, "name_key", lambda name: bytes(5) + real(name)[5:])
    store, staying = Store(), [b"stays %d" % n for n in range(900)]
    store.pair_bytes_max = 100
    store("SADD", "s", *staying, *range(500))
    cursor, seen, calls = None, [], 0

    while cursor != b"0":
        cursor, found = store("SSCAN", "s", cursor or 0, "MATCH", "stays*")
        seen += found
        store("SREM", "s", *range(calls * 40, calls * 40 + 40))
        store("SADD", "s", f"new {calls}")
        calls += 1

    assert calls > 8 and sorted(seen) == sorted(staying)


def test_what_fits_a_pair_is_scanned_at_once_and_in_order() -> None:
    store, members = Store(), [b"%d" % n for n in range(900, 0, -1)]
    store("SADD", "s", *members)
    assert store.pages and store("SSCAN", "s", 0) == [b"0", members]


def test_random_pops_take_each_member_once() -> None:
    store = Store()
    store("SADD", "s", *range(300))
    assert len(store("SRANDMEMBER", "s", -700)) == 700
    taken = [member for _ in range(10) for member in store("SPOP", "s", 30)]
    assert sorted(map(int, taken)) == list(range(300)) and store("EXISTS", "s") == 0


def test_a_queue_reuses_its_pages() -> None:
    """Or each would leave a tombstone for a day."""
    store = Store()
    store("RPUSH", "q", *range(1000, 1100))
    before = len(store.pages)
    for number in range(1100, 2000):
        store("RPUSH", "q", number)
        assert store("LPOP", "q") == b"%d" % (number - 100)
    assert len(store.pages) < 2 * before


def test_pages_merge_and_a_small_collection_is_plain_again() -> None:
    store = Store(400)
    store("SADD", "s", *range(2000))
    for start in range(100, 2000, 10):
        store("SREM", "s", *range(start, start + 10))
    assert sum(page is not None for page in store.pages.values()) < 28
    store("SREM", "s", *range(3, 100))
    assert store.contents[b"s"].kind not in HEAD_KINDS and store("SCARD", "s") == 3


def test_a_collection_that_fits_a_pair_keeps_its_format() -> None:
    store = Store(8_000)
    store("RPUSH", "q", bytes(5_000), bytes(4_990))
    assert store.contents[b"q"].kind == LIST


@pytest.mark.parametrize("command", ["RPUSH k", "SADD k", "ZADD k 1", "HSET k "])
def test_an_element_may_be_as_large_as_a_pair(command) -> None:
    store, words = Store(8_000), command.split(" ")
    for filler in b"abc":
        assert isinstance(store(*words, bytes([filler]) * 10_000), int)
    before = dict(store.contents)
    assert "an element has 10001 bytes, and may have 10000" in str(store(*words, bytes(10_001)))
    assert store.contents == before


def test_a_copy_has_pages_of_its_own() -> None:
    store = Store()
    store("RPUSH", "a", *range(200))
    store("COPY", "a", "b")
    store("LSET", "b", 100, "changed")
    assert_sound(store.contents)
    assert store("LINDEX", "a", 100) == b"100"


def test_a_head_under_another_key_is_refused() -> None:
    store = Store()
    store("RPUSH", "a", *range(200))
    store.contents[b"b"] = store.contents[b"a"]
    assert causes.PAGE_DAMAGED.appears_in(store("LPOP", "b", 100))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_garbled_head_is_an_error_or_an_answer(seed) -> None:
    store, draw = Store(), Random(seed)
    store("ZADD", "z", *range(120))
    sound = dict(store.contents)
    for _ in range(300):
        value = bytearray(sound[b"z"].value)
        value[draw.randrange(len(value))] = draw.randrange(256)
        store.contents = sound | {b"z": sound[b"z"]._replace(value=bytes(value))}
        assert store("ZCARD", "z") is not False
        assert store("DEL", "z") == 1 and store.contents[b"z"]._replace(cas=0) == GONE


@pytest.mark.parametrize(
    ("limit", "command", "error"),
    [
        ("ELEMENTS_AT_ONCE_MAX", "LRANGE a 0 -1", causes.TOO_MANY_ELEMENTS),
        ("ELEMENTS_AT_ONCE_MAX", "COPY a b", causes.TOO_MANY_ELEMENTS),
        ("PAGES_READ_BYTES_MAX", "LREM a 0 7", causes.READS_TOO_MANY_PAGES),
        ("PAGES_WRITTEN_BYTES_MAX", "COPY a b", causes.WRITES_TOO_MANY_PAGES),
    ],
)
def test_a_command_beyond_a_limit_says_so_and_writes_nothing(
    limit, command, error, monkeypatch
) -> None:
    store = Store()
    store("RPUSH", "a", *range(900))
    monkeypatch.setattr(config, limit, 500)
    before = dict(store.contents)
    assert error.appears_in(store(*command.split())) and store.contents == before
    assert store("LRANGE", "a", 450, 451) == [b"450", b"451"]


def test_a_script_walks_many_pages_and_keys_in_few_runs() -> None:
    store = Store(1_000)
    store("RPUSH", "q", *(b"%0300d" % n for n in range(300)))
    store.runs = 0
    drain = "for i = 1, 290 do redis.call('incr', 'n' .. (redis.call('lpop', 'q') or -1) + 0) end"
    assert store("EVAL", drain, 0) is None
    assert store.runs < 40
    assert store("MGET", "n0", "n289", "n290", "n-1") == [b"1", b"1", None, None]


def test_pages_have_the_slot_of_their_key() -> None:
    for key in [b"%d" % n for n in range(3000)] + [b"{a}b", b"{", b"}"]:
        assert hash_slot(page_key(new_id(key, b""), 125)) == hash_slot(key)


def test_the_heads_and_pages_of_data_format_6_stay_readable() -> None:
    store = Store()
    stored = msgspec.msgpack.decode(Path(__file__).with_name("pages-6.msgpack").read_bytes())
    store.contents = {key: Content(value, kind=kind) for key, (value, kind) in stored.items()}
    assert_sound(store.contents)

    assert list(map(int, store("LRANGE", "list", 0, -1))) == list(range(60))
    assert list(map(int, store("HGETALL", "hash"))) == list(range(40))
    assert list(map(int, store("SMEMBERS", "set"))) == list(range(30, 0, -1))
    assert (store("HGET", "hash", 20), store("SISMEMBER", "set", 7)) == (b"21", 1)
    assert (store("ZSCORE", "zset", -3), store("ZRANK", "zset", 1)) == (b"-4", 10)
    assert store("XRANGE", "stream", 5, 5) == [[b"5-0", [b"n", b"5"]]]
