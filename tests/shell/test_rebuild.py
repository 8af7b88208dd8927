"""A damaged SQLite table is rebuilt from its good rows. The first test is the example."""

import errno
import os
import shutil
from random import Random

import pytest

from kvctl.local.bitrot import rot as rot_row
from kvnode import config
from kvnode.core.values.bulk import FileRequest
from kvnode.core.values.contents import Contents
from kvnode.core.values.damage import DAMAGED_LEAVES, LOST_LEAVES, decode_leaves
from kvnode.core.values.hashtree import LEAVES, Span, leaf_of
from kvnode.core.values.leafsets import leaf_set
from kvnode.core.values.store import Aside, Unreadable
from kvnode.shell.disk import directory
from kvnode.shell.disk.format import encode_register_row
from kvnode.shell.disk.space import DiskSpace
from kvnode.shell.rebuild.accounts import LeafAccounts
from tests.harness.cases import many
from tests.harness.shell import rot
from tests.harness.shell.model import until
from tests.harness.shell.sqlite import NO_FLUSH, edit, opening
from tests.harness.shell.store import register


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
        assert dict(engine.registers(b"", b"", 10_000)) == model.kept_registers
        assert not engine.fact(LOST_LEAVES)


def test_a_flush_that_misses_the_row_that_it_replaces_writes_nothing(table, model, key):
    """The write itself finds the row in the cache. A second row would outlive a later delete."""
    with opening(table.parent, NO_FLUSH) as engine:
        assert engine.register(key)
        edit(table, "UPDATE registers SET key=? WHERE key=?", key + b"!", key)
        engine.submit(1, {}, Aside({}, {}, {key: register(b"new", 1 << 41)}))
        rot.flush(engine)
        assert engine.health.rebuilds == 1
        assert engine.registers(b"", key, 9) == [(key, register(b"new", 1 << 41))]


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
            full.setattr(DiskSpace, "free_bytes", lambda space: space.headroom // 2 + 1)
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
    assert len(copies) == 6
    for copy in copies:
        with opening(copy, rot.NO_CACHE) as engine:
            rot.flush(engine)
            assert decode_leaves(engine.fact(DAMAGED_LEAVES)) == leaf_set([leaf_of(hit)])
            assert rot.unreadable(engine, model) == {hit}
        assert not list(copy.glob("table.db.*"))


def test_a_sector_that_the_disk_cannot_read_counts_as_zeros(table, model, monkeypatch):
    bad, pread = (root_of(table, "kv") - 1) * rot.PAGE, os.pread

    def failing(descriptor, size, offset):
        if offset == bad:
            raise OSError(errno.EIO, "Input/output error")
        return pread(descriptor, size, offset)

    monkeypatch.setattr(os, "pread", failing)
    with opening(table.parent, rot.NO_CACHE) as engine:
        engine.health.report("disk I/O error")
        rot.flush(engine)
        assert 0 < len(rot.unreadable(engine, model)) < 15, "the rows of the root page itself"


def test_a_missing_row_in_a_shared_leaf_is_not_absent(table, model):
    key = max(model.records, key=lambda key: len(model.keys_in(leaf_of(key))))
    edit(table, "DELETE FROM kv WHERE key=?", key)
    with opening(table.parent) as engine, pytest.raises(Unreadable):
        engine.get(key)
