"""Both engines on real files, against dicts. `make test-engines` runs 1,000 restarts of each."""

import os
import subprocess
import sys
from contextlib import closing

import pytest

from kvnode.core.values.store import Aside
from kvnode.shell.disk.format import encode_meta
from kvnode.shell.engines import open_engine
from tests.harness.shell.engines import needs_rocksdict
from tests.harness.shell.rot import flush
from tests.harness.shell.rowfiles import file_of, taken_in
from tests.harness.shell.sqlite import SMALL, as_older_format, edit, opening, settle
from tests.harness.shell.store import register, scan_registers
from tests.harness.source import ROOT

ON_DISK = pytest.mark.parametrize(
    "name", ["sqlite", pytest.param("rocksdb", marks=needs_rocksdict)]
)
LARGE_FLUSHES = """
import sqlite3, sys, pathlib, random
from tests.harness.shell import rot, sqlite, store
sqlite3.connect = sqlite.connect_with_old_limit
with sqlite.opening(pathlib.Path(sys.argv[1]), sqlite.NO_FLUSH) as engine:
    for turn in (1, 2):
        engine.submit(turn, {random.randbytes(99): store.held(None) for _ in range(5_000)})
        rot.flush(engine)
    assert not engine.health.rebuilds
"""


@ON_DISK
def test_kills_and_clean_stops_lose_nothing(name):
    command = [sys.executable, "-m", "tests.harness.shell.model", name, "25", "2"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert "25 restarts passed" in done.stdout, done.stderr


@ON_DISK
def test_a_restart_does_not_drop_imported_rows_a_second_time(name, tmp_path):
    """A partition moves away and back. Its drops fill the memtable while a commit is in flight."""
    rows = {b"key:%d" % number: register(b"value", 1) for number in range(200)}
    with closing(open_engine(name, tmp_path, "n1", "fsync", SMALL)) as engine:
        engine.submit(1, {}, Aside({}, {}, dict(rows)))
        settle(engine, 1)
        engine.submit(2, {}, Aside({}, {"other": b"x"}))
        engine.submit(3, {}, Aside({}, {}, dict.fromkeys(rows, b"")))
        settle(engine, 3)
        taken_in(engine, file_of({}, rows))
    with closing(open_engine(name, tmp_path, "n1", "fsync", SMALL)) as engine:
        assert all(map(engine.register, rows))


def test_an_upgrade_does_not_repeat_the_drops_that_format_4_has_flushed(tmp_path):
    """The table has imported the row again. A drop in a later batch is still to be made."""
    rows = dict.fromkeys([b"imported", b"dropped"], register(b"value", 1))
    with opening(tmp_path) as engine:
        engine.submit(1, {}, Aside({}, {}, dict(rows)))
        flush(engine)
        for turn, key in enumerate(rows, 2):
            engine.submit(turn, {}, Aside({}, {}, {key: b"", b"new%d" % turn: rows[key]}))
            settle(engine, turn)
    as_older_format(tmp_path, 4)
    edit(
        tmp_path / "table.db", "REPLACE INTO meta VALUES ('logged', ?)", encode_meta("logged", b"3")
    )
    for _ in range(2):
        with opening(tmp_path) as engine:
            assert list(dict(scan_registers(engine, b"", b"", 9))) == [
                b"imported",
                b"new2",
                b"new3",
            ]


def test_a_flush_needs_999_variables_and_no_temporary_folder(tmp_path):
    """SQLite unlinks its temporary files at once, but the time of the folder shows them."""
    (outside := tmp_path / "outside").mkdir()
    before = outside.stat().st_mtime_ns
    command = [sys.executable, "-c", LARGE_FLUSHES, tmp_path / "data"]
    subprocess.run(command, cwd=ROOT, env=os.environ | {"TMPDIR": str(outside)}, check=True)
    assert outside.stat().st_mtime_ns == before
