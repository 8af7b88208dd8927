"""A damaged SQLite table is rebuilt from its good rows. The first test is the example."""

import errno
import os
import shutil
from collections import Counter
from contextlib import closing
from random import Random

import pytest

from kvctl.local.bitrot import rot as rot_row
from kvnode import config
from kvnode.core.values.bulk import FileRequest
from kvnode.core.values.contents import Contents
from kvnode.core.values.damage import (
    DAMAGED_LEAVES,
    LOST_LEAVES,
    REBUILD_ID,
    REPAIRED_ID,
    decode_leaves,
)
from kvnode.core.values.hashtree import LEAVES, Span, leaf_of
from kvnode.core.values.leafsets import leaf_set
from kvnode.core.values.store import Aside, Unreadable
from kvnode.shell.disk import directory
from kvnode.shell.disk.format import encode_register_row
from kvnode.shell.disk.space import DiskSpace
from kvnode.shell.rebuild.accounts import LeafAccounts
from kvnode.shell.sqlite.layers import Layers
from tests.harness.cases import many
from tests.harness.shell import rot
from tests.harness.shell.model import until
from tests.harness.shell.sqlite import NO_FLUSH, edit, neighbours, opening
from tests.harness.shell.store import register, scan_registers


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    path = tmp_path_factory.mktemp("source")
    return path, rot.filled(path)


@pytest.fixture
def table(source, tmp_path):
    return shutil.copytree(source[0], tmp_path / "n1") / "table.db"


@pytest.fixture
def model(source):
    copy = Contents()
    copy.apply(dict(source[1].records), Aside({}, {}, dict(source[1].kept_registers)))
    return copy


@pytest.fixture
def key(model):
    """A key with a register, alone in its leaf."""
    return min(key for key in model.kept_registers if key.startswith(b"key"))


def zero(table, page):
    with table.open("r+b") as file:
        file.seek((page - 1) * rot.PAGE)
        file.write(bytes(rot.SECTOR))


def root_of(table, name):
    return edit(table, "SELECT rootpage FROM sqlite_master WHERE name=?", name)[0][0]


@pytest.mark.parametrize(
    ("part", "rebuilds", "most"), [("value", 0, 1), ("key", 1, 1), ("page", 1, 80)]
)
def test_damage_costs_only_its_rows_and_the_tree_still_names_them(
    part, rebuilds, most, table, model
):
    hit = rot_row(table, part, Random(1)).key
    with opening(table.parent, rot.NO_CACHE) as engine:
        rot.scrub(engine)
        failed = rot.unreadable(engine, model)
        assert hit in failed and len(failed) <= most and engine.health.rebuilds == rebuilds
        assert engine.tree.hash(Span(0, LEAVES)) == model.tree.hash(Span(0, LEAVES))
        if rebuilds:
            assert decode_leaves(engine.fact(DAMAGED_LEAVES)) == leaf_set(map(leaf_of, failed))
        rot.repair(engine, model, failed)


@pytest.mark.parametrize("name", ["header", "meta", "places", "leaves", "pieces"])
def test_a_page_without_rows_costs_none(name, table, model):
    zero(table, 1 if name == "header" else root_of(table, name))
    with opening(table.parent, rot.NO_CACHE) as engine:
        rot.scrub(engine)
        assert engine.health.rebuilds == 1 and not rot.unreadable(engine, model)
        rot.repair(engine, model, ())


@pytest.mark.parametrize("seed", range(many(6, 100)))
def test_random_damage_gives_no_wrong_read(seed, source, tmp_path):
    rot.parse_garbage(source[0], tmp_path / "garbage", seed)
    rot.run_seed(*source, tmp_path / "copy", seed)


@pytest.mark.parametrize("how", ["an old version", "row and place are gone"])
def test_what_only_the_tree_knows_is_a_lost_leaf_and_not_absent(how, table, model, key):
    if how == "an old version":
        old = encode_register_row(key, register(b"old", 1))
        edit(table, "UPDATE registers SET value=? WHERE key=?", old, key)
    else:
        for name in ("registers", "places"):
            edit(table, f"DELETE FROM {name} WHERE key=?", key)
    for _ in range(2):
        with opening(table.parent, rot.NO_CACHE) as engine:
            assert rot.unreadable(engine, model) == {key}
            rot.flush(engine)
            assert decode_leaves(engine.fact(LOST_LEAVES)) == leaf_set([leaf_of(key)])


def test_a_dropped_row_that_shows_again_is_dropped_again(table, model):
    gone = next(k for k in rot.KEYS[::30] + rot.KEYS[::6] if not model.register(k))
    edit(
        table,
        "INSERT INTO registers VALUES (?, ?)",
        gone,
        encode_register_row(gone, register(b"", 1)),
    )
    with opening(table.parent, rot.NO_CACHE) as engine:
        engine.health.report("for this test")
        rot.flush(engine)
        assert dict(scan_registers(engine, b"", b"", 10_000)) == model.kept_registers
        assert not engine.fact(LOST_LEAVES)


def test_a_flush_that_misses_the_row_that_it_replaces_writes_nothing(table, model, key):
    """The write itself finds the row in the cache. A second row would outlive a later delete."""
    with opening(table.parent, NO_FLUSH) as engine:
        assert engine.register(key)
        edit(table, "UPDATE registers SET key=? WHERE key=?", key + b"!", key)
        engine.submit(1, {}, Aside({}, {}, {key: register(b"new", 1 << 41)}))
        rot.flush(engine)
        assert engine.health.rebuilds == 1
        assert scan_registers(engine, b"", key, 9) == [(key, register(b"new", 1 << 41))]


def test_an_export_names_a_leaf_whose_register_the_index_hides(table, key):
    edit(table, "DELETE FROM places WHERE key=?", key)
    with opening(table.parent) as engine:
        job = engine.make_file(FileRequest(runs=[(0, LEAVES)], end=LEAVES, bytes_max=1 << 22))
        until(engine, lambda: job.result)
        assert job.result.suspect == [leaf_of(key)]
        with pytest.raises(Unreadable):
            engine.registers_in(leaf_of(key))


def test_without_room_it_serves_and_waits(table, model, monkeypatch):
    monkeypatch.setattr(config, "REBUILD_RETRY_S", 0.01)
    with opening(table.parent, rot.NO_CACHE) as engine:
        with monkeypatch.context() as full:
            full.setattr(DiskSpace, "free_bytes", lambda space, *_: space.headroom // 2 + 1)
            engine.health.report("for this test")
            until(engine, lambda: engine.health.waits)
            assert "MB of free disk space" in engine.health.waits
            rot.write(engine, model, rot.KEYS[:50], Random(1))
            until(engine, lambda: engine.durable() == 1)
            assert not rot.unreadable(engine, model)
        rot.flush(engine)
        assert engine.health.rebuilds == 1 and not rot.unreadable(engine, model)


def test_a_kill_at_each_step_of_a_rebuild_costs_nothing_more(table, model, tmp_path, monkeypatch):
    hit, copies = rot_row(table, "key", Random(1)).key, []

    def copying(real):
        def step(*args):
            copies.append(shutil.copytree(table.parent, tmp_path / str(len(copies))))
            return real(*args)

        return step

    with opening(table.parent, rot.NO_CACHE) as engine, monkeypatch.context() as patch:
        patch.setattr(LeafAccounts, "run", copying(LeafAccounts.run))
        patch.setattr(directory, "sync_path", copying(directory.sync_path))
        rot.scrub(engine)
    assert len(copies) == 7
    for copy in copies:
        with opening(copy, rot.NO_CACHE) as engine:
            rot.flush(engine)
            assert decode_leaves(engine.fact(DAMAGED_LEAVES)) == leaf_set([leaf_of(hit)])
            assert rot.unreadable(engine, model) == {hit}
        assert [file.name for file in copy.glob("table.db.*[!lm]")] == ["table.db.old1"]


def fail_reads(monkeypatch, is_bad):
    """Let the rebuild's reads of some pages fail."""
    pread = os.pread

    def failing(descriptor, size, offset):
        if size == rot.PAGE and is_bad(offset // rot.PAGE + 1):
            raise OSError(errno.EIO, "Input/output error")
        return pread(descriptor, size, offset)

    monkeypatch.setattr(os, "pread", failing)


def rebuild(engine):
    engine.health.report("disk I/O error")
    rot.flush(engine)


def from_old_tables(engine, keys):
    job = engine.read_old_tables(sorted(keys))
    until(engine, lambda: job.result is not None)
    return job.result


def test_rows_that_the_disk_could_not_read_stay_until_they_are_repaired(table, model, monkeypatch):
    """Also through a restart and a second rebuild."""
    with opening(table.parent, rot.NO_CACHE) as engine, monkeypatch.context() as patch:
        fail_reads(patch, root_of(table, "kv").__eq__)
        rebuild(engine)
        failed = rot.unreadable(engine, model)
        assert 0 < len(failed) < 15, "the rows of the root page itself"
    with opening(table.parent, rot.NO_CACHE) as engine:
        rebuild(engine)
        assert from_old_tables(engine, failed).records == {key: model.get(key) for key in failed}
        engine.submit(1, {}, Aside({}, {REPAIRED_ID: engine.fact(REBUILD_ID)}))
        until(engine, lambda: not list(table.parent.glob("table.db.*")))


@pytest.mark.parametrize("passes", [True, False])
def test_a_rebuild_waits_for_read_errors_that_would_cost_unnamed_rows(
    passes, table, model, monkeypatch
):
    reads = Counter()

    def is_bad(page):
        reads[page] += 1
        return page > 20 and (reads[page] < 4 or not passes)

    monkeypatch.setattr(config, "REBUILD_RETRY_S", 0.01)
    monkeypatch.setattr(config, "REBUILD_READ_PATIENCE_S", 0.1)
    fail_reads(monkeypatch, is_bad)
    with opening(table.parent, rot.NO_CACHE) as engine:
        rebuild(engine)
        assert bool(engine.fact(LOST_LEAVES)) == bool(rot.unreadable(engine, model)) != passes


def test_commits_that_are_only_in_an_open_wal_are_rebuilt_and_kept(table, model, key):
    """A reader keeps the checkpoints from copying them, and the log is trimmed."""
    newest = register(b"only in the WAL", 1 << 41)
    with opening(table.parent, rot.NO_CACHE) as engine:
        with closing(directory.open_to_read(table)) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT count(*) FROM kv").fetchall()
            rot.write(engine, model, rot.KEYS[::2], Random(2))
            rot.flush(engine)
            model.apply({}, Aside({}, {}, {key: newest}))
            engine.submit(2, {}, Aside({}, {}, {key: newest}))
            rot.flush(engine)
            rebuild(engine)
        assert b"only in the WAL" not in table.with_name("table.db.old1").read_bytes()
        assert not rot.unreadable(engine, model) and not engine.fact(DAMAGED_LEAVES)
        assert from_old_tables(engine, [key]).registers == {key: newest}
    with opening(table.parent, rot.NO_CACHE) as engine:
        assert not rot.unreadable(engine, model)


@pytest.mark.parametrize(("count", "later"), [(5, b"new"), (5, None), (40, None)])
def test_an_old_row_in_a_shared_leaf_is_not_served(count, later, tmp_path):
    """The disk has lost its overwrite or its drop. The leaf was verified before that."""
    key, *others = keys = neighbours(count)
    old = register(b"old", 1)
    with opening(tmp_path, rot.NO_CACHE) as engine:
        engine.submit(1, {}, Aside({}, {}, dict.fromkeys(keys, old)))
        rot.flush(engine)
        assert engine.register(others[0]) == old
        engine.submit(2, {}, Aside({}, {}, {key: register(later, 2) if later else b""}))
        rot.flush(engine)
        row = encode_register_row(key, old)
        edit(tmp_path / "table.db", "REPLACE INTO registers VALUES (?, ?)", key, row)
        assert engine.registers_of([key]) == [None] and engine.health.damage


@pytest.mark.parametrize("name", ["kv", "registers"])
def test_an_old_row_among_rows_that_are_read_together_is_not_served(name, tmp_path):
    keys, file = neighbours(5), tmp_path / "table.db"
    for turn in (1, 2):
        with opening(tmp_path, rot.NO_CACHE) as engine:
            if name == "kv":
                engine.submit(1, dict.fromkeys(keys, rot.held(b"v", turn)), Aside({}, {}, {}))
            else:
                engine.submit(1, {}, Aside({}, {}, dict.fromkeys(keys, register(b"v", turn))))
            rot.flush(engine)
            if turn == 1:
                old = engine._layers.table.rows(b"", b"", 9, registers=name != "kv")[0][keys[0]]
    with opening(tmp_path) as engine:
        edit(file, f"REPLACE INTO {name} VALUES (?, ?)", keys[0], old)
        if name == "kv":
            engine.prefetch(keys)
            with pytest.raises(Unreadable):
                engine.get(keys[0])
        else:
            assert engine.registers_of(keys)[0] is None


def test_a_shared_leaf_is_read_whole_only_once(tmp_path, monkeypatch):
    key, dropped, *others = keys = neighbours(5)
    old, new = register(b"old", 1), register(b"new", 2)
    with opening(tmp_path, rot.NO_CACHE) as engine:
        engine.submit(1, {}, Aside({}, {}, dict.fromkeys(keys, old)))
        rot.flush(engine)
        assert engine.register(key) == old
        engine.submit(2, {}, Aside({}, {}, {key: new, dropped: b""}))
        rot.flush(engine)
        with monkeypatch.context() as patch:
            patch.setattr(Layers, "adds_up", lambda *_: pytest.fail("the leaf is read again"))
            assert engine.registers_of([key, *others]) == [new, old, old, old]


def test_a_missing_row_in_a_shared_leaf_is_not_absent(table, model):
    key = max(model.records, key=lambda key: len(model.keys_in(leaf_of(key))))
    edit(table, "DELETE FROM kv WHERE key=?", key)
    with opening(table.parent) as engine, pytest.raises(Unreadable):
        engine.get(key)


def test_a_key_whose_row_index_entry_and_hash_are_all_gone_is_not_absent(tmp_path):
    with opening(tmp_path) as engine:
        engine.submit(1, {}, Aside({}, {}, {b"k": register(b"v", 1)}))
        rot.flush(engine)
    table = tmp_path / "table.db"
    kept = 2, root_of(table, "meta")
    data = bytearray(table.read_bytes())
    for page in set(range(2, len(data) // rot.PAGE + 1)).difference(kept):
        data[(page - 1) * rot.PAGE : page * rot.PAGE] = bytes(rot.PAGE)
    table.write_bytes(data)
    with opening(tmp_path) as engine, pytest.raises(Unreadable):
        engine.register(b"k")
