"""The key filter spares new keys a look at the table, and never denies a row that is there."""

from contextlib import closing

import pytest

from kvnode.config import Settings
from kvnode.core.values.bulk import FileRequest
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.hashtree import LEAVES
from kvnode.core.values.store import GONE, Aside
from kvnode.shell.disk.format import FILTER_SLOT
from kvnode.shell.disk.keyfilter import RECORDS, KeyFilter, mask_of
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.flusher import Flusher
from tests.conftest import eventually
from tests.harness.shell.engines import ENGINE_CASES
from tests.harness.shell.rowfiles import file_of, taken_in
from tests.harness.shell.sqlite import edit, settle
from tests.harness.shell.store import held, register

RECORD, REGISTER = held(b"v"), register(b"v", 1)
ON_DISK = pytest.mark.parametrize("name", ENGINE_CASES[:2])
UNCACHED = Settings(memtable_bytes=0, cache_bytes=0)


def opening(path, name="sqlite"):
    return closing(open_engine(name, path, "n1", "fsync", UNCACHED))


def named(prefix):
    return [b"%s%d" % (prefix, number) for number in range(300)]


def write(engine, turn, prefix):
    registers = dict.fromkeys(named(prefix + b"r"), REGISTER)
    engine.submit(turn, dict.fromkeys(named(prefix), RECORD), Aside({}, {}, registers))
    settle(engine, turn)


def assert_holds(engine, *prefixes):
    for prefix in prefixes:
        assert [(engine.get(key) or GONE).blob for key in named(prefix)] == [RECORD.blob] * 300
        found = engine.registers_of(named(prefix + b"r"))
        assert list(map(decode_register, found)) == [decode_register(REGISTER)] * 300
        assert all(map(engine.may_have_register, named(prefix + b"r")))
    assert engine.stats().keys == 600 * len(prefixes)


@ON_DISK
def test_rows_of_flushes_and_of_files_pass_it_in_every_later_start(name, tmp_path):
    with opening(tmp_path, name) as engine:
        write(engine, 1, b"a")
        rows = dict.fromkeys(named(b"b"), RECORD), dict.fromkeys(named(b"br"), REGISTER)
        taken_in(engine, file_of(*rows))
        assert_holds(engine, b"a", b"b")
    with opening(tmp_path, name) as engine:
        assert_holds(engine, b"a", b"b")
        write(engine, 1, b"c")
    with opening(tmp_path, name) as engine:
        assert_holds(engine, b"a", b"b", b"c")


@ON_DISK
def test_new_keys_are_not_looked_for_in_the_table(name, tmp_path, monkeypatch):
    with opening(tmp_path, name) as engine:
        write(engine, 1, b"a")
    with opening(tmp_path, name) as engine:
        asked, table = [], engine._layers.table
        monkeypatch.setattr(table, "get", asked.append)
        monkeypatch.setattr(table, "register", asked.append)
        monkeypatch.setattr(table, "records", lambda keys: asked.extend(keys) or {})

        engine.prefetch(named(b"b"))
        assert engine.get(b"b0") is None and engine.register(b"br0") == b""
        write(engine, 1, b"b")

        assert asked == []


@pytest.mark.parametrize(
    "damage",
    [
        "DELETE FROM leaves WHERE slot >= ?",
        "DELETE FROM leaves WHERE slot >= ? AND slot % 2",
        "UPDATE leaves SET hashes = x'0102030405' WHERE slot >= ?",
        "UPDATE leaves SET hashes = (SELECT hashes FROM leaves WHERE slot = ?1) WHERE slot > ?1",
    ],
)
def test_a_lost_part_of_it_hides_no_row(damage, tmp_path):
    with opening(tmp_path) as engine:
        write(engine, 1, b"a")
    edit(tmp_path / "table.db", damage, FILTER_SLOT)

    with opening(tmp_path) as engine:
        assert_holds(engine, b"a")
        write(engine, 1, b"b")
    with opening(tmp_path) as engine:
        assert_holds(engine, b"a", b"b")


def test_it_is_in_the_table_before_the_rows_of_a_flush_that_is_cut(tmp_path, monkeypatch):
    """Or the replay would take these rows for new, and count them twice."""
    transact = Flusher._transact

    def all_but_the_marks(flusher, steps):
        last = steps[-1].args[0] == "mark"
        transact(flusher, steps[:-1] if last else steps)
        cut.append(last)
        return not last

    with monkeypatch.context() as patch, opening(tmp_path) as engine:
        cut = []
        patch.setattr(Flusher, "_transact", all_but_the_marks)
        registers = dict.fromkeys(named(b"ar"), REGISTER)
        engine.submit(1, dict.fromkeys(named(b"a"), RECORD), Aside({}, {}, registers))
        assert eventually(lambda: engine.durable() and any(cut), 20)

    assert edit(tmp_path / "table.db", "SELECT count(*) FROM kv") == [(300,)]
    with opening(tmp_path) as engine:
        assert_holds(engine, b"a")


def test_keys_of_one_leaf_are_told_apart_by_their_bits():
    """The bits are stored, so they are the same in every release."""
    key_filter = KeyFilter()
    key_filter.add(RECORDS, b"city", 7)
    passing = sum(key_filter.may_have(RECORDS, b"%d" % n, 7) for n in range(2_800))

    assert 50 < passing < 150
    assert [mask_of(key) for key in (b"city", b"a", b"user:1")] == [33, 5, 129]


@ON_DISK
def test_a_file_has_the_rows_of_an_intake_that_it_does_not_know_yet(name, tmp_path):
    """They are in the table a moment before they show, and are no damage."""
    with opening(tmp_path, name) as engine:
        write(engine, 1, b"a")
        rows = dict.fromkeys(named(b"b"), RECORD), dict.fromkeys(named(b"br"), REGISTER)
        job = engine.take_in([file_of(*rows)], direct=True, share=1)
        engine.durable()
        assert eventually(lambda: engine._ingest.done, 20)

        export = engine.make_file(FileRequest(runs=[(0, LEAVES)], end=LEAVES, bytes_max=1 << 20))

        assert eventually(lambda: export.result, 20) and job.result is None
        assert (export.result.rows, export.result.damaged) == (1_200, [])
