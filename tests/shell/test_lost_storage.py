"""A node notices that its files were taken away or locked, and names that cause."""

from __future__ import annotations

import sqlite3
import subprocess
import sys
from contextlib import closing
from functools import partial

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.shell.engines import open_engine
from kvnode.shell.store import StoreFailed
from tests.harness.shell.storage import delete, move, opened, replace, write
from tools.live.procs import free_ports

FILES = [("sqlite", name) for name in ("", "log.db", "log.db-wal", "table.db", "table.db-wal")]
FILES += [("rocksdb", name) for name in ("", "log.db", "table.rocks", "*.sst", "MANIFEST-*")]


@pytest.fixture(autouse=True)
def every_turn_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(config, "DISK_LOOK_S", 0)


@pytest.mark.parametrize("harm", [delete, move, replace])
@pytest.mark.parametrize(("name", "pattern"), FILES)
def test_the_next_poll_names_what_was_taken_away(name, pattern, harm, tmp_path) -> None:
    data = tmp_path / "n1"
    with opened(name, data) as engine:
        engine.durable()
        path = max(data.rglob(pattern)) if pattern else data

        harm(path)

        with pytest.raises(StoreFailed) as failure:
            engine.durable()
    cause = "replaced" if harm is replace else "deleted or moved"
    assert f"n1 has lost its storage: {path} was {cause}" in str(failure.value)


@pytest.mark.parametrize("name", ["sqlite", "rocksdb"])
def test_flushes_compactions_and_files_without_data_stop_nothing(name, tmp_path) -> None:
    (tmp_path / "history").mkdir()
    (tmp_path / "node.log").touch()
    with opened(name, tmp_path) as engine:
        for pattern in ("history", "node.log", "reserve", "LOG"):
            for path in list(tmp_path.rglob(pattern)):
                delete(path)

        for turn in range(2, 40):
            write(engine, turn)

        assert not engine.lost_storage()


def test_a_compaction_in_the_middle_of_the_check_is_no_loss(tmp_path, monkeypatch) -> None:
    with opened("rocksdb", tmp_path) as engine, monkeypatch.context() as patch:
        database = engine._directory.database
        live = database.live_files()
        lists = iter([[*live, f"{database.path}/000001.sst"], live])
        patch.setattr(database, "live_files", lambda: next(lists))

        assert not engine.lost_storage()


@pytest.mark.parametrize("file", ["log.db", "table.db"])
def test_a_lock_of_another_program_is_named(file, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, timeout=0.2))
    with closing(sqlite3.connect(tmp_path / file)) as other:
        with opened("sqlite", tmp_path) as engine:
            other.execute("PRAGMA busy_timeout=30000")
            other.execute("BEGIN IMMEDIATE")

            with pytest.raises(StoreFailed, match=f"{file}.*another program has locked"):
                write(engine, 2)
        with pytest.raises(StoreFailed, match="another program has locked"):
            open_engine("sqlite", tmp_path, "n1", "fsync", Settings())


@pytest.mark.parametrize("name", ["sqlite", "rocksdb"])
def test_a_node_stops_with_the_cause_and_spares_the_directory_in_its_place(name, tmp_path) -> None:
    data, link = tmp_path / "data", tmp_path / "link"
    for folder, path in (("first", data), ("second", link)):
        with opened(name, tmp_path / folder) as engine:
            for turn in range(2, 12 if path is data else 3):
                write(engine, turn)
        path.symlink_to(tmp_path / folder)
    command = [sys.executable, "-m", "kvnode", "run", "--name", "n1", "--engine", name]
    command += ["--listen", f"127.0.0.1:{free_ports(1)[0]}", "--data", str(data)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as node:
        try:
            assert any("n1 serves" in line for line in node.stderr)

            link.replace(data)

            assert node.wait(30) == 1
            log = node.stderr.read()
        finally:
            node.kill()
    assert "n1 has lost its storage" in log and "was replaced" in log
    assert "bug" not in log
    with closing(open_engine(name, data, "n1", "fsync", Settings())) as engine:
        assert [version.value for version in engine.get(b"key").record()] == [b"2"]
