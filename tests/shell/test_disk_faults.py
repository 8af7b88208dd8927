"""Disks that fail, for real: strace injects the errors, or a tmpfs is full.

What is asked each time: a write whose commit failed is never reported durable, the engine says so
in one sentence and takes no more, and after a restart on a sound disk all that was reported is
there. A write that only found no room is tried again.
"""

from __future__ import annotations

import os
import re
import select
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random

import pytest

from kvnode.config import Settings
from kvnode.core.values.store import EXHAUSTED, GONE
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.sqlite.flusher import Flusher
from tests.conftest import eventually
from tests.harness.cases import later
from tests.harness.shell.store import everything, held, wait

STRACE = shutil.which("strace")
needs_strace = pytest.mark.skipif(STRACE is None, reason="strace is not installed")
TURNS = 40
MEMTABLE_BYTES = 8_000
FLUSHING = Settings(memtable_bytes=MEMTABLE_BYTES)


class Run:
    """What a child said, and which calls strace saw."""

    def __init__(self, said: str, trace: str) -> None:
        self.said = said.splitlines()
        self.durable = max(
            (int(n) for n in re.findall(r"^durable (\d+)$", said, re.MULTILINE)), default=0
        )
        self.failure = next(
            (line for line in self.said if line.startswith(("failed:", "refused:"))), ""
        )
        self.syncs = len(re.findall(r"(?:fdatasync|fsync)\(.*= 0$", trace, re.MULTILINE))
        self.injected = trace.count("(INJECTED)")


def run(
    path: Path,
    *,
    inject: str = "",
    only: str = "",
    durability: str = "fsync",
    turns: int = TURNS,
    memtable: int = MEMTABLE_BYTES,
    who: str = "child",
) -> Run:
    """A child under strace; `only` names the file whose calls are seen and made to fail.

    strace counts `when` for each thread apart.
    """
    assert STRACE is not None
    trace = path.parent / f"{path.name}.trace"
    call = (
        f"from tests.harness.shell.traced import {who}; {who}({str(path)!r}, {durability!r}, "
        f"'{turns}', '{memtable}')"
    )
    command = [STRACE, "-f", "-qq", "-o", str(trace), "-e", "trace=fdatasync,fsync,pwrite64"]
    command += ["-e", f"inject={inject}"] if inject else []
    command += ["-P", str(path / only)] if only else []
    done = subprocess.run(
        [*command, sys.executable, "-c", call],
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    if "ptrace" in done.stderr and "not permitted" in done.stderr:
        pytest.skip(f"strace may not trace here: {done.stderr.strip()}")
    assert "Traceback" not in done.stderr, done.stderr
    return Run(done.stdout, trace.read_text())


def syncs_of_twenty_turns(tmp_path: Path, durability: str, who: str = "child") -> int:
    """The syncs of the log beyond those of an open and a close.

    The memtable holds all turns, because the end of a flush syncs the log at every durability.
    """
    traced = partial(run, only="log.db-wal", durability=durability, memtable=1_000_000, who=who)
    idle, busy = traced(tmp_path / "idle", turns=0), traced(tmp_path / "busy", turns=20)
    assert busy.durable == 20
    return busy.syncs - idle.syncs


def survives(path: Path, durable: int) -> None:
    """On a sound disk, everything reported durable is there, whole."""
    with closing(SqliteEngine(path, "n1", "fsync", FLUSHING)) as engine:
        found = {row.key: row.held.record()[0] for row in everything(engine)}
        for turn in range(1, durable + 1):
            assert found[b"k%04d" % turn].value == b"v" * 500
        if durable:
            assert found[b"last"].time >= durable
        assert engine.stats().keys == len(found)


def died_well(ran: Run, path: Path) -> None:
    """It failed, in one sentence, took no more, could be read and closed; and nothing durable is
    lost.
    """
    assert ran.injected, "the fault never happened"
    assert ran.failure.startswith("failed:"), ran.said
    assert "restart the node" in ran.failure
    assert ran.said.count("refused more") == 2, ran.said
    assert ran.said[-2:] == ["reads", "closed"], ran.said
    assert 0 < ran.durable < TURNS
    survives(path, ran.durable)


@needs_strace
def test_every_acknowledged_turn_was_synced(tmp_path: Path) -> None:
    assert syncs_of_twenty_turns(tmp_path, "fsync") >= 20


@needs_strace
@pytest.mark.parametrize("durability", ["os", *later("fsync")])
def test_what_licenses_a_trim_was_synced(durability: str, tmp_path: Path) -> None:
    """A flush takes the log's place: its transactions are synced at every durability
    (docs/internals/storage.md "The log").
    """
    idle = run(tmp_path / "idle", only="table.db-wal", durability=durability, turns=0)
    ran = run(tmp_path / "busy", only="table.db-wal", durability=durability)
    assert ran.durable == TURNS
    assert ran.syncs >= idle.syncs + 2, (
        f"{TURNS} turns are some {TURNS * 600 // MEMTABLE_BYTES} memtables"
    )


@needs_strace
def test_at_durability_os_no_turn_waits_for_a_sync_of_the_log(tmp_path: Path) -> None:
    """The kernel has it: that is what `os` means."""
    assert syncs_of_twenty_turns(tmp_path, "os") == 0


@needs_strace
@pytest.mark.parametrize("durability", ["none", *later("os")])
def test_promises_and_votes_are_synced_at_every_durability(durability: str, tmp_path: Path) -> None:
    """Others count on them, whatever this node promised its clients."""
    assert syncs_of_twenty_turns(tmp_path, durability, "voter") >= 20


@needs_strace
@pytest.mark.parametrize("error", ["EIO", *later("ENOSPC")])
def test_a_failed_sync_of_the_log_is_never_an_acknowledgement(error: str, tmp_path: Path) -> None:
    """One sync fails, once: the turn is not durable, nor is any later one, though the disk
    works again.
    """
    died_well(
        run(tmp_path / "n1", inject=f"fdatasync,fsync:error={error}:when=12", only="log.db-wal"),
        tmp_path / "n1",
    )


@needs_strace
def test_a_failed_write_of_the_log_is_never_an_acknowledgement(tmp_path: Path) -> None:
    """A write to the log's WAL fails once, then the disk works again: what was acknowledged
    stays.
    """
    died_well(
        run(tmp_path / "n1", inject="pwrite64:error=EIO:when=41", only="log.db-wal"),
        tmp_path / "n1",
    )


@needs_strace
@pytest.mark.parametrize(
    ("only", "turns"), [("log.db-wal", 100), *later(("table.db-wal", 600), ("table.db", 600))]
)
def test_a_write_that_finds_no_room_now_and_then_is_tried_again(
    only: str, turns: int, tmp_path: Path
) -> None:
    """Every 97th write of a commit, a flush or a checkpoint."""
    inject = "pwrite64:error=ENOSPC:when=80+97"
    ran = run(tmp_path / "n1", inject=inject, only=only, memtable=0, turns=turns)

    assert ran.injected and not ran.failure and ran.durable == turns, ran.said
    survives(tmp_path / "n1", ran.durable)


@needs_strace
def test_a_commit_that_found_no_room_is_in_the_log_when_it_is_acknowledged(tmp_path):
    """No flush runs, so the table cannot make up for a batch that the log lacks."""
    inject, memtable = "pwrite64:error=ENOSPC:when=80+97", Settings().memtable_bytes
    ran = run(tmp_path / "n1", inject=inject, only="log.db-wal", memtable=memtable, turns=100)

    assert ran.injected and not ran.failure and ran.durable == 100, ran.said
    survives(tmp_path / "n1", ran.durable)


@needs_strace
def test_a_disk_that_stays_full_is_never_an_acknowledgement(tmp_path: Path) -> None:
    """Every write to the log from some point on fails, though the file system tells of room."""
    died_well(
        run(tmp_path / "n1", inject="pwrite64:error=ENOSPC:when=40+", only="log.db-wal"),
        tmp_path / "n1",
    )


@needs_strace
@pytest.mark.parametrize("only", ["table.db", *later("table.db-wal")])
@pytest.mark.parametrize(
    ("inject", "when"), [("fdatasync,fsync:error=EIO", 16), ("pwrite64:error=ENOSPC", 50)]
)
def test_a_failed_flush_or_checkpoint_of_the_table_stops_the_node(
    inject: str, when: int, only: str, tmp_path: Path
) -> None:
    """The table's file is written by checkpoints alone, whose errors SQLite by itself keeps silent
    about.

    A flush follows each. The open makes fewer than `when` of these calls in a thread, the flushes
    more.
    """
    when *= 2 if only.endswith("-wal") and "pwrite64" in inject else 1  # two calls for each page
    ran = run(tmp_path / "n1", inject=f"{inject}:when={when}+", only=only, memtable=0, turns=600)

    assert ran.injected
    assert ran.failure.startswith("failed:"), ran.said
    assert "table.db" in ran.failure
    assert ran.said.count("refused more") == 2, ran.said
    assert 0 < ran.durable < 600
    survives(tmp_path / "n1", ran.durable)


@needs_strace
@pytest.mark.parametrize("when", [1, 5, *later(2, 3, 4, 6, 8, 10, 13)])
def test_a_disk_that_fails_during_an_open_is_refused_or_outlived(when: int, tmp_path: Path) -> None:
    """The n-th sync of each thread, whatever file it is of, fails from then on: one sentence, never
    a hang.
    """
    ran = run(tmp_path / "n1", inject=f"fdatasync,fsync:error=EIO:when={when}+", turns=8)

    assert ran.injected
    assert ran.failure or ran.said[-1] == "closed", ran.said
    assert "took more" not in ran.said
    survives(tmp_path / "n1", ran.durable)


@pytest.fixture
def tiny_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of one megabyte."""
    place = tmp_path / "tiny"
    place.mkdir()
    mount = shutil.which("mount")
    if mount is None or os.geteuid() != 0:
        pytest.skip("only root may mount a tmpfs")
    done = subprocess.run(
        [mount, "-t", "tmpfs", "-o", "size=1m", "tmpfs", str(place)],
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        pytest.skip(f"a tmpfs cannot be mounted here: {done.stderr.strip()}")
    yield place
    subprocess.run(["umount", "-l", str(place)], check=True)


def test_a_commit_on_a_full_disk_waits_for_room_and_nothing_is_lost(tiny_disk: Path) -> None:
    """A real full disk, with a writer that heeds no watermark."""
    path = tiny_disk / "n1"
    with closing(SqliteEngine(path, "n1", "fsync", FLUSHING)) as engine:
        for turn in range(1, 3_000):
            engine.submit(
                turn, {b"k%04d" % turn: held(b"v" * 500, turn), b"last": held(b"%d" % turn, turn)}
            )
            while engine.durable() < turn and engine.fullness != EXHAUSTED:
                select.select([engine], [], [], 0.1)
            if engine.fullness == EXHAUSTED:
                break
        assert turn > 20 and engine.fullness == EXHAUSTED
        engine.submit(turn + 1, {b"large": held(bytes(900_000), turn + 1)})
        assert not eventually(lambda: engine.durable() > turn, 0.3)
        assert engine.get(b"k0001") is not None

        subprocess.run(["mount", "-o", "remount,size=8m", str(tiny_disk)], check=True)

        wait(engine, turn + 1)
        assert eventually(lambda: bool(engine.durable()) and not engine.fullness)
    survives(path, turn)


@pytest.mark.parametrize("shrinks", [True, False])
def test_the_space_of_deleted_keys_returns(shrinks: bool, tmp_path: Path, monkeypatch) -> None:
    """To the file system, many pages to a commit; or for new keys, in a table that was made without
    `auto_vacuum`.
    """
    commits, commit = [], Flusher._commit
    monkeypatch.setattr(Flusher, "_commit", lambda *args: commits.append(1) or commit(*args))
    path, keys = tmp_path / "n1", [b"k%03d" % n for n in range(600)]
    SqliteEngine(path, "n1", "fsync", Settings()).close()
    if not shrinks:
        with closing(sqlite3.connect(path / "table.db", isolation_level=None)) as table:
            table.executescript("PRAGMA auto_vacuum=NONE; VACUUM")
    with closing(SqliteEngine(path, "n1", "fsync", Settings(memtable_bytes=5_000_000))) as engine:

        def in_use() -> int:
            engine.durable()
            return (path / "table.db").stat().st_size - engine._space.reusable

        engine.submit(1, {key: held(Random(key).randbytes(10_000), 1) for key in keys})
        assert eventually(lambda: in_use() > 6_000_000)
        engine.submit(2, dict.fromkeys(keys, GONE))
        assert eventually(lambda: in_use() < 500_000)
        assert bool(engine._space.reusable) != shrinks and len(commits) < 200
