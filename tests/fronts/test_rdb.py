"""The RDB codec, DUMP and RESTORE. Real servers have written the snapshots (`tests/moves/record.py`)."""

from __future__ import annotations

import os
import tracemalloc
from contextlib import closing, suppress
from io import BytesIO
from pathlib import Path
from random import Random
from typing import Any

import hiredis
import pytest

from kvctl.migrate.rdbside import RdbKeys
from kvnode import config
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol.redis.kinds import (
    LIST,
    SET,
    STREAM,
    ZSET,
    by_score,
    kind_problem,
    pack_collection,
    unpack_collection,
)
from kvnode.protocol.redis.rdb.containers import listpack, pack_listpack
from kvnode.protocol.redis.rdb.payload import dump_stream, dump_value
from kvnode.protocol.redis.rdb.reader import RdbError, crc64
from kvnode.protocol.redis.rdb.snapshot import RdbSnapshot
from kvnode.protocol.redis.streams import Consumer, ConsumerGroup, PendingEntry, StreamPart
from kvnode.protocol.types import HASH, STRING
from tests.harness.fronts.one_dict import OneDict
from tests.moves.contents import LATER_MS, NUMBERS, SIZES, TEXTS

SEEDS = range(int(os.environ.get("RDB_SEEDS", "2")))
SERVERS = ["redis-6.2", "redis-8.8", "valkey-9.1"]


def snapshot(server: str) -> bytes:
    return (Path(__file__).parents[1] / "moves" / f"{server}.rdb").read_bytes()


def keys_in(data: bytes, now: int = 1) -> dict[bytes, Any]:
    """Key -> its unpacked parts, and what is lost of it."""
    found = {}
    for _, key, _, value in RdbSnapshot(BytesIO(data).read, now):
        parts = list(value.parts())
        if value.kind != STRING:
            assert not any(kind_problem(value.kind, part) for part in parts)
            parts = [unpack_collection(value.kind, part) for part in parts]
        found[key] = parts, value.refusal or value.loss
    return found


def sealed(body: bytes, version: int = 10) -> bytes:
    body += version.to_bytes(2, "little")
    return body + crc64(body).to_bytes(8, "little")


@pytest.fixture
def ask():
    store, connection = OneDict(page_bytes=200), RedisConnection(1)

    def asked(*words: Any) -> Any:
        reader = hiredis.Reader(replyError=str)
        reader.feed(store.serve(connection, hiredis.pack_command(words)))
        return reader.gets()

    return asked


@pytest.mark.parametrize("server", SERVERS)
def test_a_snapshot_has_what_its_server_was_sent(server) -> None:
    keys = {key: parts for key, (parts, _) in keys_in(snapshot(server)).items()}
    odd = [*(b"%d" % number for number in NUMBERS), *TEXTS]
    assert keys[b"compressed" * 9] == [b"milk " * 15]
    assert keys[b"list-small"] == [odd * 2]
    assert keys[b"hash-small"] == [dict(zip(odd, reversed(odd), strict=True))]
    assert sorted(*keys[b"set-small"]) == sorted(odd)
    assert list(*keys[b"zset-small"]) == [b"low", *odd, b"far", b"top"]
    assert (
        PendingEntry((4 << 64 | 1).to_bytes(16), b"bob", 1000, 70)
        in keys[b"jobs"][-1].groups[0].pending
    )


@pytest.mark.parametrize("server", SERVERS[1:])
def test_the_expiry_of_a_field_is_named_until_the_field_has_expired(server) -> None:
    for key in (b"hash-small", b"hash-large"):
        (before,), loss = keys_in(snapshot(server), LATER_MS - 1)[key]
        assert "expiry times" in loss
        del before[b"007"]
        assert keys_in(snapshot(server), LATER_MS)[key] == ([before], "")


def mutated(rng: Random, data: bytes) -> bytes:
    at = rng.randrange(len(data))
    new = rng.choice([b"", b"\x81" + b"\xff" * 8, *(bytes([data[at] ^ 1 << n]) for n in range(8))])
    return data[:at] + new + data[at + 1 :]


@pytest.mark.parametrize("seed", SEEDS)
def test_damage_is_found_by_a_checksum_and_gives_only_valid_values_without_one(seed) -> None:
    rng = Random(seed)
    for server in SERVERS * 12:
        data = snapshot(server)
        damaged = mutated(rng, data[:-8])
        with pytest.raises(RdbError):
            keys_in(damaged + data[-8:])
        with suppress(RdbError):
            keys_in(mutated(rng, damaged) + bytes(8))


def some_payload(rng: Random) -> bytes:
    names = list({rng.randbytes(rng.choice((0, 1, 5, 70))): 0 for _ in range(rng.randint(1, 30))})
    kind = rng.choice((STRING, LIST, SET, HASH, ZSET, STREAM, STREAM))
    if kind == STRING:
        return dump_value(kind, names[0])
    if kind != STREAM:
        scores = by_score({name: rng.uniform(-9, 9) for name in names})
        items = {HASH: {name: name[::-1] for name in names}, ZSET: scores}.get(kind, names)
        return dump_value(kind, pack_collection(items))
    ids = sorted(rng.randbytes(16) for _ in names)
    entries = {each: rng.choices(names[:2], k=rng.choice((2, 4))) for each in ids[1:]}
    pending = tuple(PendingEntry(each, b"ann", rng.getrandbits(40), 2) for each in ids[::2])
    group = ConsumerGroup(names[0], ids[0], rng.choice((-1, 1)), (Consumer(b"ann", 5),), pending)
    return dump_stream([StreamPart(ids[-1], entries, len(ids), ids[0], (group,))])


@pytest.mark.parametrize("seed", SEEDS)
def test_a_payload_is_restored_as_it_is_or_changes_nothing(ask, seed, monkeypatch) -> None:
    monkeypatch.setattr(config, "RDB_PART_BYTES", 300)
    rng = Random(seed)
    for _ in range(80):
        payload = some_payload(rng)
        assert ask("RESTORE", "k", 0, payload, "REPLACE") == b"OK"
        assert ask("DUMP", "k") == payload
        if ask("RESTORE", "k", 0, sealed(mutated(rng, payload[:-10])), "REPLACE") == b"OK":
            assert ask("RESTORE", "copy", 0, ask("DUMP", "k"), "REPLACE") == b"OK"
        else:
            assert ask("DUMP", "k") == payload


def test_a_listpack_takes_strings_of_any_size() -> None:
    elements = [bytes(size) for size in SIZES]
    assert list(listpack(pack_listpack(elements))) == elements
    of_redis_8 = pack_listpack([bytes(16_378)])[4:-4] + b"\x7f\xff\xff"
    size = (4 + len(of_redis_8)).to_bytes(4, "little")
    assert list(listpack(size + of_redis_8)) == [bytes(16_378)]


def test_the_options_and_errors_of_restore(ask) -> None:
    payload = dump_value(STRING, b"v")
    assert ask("RESTORE", "k", LATER_MS, payload, "absttl", "IDLETIME", 5) == b"OK"
    for words, error in (
        ((0, payload), "BUSYKEY"),
        ((-1, payload, "REPLACE"), "Invalid TTL"),
        ((0, payload, "FREQ", 256), "Invalid FREQ"),
        ((0, payload, "FREQ", 1, "IDLETIME", 1), "syntax"),
        ((0, payload.replace(b"v", b"w"), "REPLACE"), "checksum"),
        ((0, sealed(b"\x02\x00"), "REPLACE"), "Bad data"),
        ((0, sealed(b"\x63"), "REPLACE"), "type 99"),
        (
            (0, sealed(b"\x16\x01\x01f\x01v" + LATER_MS.to_bytes(8, "little"), 80), "REPLACE"),
            "expiry times",
        ),
    ):
        assert error in str(ask("RESTORE", "k", *words))
    assert ask("PEXPIRETIME", "k") == LATER_MS
    assert ask("RESTORE", "k", 1, payload, "ABSTTL", "REPLACE") == b"OK"
    assert ask("DUMP", "k") is None


def test_too_large_a_value_is_refused_and_fails_its_transaction(ask, monkeypatch) -> None:
    gigabyte = sealed(b"\x00\xc3\x01\x80\x40\x00\x00\x00\x00")
    assert "unpacks to more than" in ask("RESTORE", "k", 0, gigabyte)
    ask("RPUSH", "jobs", *range(900))
    payload = ask("DUMP", "jobs")
    monkeypatch.setattr(config, "PAYLOAD_ELEMENTS_MAX", 899)
    assert "at most 899 elements" in ask("RESTORE", "k", 0, payload)
    for line in ("MULTI", "DUMP jobs", "DEL jobs", "EXEC"):
        ask(*line.split())
    assert ask("LLEN", "jobs") == 900


def test_too_long_a_string_costs_only_its_key(monkeypatch) -> None:
    whole = keys_in(snapshot("redis-8.8"))
    monkeypatch.setattr(config, "RDB_STRING_BYTES_MAX", 200)
    limited = keys_in(snapshot("redis-8.8"))
    refused = {key for key in whole if limited[key] != whole[key]}
    assert {b"heavy", b"log", b"hash-large"} <= refused < whole.keys()
    assert all("at most 200 are read" in limited[key][1] for key in refused)


def test_memory_does_not_grow_with_a_collection() -> None:
    peaks = []
    for count in (1_000, 10_000):
        elements = dump_value(LIST, pack_collection([bytes(1_000)] * count))[1:-10]
        file = BytesIO(b"REDIS0010\x01\x01k" + elements + b"\xff" + bytes(8))
        with closing(RdbKeys(file.read)) as keys:
            tracemalloc.start()
            try:
                keys.load(lambda _: None)
                peaks.append(tracemalloc.get_traced_memory()[1])
            finally:
                tracemalloc.stop()
    assert peaks[1] < 1.2 * peaks[0]
