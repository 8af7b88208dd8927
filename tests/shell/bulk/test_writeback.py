"""An intake beside clients writes its pages in steps, and is as durable as any other."""

import errno
import os
import shutil
import sqlite3
import sys
from collections import defaultdict
from contextlib import closing
from pathlib import Path

import pytest

from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite import writeback
from kvnode.shell.store import StoreFailed
from tests.harness.shell.rowfiles import file_of, finished
from tests.harness.shell.store import SMALL, held

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs sync_file_range")
ROWS = {b"k%d" % number: held(b"%100d" % number) for number in range(2_000)}


def opening(path):
    return closing(open_engine("sqlite", path, "n1", "fsync", SMALL))


def take_in(engine):
    finished(engine, engine.take_in([file_of(ROWS)], direct=True, share=0.9))


def name_of(descriptor):
    return Path(f"/proc/self/fd/{descriptor}").readlink().name


@pytest.mark.parametrize("file", ["table.db-wal", "table.db"])
def test_pages_are_written_in_steps_and_then_synced(file, tmp_path, monkeypatch):
    """After either sync, what has been synced holds all rows."""
    data, steps, synced = tmp_path / "data", defaultdict(list), {}
    monkeypatch.setattr("kvnode.config.WRITEBACK_BYTES", 65_536)

    def sync(descriptor):
        synced[name_of(descriptor)] = os.pread(descriptor, 1 << 26, 0)

    with opening(data) as engine:
        before = os.pread(engine._flusher._writeback._descriptors[0], 1 << 26, 0)
        monkeypatch.setattr(
            writeback, "write_range", lambda fd, _, size: steps[name_of(fd)].append(size)
        )
        monkeypatch.setattr(os, "fsync", sync)
        take_in(engine)
        monkeypatch.undo()
        assert engine._flusher._pragma("synchronous") == 2
    assert [*synced] == ["table.db-wal", "table.db"]
    assert len(steps[file]) > 4 and max(steps[file]) < 2 * 65_536
    (tmp_path / "table.db").write_bytes(before)
    (tmp_path / file).write_bytes(synced[file])
    with closing(sqlite3.connect(tmp_path / "table.db")) as table:
        assert table.execute("SELECT count(*) FROM kv").fetchone() == (len(ROWS),)


@pytest.mark.parametrize("ending", ["the disk is full", "the clients leave"])
def test_later_flushes_are_synced_however_an_intake_ends(ending, tmp_path, monkeypatch):
    with opening(tmp_path) as engine:
        if ending == "the disk is full":
            engine._flusher._worker.ask("PRAGMA max_page_count=1")
        job = engine.take_in([file_of(ROWS)], direct=True, share=0.9)
        monkeypatch.setattr(writeback, "write_range", lambda *_: setattr(job, "share", 1))

        (back,) = finished(engine, job)

        assert bool(back.records) == (ending == "the disk is full")
        assert engine._flusher._pragma("synchronous") == 2


def fail_sync_of(file, patch):
    def sync(descriptor, real=os.fsync):
        if name_of(descriptor) == file:
            raise OSError(errno.EIO, "Input/output error")
        real(descriptor)

    patch.setattr(os, "fsync", sync)


def test_rows_whose_commit_cannot_be_synced_never_show(tmp_path, monkeypatch):
    with opening(tmp_path) as engine:
        fail_sync_of("table.db-wal", monkeypatch)
        with pytest.raises(StoreFailed, match="Input/output error"):
            take_in(engine)
        assert not any(map(engine.get, ROWS))


def fail_and_close(data, file, monkeypatch):
    """Fail a sync of an intake. The flusher's connection closes last, as it does in a shutdown."""
    with opening(data) as engine:
        flusher = engine._flusher
        monkeypatch.setattr(
            flusher,
            "_close",
            lambda seconds, close=flusher._close: flusher.stopping.wait() and close(seconds),
        )
        with monkeypatch.context() as patch, pytest.raises(StoreFailed, match="Input/output error"):
            fail_sync_of(file, patch)
            take_in(engine)


def test_a_failed_sync_stops_the_engine_and_leaves_the_wal_for_the_next_start(
    tmp_path, monkeypatch
):
    data = tmp_path / "data"
    with opening(data):
        pass
    before = shutil.copy(data / "table.db", tmp_path)

    fail_and_close(data, "table.db", monkeypatch)

    shutil.copy(before, data)  # none of the copied pages has reached the disk
    with opening(data) as engine:
        assert all(map(engine.get, ROWS))


def test_a_wal_that_cannot_be_synced_is_not_copied_into_the_table(tmp_path, monkeypatch):
    """Its frames may be lost, and only a start checks them."""
    fail_and_close(tmp_path, "table.db-wal", monkeypatch)

    with (tmp_path / "table.db-wal").open("r+b") as wal:
        wal.seek(-65_536, os.SEEK_END)
        wal.write(bytes(4_096))
    with opening(tmp_path) as engine:
        assert not any(map(engine.get, ROWS))
        take_in(engine)
        assert all(map(engine.get, ROWS))
