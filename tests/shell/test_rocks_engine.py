"""The rocksdb engine across restarts, crashes and damage. Its log is that of the sqlite engine, and
is tested there.
"""

from __future__ import annotations

import itertools
import random
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from threading import Event

import pytest

pytest.importorskip("rocksdict")  # it has no wheel for every Python

import rocksdict

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.store import GONE, Aside, Unreadable
from kvnode.shell.engines import open_engine
from kvnode.shell.rocks.database import Change, Database
from kvnode.shell.rocks.engine import RocksEngine
from kvnode.shell.store import StoreFailed, StoreLocked
from tests.harness.shell.sqlite import (
    NO_FLUSH,
    Child,
    as_stored,
    recount,
    settle,
    turn_aside,
    turn_found,
    turn_writes,
)
from tests.harness.shell.store import (
    assert_tree_is_exact,
    everything,
    held,
    register,
    scan_registers,
    wait,
)

EACH_TURN = Settings(memtable_bytes=0, cache_bytes=0)
RECORDS = {b"k%03d" % n: as_stored(held(random.Random(n).randbytes(1000))) for n in range(100)}


def opening(path: Path, settings: Settings = EACH_TURN) -> closing[RocksEngine]:
    return closing(RocksEngine(path, "n1", "fsync", settings))


def flip(file: Path) -> None:
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.write_bytes(data)


def cut(file: Path) -> None:
    file.write_bytes(file.read_bytes()[: file.stat().st_size // 2])


def largest(path: Path, pattern: str) -> Path:
    return max(path.rglob(pattern), key=lambda file: file.stat().st_size)


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("rocks")
    with opening(path) as engine:
        for turn, writes in enumerate((RECORDS, {b"z": held(b"")}), 1):
            engine.submit(turn, writes)
            settle(engine, turn)
    return path


@pytest.fixture
def filled(original: Path, tmp_path: Path) -> Path:
    """A directory whose `RECORDS` are in the table, and not in the log any more."""
    return shutil.copytree(original, tmp_path / "n1")


def test_a_restart_finds_everything_and_adds_up_no_leaf(tmp_path: Path) -> None:
    """Records, hints, facts, counters and the hash tree come from the table."""
    with opening(tmp_path) as engine:
        first = engine.identity
        for turn in range(1, 21):
            engine.submit(turn, turn_writes(turn), turn_aside(turn))
            settle(engine, turn)
        with pytest.raises(StoreLocked):
            opening(tmp_path)

    with opening(tmp_path) as engine:
        assert turn_found(engine) == 20
        assert (engine.identity.disk_id, engine.identity.boot) == (first.disk_id, 2)
        assert engine.stats().counters["leaves_rebuilt"] == 0


def test_a_register_and_a_record_of_one_key_are_dropped_apart(tmp_path: Path) -> None:
    """The other one stays, in its leaf and in the counters."""
    vote = register(b"vote", 1)
    with opening(tmp_path) as engine:
        engine.submit(
            1, {b"a": held(b"1"), b"b": held(b"2")}, Aside({}, {}, {b"a": vote, b"b": vote})
        )
        settle(engine, 1)
        engine.submit(2, {b"a": GONE}, Aside({}, {}, {b"b": b""}))
        settle(engine, 2)

    with opening(tmp_path) as engine:
        found = [
            row
            for leaf in engine.register_leaves(0, sys.maxsize)
            for row in engine.registers_in(leaf)
        ]
        assert scan_registers(engine, b"", b"", 9) == found == [(b"a", vote)]
        assert engine.stats().keys == 2
        assert_tree_is_exact(engine, [b"a", b"b"], "dropped apart")


def test_sigkill_loses_nothing_durable(tmp_path: Path) -> None:
    """A process is killed among its flushes, and so is the next one."""
    turn = 0
    for _ in range(2):
        running = Child(tmp_path, turn + 1, engine="rocksdb")
        try:
            running.run_to(turn + 300)
        finally:
            running.kill()
        with opening(tmp_path) as engine:
            turn = turn_found(engine)
        assert turn >= running.durable


def test_a_finished_flush_is_in_the_files(tmp_path: Path) -> None:
    """The log is trimmed after it, so nothing of it may be in RocksDB's memory alone."""
    with opening(tmp_path / "n1") as engine:
        engine.submit(1, RECORDS)
        settle(engine, 1)
        assert largest(tmp_path, "*.sst").stat().st_size > 100_000


@pytest.mark.parametrize("batches", [3, 12])
def test_a_stop_in_a_stalled_flush_costs_a_replay(
    batches: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """RocksDB takes some of the records, or some of the leaves too, and then nothing."""
    write, calls, stalled = Database.write, itertools.count(), Event()

    def stalling(self: Database, changes: list[Change]) -> bool:
        if next(calls) < batches:
            return write(self, changes)
        stalled.set()
        return False

    monkeypatch.setattr(config, "FLUSH_ROWS", 20)
    with opening(tmp_path) as engine:
        monkeypatch.setattr(Database, "write", stalling)
        engine.submit(1, RECORDS)
        wait(engine, 1)
        assert stalled.wait(60)

    with opening(tmp_path) as engine:
        assert {row.key: row.held for row in everything(engine)} == RECORDS
        recount(engine)
        assert_tree_is_exact(engine, RECORDS, "after a cut flush")


def test_a_write_that_would_stall_is_declined(tmp_path: Path) -> None:
    """It would hold the interpreter until a compaction is done, and here none can begin."""
    with closing(Database(tmp_path)) as database:
        database.compact_at(4)
        for _ in range(2):
            assert database.write([(b"k", b"v")])
            database.sync()
        threads = rocksdict.Env()
        threads.set_low_priority_background_threads(0)
        try:
            limits = ("file_num_compaction", "slowdown_writes", "stop_writes")
            database._db.set_options({f"level0_{limit}_trigger": "2" for limit in limits})
            assert not database.write([(b"k", b"w")])
        finally:
            threads.set_low_priority_background_threads(1)


def test_a_flipped_bit_makes_the_keys_of_its_block_unreadable(filled: Path) -> None:
    """Neither a get nor a scan takes them for absent."""
    flip(largest(filled, "*.sst"))
    damaged = []
    with opening(filled) as engine:
        for key, record in RECORDS.items():
            try:
                assert engine.get(key) == record
            except Unreadable:
                damaged.append(key)
        assert 0 < len(damaged) < 6
        with pytest.raises(Unreadable):
            everything(engine)


def test_a_compaction_that_meets_damage_stops_the_engine(filled: Path) -> None:
    """It does not drop the block, and the message names the way out."""
    flip(largest(filled, "*.sst"))
    with opening(filled) as engine, pytest.raises(StoreFailed, match=r"is damaged.*its peers"):
        for turn in range(1, 100):  # RocksDB takes no more than 20 files without a compaction
            engine.submit(turn, {b"z": held(b"", turn)})
            settle(engine, turn)


@pytest.mark.parametrize(
    ("pattern", "harm"),
    [
        *itertools.product(("*.sst", "log.db"), (cut, Path.unlink)),
        *itertools.product(("MANIFEST-*", "CURRENT"), (flip, cut, Path.unlink)),
        ("table.rocks", shutil.rmtree),
    ],
)
def test_a_missing_or_broken_file_is_refused(
    filled: Path, pattern: str, harm: Callable[[Path], None]
) -> None:
    """The second start, too."""
    harm(largest(filled, pattern))
    for _ in range(2):
        with pytest.raises(StoreFailed, match="its peers hold the data"):
            opening(filled)


def test_a_flipped_bit_in_the_middle_of_the_log_is_refused(tmp_path: Path) -> None:
    """Acknowledged commits stand behind it."""
    with opening(tmp_path / "n1", NO_FLUSH) as engine:
        for turn in range(1, 11):
            engine.submit(turn, turn_writes(turn))
            wait(engine, turn)
        (tmp_path / "copy").mkdir()
        for name in ("log.db", "log.db-wal"):
            shutil.copy(tmp_path / "n1" / name, tmp_path / "copy")
    (tmp_path / "n1/table.rocks").rename(tmp_path / "copy/table.rocks")
    flip(tmp_path / "copy/log.db-wal")

    with pytest.raises(StoreFailed, match="damaged before its end"):
        opening(tmp_path / "copy")


@pytest.mark.skipif(not shutil.which("strace"), reason="strace is not installed")
def test_a_failed_sync_of_the_table_is_final(tmp_path: Path) -> None:
    """One sync fails. The engine takes no more, and the next start finds all that was durable."""
    path = tmp_path / "n1"
    opening(path).thing.close()
    call = f"from tests.harness.shell.traced import child; child({str(path)!r}, 'fsync', 10**6, 0, 'rocksdb')"
    command = ["strace", "-f", "-o", "/dev/null", "-e", "inject=fdatasync,fsync:error=EIO:when=1"]
    command += [f"-P{path}/table.rocks/{number:06}.sst" for number in range(40)]
    done = subprocess.run(
        [*command, sys.executable, "-c", call],
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        check=False,
    )
    if "not permitted" in done.stderr:
        pytest.skip("strace may not trace here")

    said = done.stdout.splitlines()
    assert said[-4:] == ["refused more", "refused more", "reads", "closed"], done.stderr
    assert "restart the node" in said[-5]
    with opening(path) as engine:
        assert all(engine.get(b"k%04d" % int(line.split()[1])) for line in said[:-5])


@pytest.mark.parametrize(("made", "asked"), [("sqlite", "rocksdb"), ("rocksdb", "sqlite")])
def test_a_directory_of_the_other_engine_is_refused(made: str, asked: str, tmp_path: Path) -> None:
    """It stays as it was."""
    open_engine(made, tmp_path, "n1", "fsync", NO_FLUSH).close()

    with pytest.raises(StoreFailed, match=f"start with --engine {made}"):
        open_engine(asked, tmp_path, "n1", "fsync", NO_FLUSH)

    with closing(open_engine(made, tmp_path, "n1", "fsync", NO_FLUSH)) as engine:
        assert engine.identity.boot == 2


def test_without_the_package_the_error_says_what_to_install(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No directory is made."""
    monkeypatch.setitem(sys.modules, "rocksdict", None)
    for module in ("engine", "database"):
        monkeypatch.delitem(sys.modules, f"kvnode.shell.rocks.{module}")

    with pytest.raises(StoreFailed, match="pip install"):
        open_engine("rocksdb", tmp_path / "n1", "n1", "fsync", NO_FLUSH)

    assert not (tmp_path / "n1").exists()
