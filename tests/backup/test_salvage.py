"""What is left of a node that cannot start becomes an export. The first test is the example."""

import json
import shutil
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from kvctl.backup.salvage import SalvagedKeys
from kvctl.client.errors import Invalid
from kvnode.core.values.store import GONE, Aside
from kvnode.protocol.redis.databases import TABLES, stored_key
from kvnode.shell.engines import open_engine
from kvnode.shell.store import StoreFailed
from tests.harness.cases import many
from tests.harness.shell import rot
from tests.harness.shell.sqlite import NO_FLUSH, opening
from tests.harness.shell.store import held, register

LARGE = Random(1).randbytes(9_000).hex().encode()
FLUSHED = {b"plain": b"1", b"dropped later": b"2", b"large": LARGE, b"other": b"3"}
LATEST = {b"plain": b"new", b"large": LARGE, b"other": b"3"}


def node_directory(path, name="sqlite"):
    """Its table has `FLUSHED`, and its log what makes that `LATEST`."""
    registers = {
        b"large": register(LARGE, 1),
        b"deleted": register(None, 1),
        stored_key(3, b"other"): register(b"3", 1),
        stored_key(TABLES, b"item"): register(b"4", 1),
    }
    with closing(open_engine(name, path, "n1", "fsync", NO_FLUSH)) as engine:
        records = {b"plain": held(b"1"), b"dropped later": held(b"2")}
        engine.submit(1, records, Aside({}, {}, registers))
        rot.flush(engine)
        engine.submit(2, {b"plain": held(b"new", 9), b"dropped later": GONE})
    return path


def salvaged(source, workspace):
    return {item.key: item.value for item in SalvagedKeys(source, workspace)}


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("name", ["sqlite", "rocksdb"])
def test_a_node_with_a_damaged_log_is_salvaged(name, kvctl, tmp_path):
    if name == "rocksdb":
        pytest.importorskip("rocksdict")
    data, export = node_directory(tmp_path / "n1", name), tmp_path / "left.jsonl"
    with (data / "log.db").open("r+b") as log:
        log.write(bytes(4096))
    with pytest.raises(StoreFailed, match=r"restore a backup.*kvctl salvage"):
        open_engine(name, data, "n1", "fsync", NO_FLUSH)
    before = contents(data)
    ran = kvctl("salvage", str(data), str(export))
    assert ran.code == 0 and "1 row left out" in ran.errors, ran.errors
    header, *lines, _ = map(json.loads, export.read_text().splitlines())
    assert header["incomplete"] and header["version"] == 4
    assert lines == [
        {"key": "large", "register": True, "value": LARGE.decode()},
        {"key": "plain", "value": "new"},
        {"key": "other", "db": 3, "register": True, "value": "3"},
    ]
    assert contents(data) == before and not list(tmp_path.glob(".*"))


def test_the_import_of_a_stored_salvage_warns_once(kvctl):
    ran = kvctl("import", str(Path(__file__).with_name("export-3.jsonl")), "--dry-run")
    assert ran.json["imported"] == 3 and ran.errors.count("the export is incomplete") == 1


def test_a_table_is_read_alone_without_its_own_log(tmp_path):
    data = node_directory(tmp_path / "n1")
    assert salvaged(data, tmp_path) == LATEST
    assert salvaged(data / "table.db", tmp_path) == FLUSHED
    shutil.copy(node_directory(tmp_path / "n2") / "log.db", data)
    assert salvaged(data, tmp_path) == FLUSHED
    (data / "log.db").unlink()
    assert salvaged(data, tmp_path) == FLUSHED


def test_random_damage_gives_only_values_that_were_written(tmp_path):
    source = node_directory(tmp_path / "n1")
    for seed in range(many(10, 200)):
        copy, rng = shutil.copytree(source, tmp_path / str(seed)), Random(seed)
        for name in ("log.db", "table.db") * 3:
            rot.damage(copy / name, rng)
        with suppress(Invalid):
            assert salvaged(copy, tmp_path).items() <= FLUSHED.items() | LATEST.items(), seed


def test_a_salvage_that_is_refused_writes_nothing(kvctl, tmp_path):
    data, export = node_directory(tmp_path / "n1"), tmp_path / "left.jsonl"
    with opening(data):
        for source, target, code, text in [
            (data, export, 8, "stop its node first"),
            (data, data / "left.jsonl", 2, "is in a data directory"),
            (data, data / "table.db", 2, "a new file"),
            (__file__, export, 9, "no key can be read"),
        ]:
            ran = kvctl("salvage", str(source), str(target))
            assert ran.code == code and text in ran.errors, ran.errors
    assert not list(tmp_path.rglob("*left*"))
