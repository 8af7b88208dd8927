"""Nothing reads a whole table to do a small thing, and large rows leave nothing behind."""

from __future__ import annotations

import logging
import tracemalloc
from contextlib import closing, suppress
from random import Random

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.outbox import Outbox
from kvnode.core.state.spans import read_span
from kvnode.core.values.hashtree import HashTree
from kvnode.core.values.order import span_after
from kvnode.core.values.store import GONE, Aside, Unreadable
from kvnode.core.values.versions import held_of
from kvnode.protocol.types import Version
from kvnode.shell.disk.memtable import Memtable
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.flusher import Flusher
from kvnode.shell.sqlite.steps import Steps
from kvnode.shell.store import StoreFailed
from tests.harness.shell.engines import ENGINE_CASES
from tests.harness.shell.model import until
from tests.harness.shell.rowfiles import file_of, taken_in
from tests.harness.shell.sqlite import as_older_format, edit, settle
from tests.harness.shell.store import held, register

ON_DISK = pytest.mark.parametrize("name", ENGINE_CASES[:2])
KEYS = [b"%04d" % number for number in range(2_000)]


def opening(path, name="sqlite"):
    """An engine that flushes each turn, and caches nothing."""
    return closing(
        open_engine(name, path, "n1", "fsync", Settings(memtable_bytes=0, cache_bytes=0))
    )


def expiring(at: int):
    return held_of((Version(7, at, {}, b"v", at),))


def due(engine, wall: int, *, registers: bool = False) -> list:
    return list(engine.due_keys(wall, 1_000, registers=registers))


@ON_DISK
def test_due_rows_are_found_by_their_time(name, tmp_path):
    """Among 2,000 lasting rows, whether they were flushed or came in a file."""
    with opening(tmp_path, name) as engine:
        records = dict.fromkeys(KEYS, held(b"v")) | {b"a": expiring(50), b"b": expiring(70)}
        taken_in(engine, file_of(records, {b"r": register(None, 8 << 16)}))
        engine.submit(1, {b"c": expiring(60), b"d": held(None, 5 << 16)})
        settle(engine, 1)

    with opening(tmp_path, name) as engine:
        assert due(engine, 60) == [b"a", b"c", 70, 1_005]
        assert due(engine, 1_007, registers=True) == [1_008]
        assert due(engine, 1_008, registers=True) == [b"r"]

        engine.submit(1, {b"a": held(b"lasting", 99), b"b": expiring(9_000), b"c": GONE})
        settle(engine, 1)
        assert due(engine, 2_000) == [config.FOREVER_MS, 9_000, b"d"]
        engine.submit(2, {b"d": GONE})
        settle(engine, 2)
        assert due(engine, 2_000) == [9_000]


@ON_DISK
def test_a_page_is_cut_by_bytes_before_it_is_loaded(name, tmp_path):
    value = Random(1).randbytes(400_000)
    with opening(tmp_path, name) as engine:
        taken_in(
            engine,
            file_of(
                dict.fromkeys(KEYS[:30], held(value)), dict.fromkeys(KEYS[:30], register(value, 1))
            ),
        )
        tracemalloc.start()
        try:
            page = read_span(Outbox(engine, "n1"), span_after(b"", b""), 256, records=True)
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    assert (len(page.records), len(page.registers), page.end) == (2, 2, KEYS[1])
    assert peak < 8 * config.SCAN_PAGE_BYTES_MAX


def test_the_pieces_of_a_large_row_go_with_it(tmp_path):
    rng = Random(1)
    with opening(tmp_path) as engine:
        for turn in range(1, 21):
            sizes = [1, 1_030, 1_850, 5_000, 15_990, 40_000] if turn < 20 else [1]
            values = {k: rng.randbytes(rng.choice(sizes)) for k in KEYS[:12]}
            records = {k: held(v, turn) if v[0] > 50 else GONE for k, v in values.items()}
            registers = {k: register(v, turn) if v[0] < 200 else b"" for k, v in values.items()}
            engine.submit(turn, records, Aside({}, {}, registers))
            settle(engine, turn)
            assert {k: engine.get(k) or GONE for k in values} == records
            assert {k: engine.register(k) for k in values} == registers
            assert bool(edit(tmp_path / "table.db", "SELECT 1 FROM pieces")) == (turn < 20)


@pytest.mark.parametrize("damage", [bytes(64), b"\x0a\x00\x00\x00\x01"], ids=["zeros", "cells"])
def test_a_start_reads_no_rows_and_damage_found_later_is_no_absence(damage, tmp_path):
    """A page of records and one of registers have lost their header, or most of their cells."""
    records, registers = (
        dict.fromkeys(KEYS[::2], held(b"v" * 50)),
        dict.fromkeys(KEYS[1::2], register(b"v", 1)),
    )
    records[KEYS[1_000]], registers[KEYS[1_001]] = held(b"a record"), register(b"a register", 1)
    with opening(tmp_path) as engine:
        taken_in(engine, file_of(records, registers))
    data = bytearray((tmp_path / "table.db").read_bytes())
    for start in range(0, len(data), 8_192):
        page = data[start : start + 8_192]
        if page[0] == 0x0A and (b"a record" in page or b"a register" in page):
            data[start : start + len(damage)] = damage
    (tmp_path / "table.db").write_bytes(data)

    with opening(tmp_path) as engine:
        for keys, read in ((records, engine.get), (registers, engine.register)):
            found = []
            for key in keys:
                with suppress(Unreadable):
                    found.append(read(key))
            assert all(found) and 700 < len(found) < 1_000


def test_a_migration_shows_its_progress_and_goes_on_where_it_was_cut(tmp_path, monkeypatch):
    """The start is cut short after each of its commits."""
    with opening(tmp_path) as engine:
        taken_in(
            engine,
            file_of(
                dict.fromkeys(KEYS[:600], expiring(5)), dict.fromkeys(KEYS[:600], register(None, 1))
            ),
        )
    as_older_format(tmp_path, 3)
    edit(tmp_path / "table.db", "DROP TABLE due")
    edit(
        tmp_path / "table.db",
        "DELETE FROM meta WHERE key IN ('due_stage', 'due_rows', 'registers')",
    )
    steps, lines, commit = [], [], Flusher.index_due

    def once(flusher, registers, entries, *more):
        if any(earlier is flusher for earlier, _ in steps):
            raise StoreFailed("killed")
        steps.append((flusher, len(entries)))
        commit(flusher, registers, entries, *more)

    monkeypatch.setattr(config, "MIGRATION_ROWS", 200)
    monkeypatch.setattr(Flusher, "index_due", once)
    monkeypatch.setattr(logging.getLogger("kvnode"), "info", lines.append)
    for _ in range(5):
        with pytest.raises(StoreFailed, match="killed"):
            opening(tmp_path)

    with opening(tmp_path) as engine:
        assert due(engine, 2_000) == due(engine, 2_000, registers=True) == KEYS[:600]
        until(engine, lambda: not engine.stats().counters["recounting"])
        assert engine.stats().counters["registers"] == 600
    assert [rows for _, rows in steps] == [256, 256, 88] * 2
    assert "256 of about 600 rows" in lines[0] and "1,200 of about 1,200 rows" in lines[-1]


@pytest.mark.parametrize("registers", [False, True])
def test_a_flush_makes_no_second_copy_of_a_memtable_of_large_rows(registers):
    """Of 40 MB it encodes as much at a time as a statement takes."""
    memtable, value = Memtable(), Random(1).randbytes(400_000)
    if registers:
        memtable.registers = dict.fromkeys(KEYS[:100], register(value, 1))
    else:
        memtable.records = dict.fromkeys(KEYS[:100], held(value))
    steps = Steps(1, 256, lambda: None, 0).of(memtable, HashTree(), {})

    tracemalloc.start()
    keys = sum(len(step.args) // 2 for step in steps if "INTO places" not in step.sql)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()

    assert keys == 100 and peak < 8 * config.FLUSH_BYTES
