"""An intake beside clients writes its pages in steps, and is as durable as any other."""

import errno
import os
import shutil
import sqlite3
import sys
from contextlib import closing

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


def test_pages_are_written_in_steps_and_then_synced(tmp_path, monkeypatch):
    steps, synced = [], tmp_path / "synced.db"
    monkeypatch.setattr("kvnode.config.WRITEBACK_BYTES", 65_536)
    with opening(tmp_path / "data") as engine:
        monkeypatch.setattr(writeback, "write_range", lambda _, start, size: steps.append(size))
        monkeypatch.setattr(os, "fsync", lambda fd: synced.write_bytes(os.pread(fd, 1 << 26, 0)))
        take_in(engine)
        monkeypatch.undo()
        assert engine._flusher._pragma("synchronous") == 2
    assert steps.count(0) > 4 and len(steps) - steps.count(0) > 4 and max(steps) < 2 * 65_536
    with closing(sqlite3.connect(synced)) as table:
        assert table.execute("SELECT count(*) FROM kv").fetchone() == (len(ROWS),)


def test_a_failed_sync_stops_the_engine_and_leaves_the_wal_for_the_next_start(
    tmp_path, monkeypatch
):
    data = tmp_path / "data"
    with opening(data):
        pass
    before = shutil.copy(data / "table.db", tmp_path)

    def fail(_):
        raise OSError(errno.EIO, "Input/output error")

    with opening(data) as engine:
        flusher = engine._flusher
        monkeypatch.setattr(
            flusher,
            "_close",
            lambda seconds, close=flusher._close: flusher.stopping.wait() and close(seconds),
        )
        with monkeypatch.context() as patch, pytest.raises(StoreFailed, match="Input/output error"):
            patch.setattr(os, "fsync", fail)
            take_in(engine)
    shutil.copy(before, data)  # none of the copied pages has reached the disk
    with opening(data) as engine:
        assert all(map(engine.get, ROWS))
