"""Directories that a kill has left in the middle of a flush, and what is checked before a migration.

`formats/ENGINE-FORMAT.tar.xz` was written by the code of that format. Turn 1 wrote the numbers 0 to 39, as
records `eNN` and registers `sNN`. Turn 2 wrote 20 to 59, but dropped the multiples of 7.
"""

import sqlite3
import tarfile
from contextlib import closing
from pathlib import Path
from random import Random

import msgspec
import pytest

from kvctl.backup.salvage import SalvagedKeys
from kvnode import config
from kvnode.core.functions.stored import content_of
from kvnode.core.topology.annotations import FACT
from kvnode.core.values.consensus import HEAD_BYTES
from kvnode.core.values.views import values_of, view_of
from kvnode.protocol.annotations import Annotation, Annotations
from kvnode.protocol.types import decode_record
from kvnode.shell.disk.format import encode_meta
from kvnode.shell.disk.space import DiskSpace
from kvnode.shell.engines import open_engine
from kvnode.shell.store import StoreFailed
from tests.harness.fronts.groups import described, fill
from tests.harness.fronts.one_dict import Store
from tests.harness.shell import rot
from tests.harness.shell.engines import needs_rocksdict
from tests.harness.shell.sqlite import NO_FLUSH, as_older_format, as_stored, edit, opening
from tests.harness.shell.store import (
    assert_tree_is_exact,
    everything,
    held,
    register,
    scan_registers,
)
from tests.releases.homes import readdress
from tools.live.procs import START_S, Cluster
from tools.live.watching import eventually

TURN_OF = dict.fromkeys(range(20), 1) | {number: 2 for number in range(20, 60) if number % 7}


def unpack(name, number, path):
    with tarfile.open(Path(__file__).with_name("formats") / f"{name}-{number}.tar.xz") as archive:
        archive.extractall(path)


def assert_whole(engine):
    records = {b"e%02d" % n: as_stored(held(b"v%d" % t, t)) for n, t in TURN_OF.items()}
    registers = {b"s%02d" % n: register(b"v%d" % t, t) for n, t in TURN_OF.items()}
    assert {row.key: row.held for row in everything(engine)} == records
    assert dict(scan_registers(engine, b"", b"", 100)) == registers
    assert_tree_is_exact(engine, [*records, *registers], "after the replay")
    assert engine.stats().keys == 2 * len(TURN_OF)
    assert engine.fact("fact1") == engine.fact("fact2") == b"kept"


@pytest.mark.parametrize("number", [4, 5])
@pytest.mark.parametrize("name", ["sqlite", pytest.param("rocksdb", marks=needs_rocksdict)])
def test_an_interrupted_flush_of_each_format_opens_whole(name, number, tmp_path):
    unpack(name, number, tmp_path)
    for _ in range(2):
        with closing(open_engine(name, tmp_path, "n1", "fsync", NO_FLUSH)) as engine:
            assert_whole(engine)
            rot.flush(engine)
            assert not engine.health.rebuilds


@pytest.mark.parametrize("number", [4, 5])
def test_a_rebuild_takes_an_interrupted_flush_for_no_damage(number, tmp_path):
    unpack("sqlite", number, tmp_path)
    (tmp_path / "table.db.new").touch()
    with opening(tmp_path, NO_FLUSH) as engine:
        rot.flush(engine)
        assert engine.health.outcome == (
            "restored 40 rows from intact pages and 68 from the commit log; 0 must come from replicas"
        )
        assert_whole(engine)


@pytest.mark.parametrize("name", ["sqlite", pytest.param("rocksdb", marks=needs_rocksdict)])
def test_format_6_opens_with_its_annotations(name, tmp_path):
    """This is the directory of format 5 after its migration, one annotation and a clean stop."""
    unpack(name, 6, tmp_path)
    with closing(open_engine(name, tmp_path, "n1", "fsync", NO_FLUSH)) as engine:
        assert_whole(engine)
        stored = msgspec.msgpack.decode(engine.fact(FACT), type=Annotations)
    assert stored == (Annotation(version=7, name="maintenance:n2:0", value=1),)


@pytest.mark.parametrize("name", ["sqlite", pytest.param("rocksdb", marks=needs_rocksdict)])
def test_format_7_opens_with_its_consumer_groups(name, tmp_path):
    """This is the directory of format 6 after its migration, with a stream in pages of 200 bytes."""
    unpack(name, 7, tmp_path)
    stored, expected = Store(200), Store(200)
    with closing(open_engine(name, tmp_path, "n1", "fsync", NO_FLUSH)) as engine:
        for key, row in scan_registers(engine, b"", b"", 1_000):
            stored.contents[key] = content_of(decode_record(row[HEAD_BYTES:])[0])
    fill(expected, "jobs")
    assert described(stored, "jobs") == described(expected, "jobs")


@pytest.mark.parametrize("name", ["sqlite", pytest.param("rocksdb", marks=needs_rocksdict)])
def test_format_8_opens_with_sides_that_replace_each_other(name, tmp_path):
    """This is the directory of format 7, and three keys with both a record and a register of 6."""
    unpack(name, 8, tmp_path)
    expected = {b"absorbed": [b"6"], b"replaced": [b"100"], b"siblings": [b"6", b"100"]}
    with closing(open_engine(name, tmp_path, "n1", "fsync", NO_FLUSH)) as engine:
        for key, values in expected.items():
            accepted = decode_record(engine.register(key)[HEAD_BYTES:])
            view = view_of(engine.get(key).record(), accepted, 0)
            assert [version.value for version in values_of(view, 0)] == values


STRAYS_OF_FORMAT_7 = {
    b"converted": [b"5"],
    b"copied": [b"5"],
    b"copied and written": [b"5", b"6"],
    b"hidden stray": [b"eventual"],
    b"marked": [b"5"],
    b"missed delete": [b"strong"],
    b"stray": [b"eventual", b"strong"],
}
"""The keys of a node of 0.9.0. Three conversions were interrupted, after the mark or after the copy."""


def sorted_values(items):
    return {item.key: sorted(sibling.value for sibling in item.siblings) for item in items}


def test_strays_and_interrupted_conversions_open_with_every_value(tmp_path):
    with closing(Cluster(tmp_path, 1)) as cluster:
        unpack("strays", 7, tmp_path / "n1")
        with opening(tmp_path / "n1", NO_FLUSH) as engine:
            ring = engine.identity.ring
            readdress(engine, {ring.members[0].address.encode(): cluster.endpoints.encode()})
        cluster.start("n1")
        cluster.wait_up(sure=True)
        with cluster.client(20) as kv:
            assert eventually(lambda: len(kv.fetch("stray").siblings) == 2, START_S)
            assert sorted_values(map(kv.fetch, STRAYS_OF_FORMAT_7)) == STRAYS_OF_FORMAT_7
            assert sorted_values(kv.scan()) == STRAYS_OF_FORMAT_7
            assert [kv.incr(key) for key in ("converted", "copied", "marked")] == [6, 6, 6]
            for key in STRAYS_OF_FORMAT_7:
                kv.put(key, b"new")
            assert sorted_values(kv.scan()) == {key: [b"new"] for key in STRAYS_OF_FORMAT_7}


def test_a_salvage_has_every_value_of_those_keys(tmp_path):
    unpack("strays", 7, tmp_path / "n1")
    assert sorted_values(SalvagedKeys(tmp_path / "n1", tmp_path)) == STRAYS_OF_FORMAT_7


def test_a_wrong_key_count_corrects_itself_beside_writes(tmp_path, monkeypatch):
    model, rng = rot.filled(tmp_path), Random(1)
    as_older_format(tmp_path, 4)
    wrong = encode_meta("keys", b"-1750")
    edit(tmp_path / "table.db", "UPDATE meta SET value=? WHERE key='keys'", wrong)
    monkeypatch.setattr(config, "RECOUNT_ROWS", 30)
    monkeypatch.setattr(config, "DISK_LOOK_S", 0)
    with opening(tmp_path, NO_FLUSH) as engine:
        assert engine.stats().keys == 0
        while engine.stats().counters["recounting"]:
            rot.write(engine, model, rng.sample(rot.KEYS, 20), rng)
            engine.durable()
        rot.flush(engine)
    with opening(tmp_path, NO_FLUSH) as engine:
        stats = engine.stats()
    assert (stats.keys, stats.value_bytes) == (model.live_keys, model.live_bytes)
    assert stats.counters["registers"] == len(model.kept_registers)
    assert not stats.counters["recounting"]


@pytest.mark.parametrize(
    ("owner", "name", "value", "message"),
    [
        (sqlite3, "sqlite_version_info", (3, 22, 0), "needs 3.24.0 or newer"),
        (DiskSpace, "free_bytes", lambda _: 1_000, "free bytes to migrate from format 4 to 8"),
    ],
)
def test_an_old_library_or_a_full_disk_leaves_the_format_as_it_is(
    owner, name, value, message, tmp_path, monkeypatch
):
    unpack("sqlite", 4, tmp_path)
    monkeypatch.setattr(owner, name, value)
    with pytest.raises(StoreFailed, match=message):
        open_engine("sqlite", tmp_path, "n1", "fsync", NO_FLUSH)
    for file in ("log.db", "table.db"):
        assert edit(tmp_path / file, "SELECT value FROM meta WHERE key='format'") == [(b"4",)]
