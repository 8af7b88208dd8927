"""Below durability `fsync`: what a power cut takes is known at the next start, and nobody's vote is
in it.
"""

from __future__ import annotations

import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from kvnode.core.values.store import CUT, Aside
from kvnode.shell.disk import directory
from kvnode.shell.disk.directory import LOG_PAGE_BYTES
from kvnode.shell.disk.wal import FRAME_HEADER_BYTES, wal_frames
from kvnode.shell.store import StoreFailed
from tests.harness.shell.sqlite import NO_FLUSH, TURNS, keys, opened, written
from tests.harness.shell.store import held, wait


@pytest.fixture
def new_life(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[], object]:
    """Makes the machine another one that has started since."""
    boot_id = tmp_path / "boot_id"
    boot_id.write_text("first")
    monkeypatch.setattr(directory, "BOOT_ID", boot_id)
    return lambda: boot_id.write_text("second")


def lose_a_page(copy: Path) -> None:
    """Of the log, in its middle; what was written after it had come to the disk before it."""
    wal = copy / "log.db-wal"
    commits = wal_frames(wal).commits[1:]  # the first has the facts of a new directory
    data = bytearray(wal.read_bytes())
    step = FRAME_HEADER_BYTES + LOG_PAGE_BYTES
    at = 32 + (commits[len(commits) // 2] - 1) * step
    data[at : at + step] = bytes(step)
    wal.write_bytes(data)


@pytest.mark.parametrize("durability", ["os", "none"])
def test_after_a_power_cut_the_log_is_read_as_far_as_it_goes_and_the_node_is_told(
    durability: str, tmp_path: Path, new_life: Callable[[], object]
) -> None:
    """Commits come to the disk in any order: what is behind a gap is lost, and no reason to give up
    the rest.
    """
    copy = written(tmp_path / "n1", durability)
    lose_a_page(copy)
    new_life()
    for boot in (2, 3):
        with closing(opened(copy, NO_FLUSH, durability)) as engine:
            assert 0 < keys(engine) < TURNS
            assert engine.fact(CUT) == b"2", boot


def test_at_fsync_a_gap_in_the_log_is_damage_in_every_life_of_the_machine(
    tmp_path: Path, new_life: Callable[[], object]
) -> None:
    """Each commit was synced before the next began."""
    copy = written(tmp_path / "n1", "fsync")
    lose_a_page(copy)
    new_life()
    with pytest.raises(StoreFailed, match="damaged before its end"):
        opened(copy, NO_FLUSH, "os")


def test_what_the_kernel_was_handed_outlives_the_process_but_not_the_machine(
    tmp_path: Path, new_life: Callable[[], object]
) -> None:
    """Killed at `os`: nothing is lost, and a gap is damage. Killed at `none`: acknowledged ones may
    be.
    """
    at_os, at_none = written(tmp_path / "a" / "n1", "os"), written(tmp_path / "b" / "n1", "none")
    damaged = at_os.with_name("damaged")
    shutil.copytree(at_os, damaged)
    lose_a_page(damaged)
    with pytest.raises(StoreFailed, match="damaged before its end"):
        opened(damaged, NO_FLUSH, "os")
    with closing(opened(at_none, NO_FLUSH, "fsync")) as engine:
        assert (keys(engine), engine.fact(CUT)) == (TURNS, b"2")
    with closing(opened(at_os, NO_FLUSH, "os")) as engine:
        assert (keys(engine), engine.fact(CUT)) == (TURNS, b"")
    new_life()
    with closing(opened(at_os, NO_FLUSH, "os")) as engine:
        assert (keys(engine), engine.fact(CUT)) == (TURNS, b""), "it was closed: all was synced"


def test_at_durability_none_a_turn_with_a_promise_waits_for_the_disk(tmp_path: Path) -> None:
    """Records are acknowledged from memory; a promise binds its node over a crash."""
    with closing(opened(tmp_path / "n1", NO_FLUSH, "none")) as engine:
        with closing(sqlite3.connect(tmp_path / "n1" / "log.db", isolation_level=None)) as other:
            other.execute("BEGIN IMMEDIATE")
            engine.submit(1, {b"k": held(b"v")})
            assert engine.durable() == 1
            engine.submit(2, {}, Aside({}, {}, {b"r": b""}))
            engine.submit(3, {b"k": held(b"w", 2)})
            assert engine.durable() == 1
            other.execute("ROLLBACK")
        wait(engine, 3)
