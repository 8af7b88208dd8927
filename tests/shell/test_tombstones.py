"""Tombstones on real disks: their count, pages that set them apart, and the space of dropped rows."""

import sqlite3
from contextlib import closing
from itertools import chain, count
from random import Random

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.outbox import Outbox
from kvnode.core.state.spans import TOMBSTONES, read_span
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.order import KeySpan
from kvnode.core.values.store import GONE, HOLE, Aside, Unreadable
from kvnode.core.values.versions import held_of
from kvnode.protocol.types import Ballot, Version
from kvnode.shell.disk.worker import Worker
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.repack import repack
from kvnode.shell.store import FileDamaged
from tests.harness.shell.engines import ENGINE_CASES
from tests.harness.shell.model import until
from tests.harness.shell.rowfiles import file_of, taken_in

ON_DISK = pytest.mark.parametrize("name", ENGINE_CASES[:2])
EVERYTHING = KeySpan(b"a", b"z")
DROPPED = "dropped"
numbers = count(1)


def opening(path, name="sqlite"):
    return closing(open_engine(name, path, "n1", "os", Settings()))


def rows_of(values):
    """A record and a register for each key."""
    records, registers = dict.fromkeys(values, GONE), dict.fromkeys(values, b"")
    for key, value in values.items():
        if value is not DROPPED:
            ballot = Ballot(next(numbers), 1)
            records[key] = held_of((Version(1, ballot.time, {}, value),))
            registers[key] = encode_register(Register(ballot, ballot, records[key].blob))
    return records, registers


def write(engine, values):
    records, registers = rows_of(values)
    engine.submit(next(numbers), records, Aside({}, {}, registers))


def flush(engine):
    engine.refresh()
    until(engine, lambda: not engine.stats().counters["flushing"])


def pages(engine, span, limit):
    while True:
        yield (page := read_span(Outbox(engine, "n1"), span, limit, records=True, dead=TOMBSTONES))
        if not page.end:
            return
        span = span.beyond(page.end)


def assert_shows(engine, model, rng):
    dead = [key for key, value in model.items() if value is None]
    counters = engine.stats().counters
    assert counters["tombstones"] == 2 * len(dead)
    assert counters["tombstone_bytes"] == 2 * sum(210 + 4 * len(key) for key in dead)
    for reverse in (False, True):
        span = KeySpan(b"k%d" % rng.randrange(3), b"k%d" % rng.randrange(5, 10), reverse)
        keys = sorted((key for key in model if span.low <= key < span.high), reverse=reverse)
        found = list(pages(engine, span, limit := rng.choice((1, 3, 50))))
        for part, value in enumerate((b"v", b"v", None, None)):
            listed = [key for page in found for key in page.parts[part]]
            assert listed == [key for key in keys if model[key] == value]
        for page in found:
            assert len(page.registers) <= limit and len(page.dead_registers) <= config.SCAN_ROWS_MAX
            assert model.get(page.end) is not DROPPED, "a cursor could not name it"


@ON_DISK
def test_pages_and_counters_follow_intakes_writes_flushes_and_restarts(name, tmp_path, monkeypatch):
    monkeypatch.setattr(config, "SCAN_ROWS_MAX", 9)
    rng = Random(1)
    model = {b"k%d" % number: rng.choice((b"v", None)) for number in range(100)}
    for boot in range(3):
        with opening(tmp_path, name) as engine:
            if not boot:
                taken_in(engine, file_of(*rows_of(model)))
            for step in range(8):
                assert_shows(engine, model, rng)
                choices = b"v", None, None, DROPPED, DROPPED
                values = {b"k%d" % rng.randrange(150): rng.choice(choices) for _ in range(60)}
                write(engine, values)
                model |= values
                if step % 3 == 2:
                    flush(engine)
            engine._layers.count_doubts += 1
            engine._layers.tombstones.count = -5
            until(engine, lambda: not engine.stats().counters["recounting"])
            assert_shows(engine, model, rng)


@pytest.mark.parametrize("table", ["kv", "registers"])
def test_damage_that_looks_like_a_tombstone_is_not_skipped(table, tmp_path):
    with opening(tmp_path) as engine:
        write(engine, {b"a": None, b"b": b"v", b"c": None})
        flush(engine)
    with closing(sqlite3.connect(tmp_path / "table.db")) as connection, connection:
        sql = f"UPDATE {table} SET value = (SELECT value FROM {table} WHERE key=?) WHERE key=?"
        connection.execute(sql, (b"a", b"b"))
    with opening(tmp_path) as engine:
        if table == "kv":
            with pytest.raises(Unreadable, match="b'b'"):
                list(pages(engine, EVERYTHING, 10))
        else:
            (page,) = pages(engine, EVERYTHING, 10)
            assert (page.registers, list(page.dead_registers)) == ({b"b": HOLE}, [b"a", b"c"])


@ON_DISK
@pytest.mark.parametrize(("size", "keys"), [(600, 3_000), (5_000, 400)])
def test_the_table_shrinks_when_every_other_row_has_gone(name, size, keys, tmp_path, monkeypatch):
    monkeypatch.setattr(config, "RECLAIM_BYTES_MIN", 100_000)
    monkeypatch.setattr(config, "RECLAIM_S", 0)
    monkeypatch.setattr(config, "REPACK_ROWS", 128)
    rng = Random(1)
    values = {b"k%04d" % number: rng.randbytes(size) for number in range(keys)}

    def table_bytes():
        if name == "rocksdb":
            return engine._directory.database.file_bytes()
        return (tmp_path / "table.db").stat().st_size

    with opening(tmp_path, name) as engine:
        write(engine, values)
        flush(engine)
        before = table_bytes()
        write(engine, dict.fromkeys(list(values)[::2], DROPPED))
        until(engine, lambda: table_bytes() < 0.68 * before)
    with opening(tmp_path, name) as engine:
        for key, value in list(values.items())[1::2]:
            assert value in engine.get(key).blob and value in engine.register(key)
        assert not engine.health.damage and not engine.health.rebuilds


@ON_DISK
def test_a_table_that_only_intakes_have_filled_is_not_counted_again(name, tmp_path, monkeypatch):
    monkeypatch.setattr(config, "RECOUNT_ROWS", 1)
    with opening(tmp_path, name) as engine:
        for values in ({b"a": b"v", b"b": None}, {b"c": b"v"}):
            taken_in(engine, file_of(*rows_of(values)))
    with opening(tmp_path, name) as engine:
        stats = engine.stats()
        assert (stats.keys, stats.counters["tombstones"], stats.counters["recounting"]) == (4, 2, 0)


def test_a_repack_reports_a_key_that_is_out_of_order(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "REPACK_ROWS", 8)
    with opening(tmp_path) as engine:
        write(engine, {b"key%02d" % number: b"v" for number in range(30)})
        flush(engine)
    table = tmp_path / "table.db"
    table.write_bytes(table.read_bytes().replace(b"key12", b"key1/"))
    worker = Worker(table, "OFF", autocommit=True)
    try:
        with pytest.raises(FileDamaged, match="out of order"):
            for step in chain.from_iterable(repack(worker)):
                worker.ask(step.sql, step.args)
    finally:
        worker.close(config.STOP_S_MAX)
