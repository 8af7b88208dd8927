"""`kvctl check` and `diagnose` name what has happened on real nodes, and nothing else."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest
from msgspec import msgpack

from kvctl import Client, Invalid
from kvctl.client.items import HASH, Sibling
from kvctl.operate.copying import CopiedValue, CopyOptions, write_copy
from kvnode.protocol import causes
from kvnode.protocol.types import pack_meta
from tests.conftest import eventually


def rules(kvctl):
    return {rule["rule"]: rule for rule in kvctl("check", "-o", "json").json["rules"]}


def test_native_writes_that_are_too_large_are_counted_and_their_cause_is_named(kvctl):
    with Client(kvctl.up(2, "-q", "16", "-o", "json").json["connect"], 30, key="") as client:
        for number in range(40):
            with pytest.raises(Invalid):
                mode = "strong" if number % 2 else "eventual"
                client.put(f"page:{number}", b"x" * 20_000, mode=mode, via="n1")
        with pytest.raises(Invalid):
            client.put("small", b"x", w=9)
    sizes = rules(kvctl)["sizes"]
    assert sizes["state"] == "WARN" and "40 writes" in sizes["detail"]
    assert eventually(lambda: f"({causes.PAIR_TOO_LARGE})" in kvctl("diagnose").text)


def test_a_reader_that_makes_the_wal_grow_is_named_until_it_ends(kvctl):
    endpoints = kvctl.up(1, "-q", "16", "-o", "json").json["connect"]
    log = kvctl.home / "clusters/local/n1/data/log.db"
    with Client(endpoints, 30, key="") as client:

        def write():
            for number in range(15):
                client.put_many({f"{number}:{i}": b"x" * 9_000 for i in range(110)})

        write()
        assert "wal" not in rules(kvctl)
        with closing(sqlite3.connect(f"file:{log}?mode=ro", uri=True)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT count(*) FROM log").fetchall()
            write()
            assert eventually(lambda: "on n1" in rules(kvctl).get("wal", {}).get("detail", ""))
    assert eventually(lambda: "wal" not in rules(kvctl))


def test_a_collection_that_is_copied_into_pages_is_no_refused_write(kvctl):
    with Client(kvctl.up(1, "-q", "16", "-o", "json").json["connect"], 30, key="") as client:
        fields = msgpack.encode({b"%04d" % number: b"x" * 20 for number in range(1_000)})
        copy = CopiedValue((Sibling(fields, 0, 0, meta=pack_meta(HASH, 0, 0)),), strong=True)
        write_copy(client, b"user:1", copy, CopyOptions())
        assert client.get(b"user:1", mode="strong").siblings[0].value == fields
    assert rules(kvctl)["sizes"]["state"] == "OK"
