"""A flush leaves time to requests: when it begins, its bursts, and its rests."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.hashtree import HashTree, leaf_of
from kvnode.shell.disk.memtable import Memtable
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.sqlite.steps import Steps
from tests.conftest import eventually
from tests.harness.shell.sqlite import (
    NO_FLUSH,
    SMALL,
    opening,
    settle,
)
from tests.harness.shell.store import held


def test_nodes_that_get_the_same_writes_flush_at_different_times(tmp_path: Path) -> None:
    first_flush = set()
    for node in ("n1", "n2", "n3"):
        settings = Settings(memtable_bytes=20_000)
        with closing(SqliteEngine(tmp_path / node, node, "none", settings)) as engine:
            turn = 0
            while not engine.stats().counters["flushing"]:
                turn += 1
                engine.submit(turn, {b"%d" % turn: held(b"v")})
            first_flush.add(turn)
    assert len(first_flush) == 3


def test_no_part_of_a_flush_passes_over_all_keys_without_a_rest() -> None:
    """Its CPU time between two chances to rest, as a share of the whole. The keys are in the table
    already, so that the pass over their places makes no statement.
    """
    memtable, record = Memtable(), held(b"v")
    for number in range(40_000):
        key = b"%d" % (number * 7_919 % 40_000)
        memtable.records[key], memtable.replaced[key] = record, 1
        memtable.place(key, leaf_of(key))

    def bursts() -> list[float]:
        times = [time.thread_time()]
        for _ in Steps(1, 256, lambda: times.append(time.thread_time()), 0).of(
            memtable, HashTree(), {}
        ):
            times.append(time.thread_time())
        return [after - before for before, after in pairwise(times)]

    least = [min(burst) for burst in zip(bursts(), bursts(), bursts(), strict=True)]
    assert max(least) < sum(least) / 50


@pytest.mark.parametrize("read", [SqliteEngine.get, SqliteEngine.register])
def test_a_flush_rests_for_as_long_as_reads_come(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, read: Callable[[SqliteEngine, bytes], object]
) -> None:
    """One read comes during each of its first twenty rests. When no more come, it runs to its end."""
    with opening(tmp_path / "n1") as engine:
        rests: list[float] = []

        def rest(seconds: float) -> bool:
            if seconds != config.FORGET_PAUSE_S:
                rests.append(seconds)
                if len(rests) < 20:
                    read(engine, b"k")
            return False

        monkeypatch.setattr(config, "FLUSH_BURST_S", 0)
        monkeypatch.setattr(config, "FLUSH_ROWS", 5)
        monkeypatch.setattr(engine._flusher.stopping, "wait", rest)
        engine.submit(1, {b"k": held(bytes(9_000)), **{b"%d" % n: held(b"v") for n in range(100)}})
        settle(engine, 1)

        assert len(rests) == 20


@pytest.mark.parametrize(("memtables", "rests"), [(1.1, True), (2, False)])
def test_a_flush_that_begins_a_whole_memtable_late_does_not_rest(
    tmp_path, monkeypatch, memtables, rests
):
    with opening(tmp_path / "n1") as engine:
        waits = []
        monkeypatch.setattr(config, "FLUSH_BURST_S", 0)
        monkeypatch.setattr(engine._flusher.stopping, "wait", waits.append)
        engine.submit(1, {b"k": held(bytes(int(memtables * SMALL.memtable_bytes)))})
        settle(engine, 1)

        assert bool(set(waits) - {config.FORGET_PAUSE_S}) == rests


@pytest.mark.parametrize(
    ("slow", "fills", "rests"),
    [(0, 0, 1), (3, 0, 4), (99, 0, config.FLUSH_RESTS_MAX), (99, 0.5, 2)],
)
def test_a_flush_rests_again_while_commits_are_slow(tmp_path, monkeypatch, slow, fills, rests):
    """But not for ever, and not once the next memtable is full."""
    with opening(tmp_path / "n1") as engine:
        flusher, waits = engine._flusher, []

        def rest(seconds):
            waits.append(seconds)
            flusher.served = True
            flusher.fill += fills
            engine._log.slow_commits += len(waits) <= slow
            engine.durable()

        monkeypatch.setattr(config, "FLUSH_BURST_S", 0)
        monkeypatch.setattr(flusher.stopping, "wait", rest)
        flusher.served = flusher._flushing = True
        flusher._rest()

        assert len(waits) == rests


def test_commits_are_slow_until_their_time_has_become_the_usual_one(tmp_path):
    with opening(tmp_path / "n1") as engine:

        def slow_among(commits, took_us):
            before = engine._log.slow_commits
            for _ in range(commits):
                engine._log._count_commit(took_us)
            return engine._log.slow_commits - before

        assert slow_among(5_000, 2_000) == 0
        assert slow_among(100, 4_000) > 95
        slow_among(5_000, 4_000)
        assert slow_among(100, 4_000) == 0
        assert slow_among(100, 1_000) == 0


def test_keys_that_were_written_during_a_flush_leave_its_memtable_in_slices(tmp_path, monkeypatch):
    """Each key reads as its newest value after every slice, and from the cache in the end."""
    monkeypatch.setattr(config, "FORGET_ROWS", 10)
    keys = [b"%d" % n for n in range(100)]
    with opening(tmp_path / "n1", NO_FLUSH) as engine:
        engine.submit(1, dict.fromkeys(keys, held(b"old")))
        engine._freeze()
        engine.submit(2, dict.fromkeys(keys[:50], held(b"new", 2)))
        frozen, sizes = engine._layers.frozen, {100}

        def thawed():
            engine.durable()
            sizes.add(len(frozen.records))
            assert list(map(engine.get, keys)) == [held(b"new", 2)] * 50 + [held(b"old")] * 50
            return engine._layers.frozen is not frozen

        assert eventually(thawed, 20)
        assert sizes == set(range(50, 101, 10)) and len(engine._layers.cache) == 50
