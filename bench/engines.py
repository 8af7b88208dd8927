"""`make bench-engines`: the engines sqlite and rocksdb side by side, without a node around them.

Promises: both get the same records and the default settings, each in a process of its own. CPU time
counts all threads, so flushes too. Never: counts the making of records.

    python -m bench.engines [KEYS]
"""

from __future__ import annotations

import os
import random
import resource
import select
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import psutil

from bench.page import publish, table
from kvnode.config import Settings
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.order import span_after
from kvnode.core.values.versions import held_of
from kvnode.protocol.types import Version
from kvnode.shell.disk.memtable import EMPTY
from kvnode.shell.engines import open_engine
from kvnode.shell.sqlite.engine import SqliteEngine

KEYS, TURN_KEYS, READS, PAGE = 300_000, 250, 10_000, 100
DOCUMENT = (
    b'{"id":%d,"name":"user%06d","email":"user%06d@example.com","plan":"%s","active":true,'
    b'"created_at":%d,"address":{"street":"%d Main Street","zip":"%05d"},"visits":%d}'
)


def document(rng: random.Random) -> bytes:
    """JSON of about 190 bytes."""
    draw = rng.randrange
    user, plan = draw(10**6), rng.choice((b"free", b"team", b"business"))
    return DOCUMENT % (
        draw(10**9),
        user,
        user,
        plan,
        draw(10**10),
        draw(999),
        draw(10**5),
        draw(99),
    )


VALUES: dict[str, Callable[[random.Random], bytes]] = {
    "random": lambda rng: rng.randbytes(190),
    "JSON": document,
}


def key_of(number: int) -> bytes:
    """A key that sorts far from the one before."""
    return b"user:%08x" % (number * 2654435761 % 2**32)


class Trial:
    """One engine with one kind of values."""

    def __init__(self, name: str, values: str, keys: int, path: Path) -> None:
        self.name, self.values, self.keys, self.path = name, values, keys, path
        self.rng = random.Random(1)
        self.figures: dict[str, str] = {}
        self.turn = 0
        self.making_s = 0.0

    def open(self) -> SqliteEngine:
        """Start the engine."""
        engine = open_engine(self.name, self.path, "n1", "fsync", Settings())
        assert isinstance(engine, SqliteEngine)
        return engine

    @contextmanager
    def timed(self, what: str, count: int) -> Iterator[None]:
        """Note the microseconds of CPU and of the clock for each of so many things."""
        self.making_s, cpu, wall = 0, time.process_time(), time.perf_counter()
        yield
        took = time.process_time() - cpu, time.perf_counter() - wall
        self.figures[what] = "{:,.1f} ({:,.1f})".format(
            *((s - self.making_s) / count * 1e6 for s in took)
        )

    def value(self) -> bytes:
        """The next value."""
        return VALUES[self.values](self.rng)

    def write(self, engine: SqliteEngine, start: int = 0) -> None:
        """Write every key from this number on, and have all of them flushed."""
        for first in range(start, self.keys, TURN_KEYS):
            began, writes = time.thread_time(), {}
            self.turn += 1
            for number in range(first, min(first + TURN_KEYS, self.keys)):
                actor, value = self.rng.getrandbits(63), self.value()
                version = Version(actor, 2**50 + self.turn * 9973 + number, {}, value)
                writes[key_of(number)] = held_of((version,), actor)
            self.making_s += time.thread_time() - began
            engine.submit(self.turn, writes)
            while engine.durable() < self.turn or engine.behind:
                select.select([engine], [], [], 0.1)
        # An engine has no call for this. Without it the figures would depend on where a flush began.
        while engine._layers.frozen is not EMPTY or engine._layers.memtable.records:
            if engine._layers.frozen is EMPTY:
                engine._freeze()
            select.select([engine], [], [], 0.01)
            engine.durable()

    def files(self) -> list[Path]:
        """The files of the table."""
        return [f for f in (*self.path.glob("table*"), *self.path.glob("table*/*")) if f.is_file()]

    def evict(self) -> None:
        """Take the table out of the kernel's cache."""
        for file in self.files():
            with file.open("rb") as opened:
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def writes(self) -> dict[str, str]:
        """The figures of filling the directory, and of writing all of it again."""
        with closing(self.open()) as engine:
            for what in ("new keys", "overwrites"):
                with self.timed(f"{what}, us each", self.keys):
                    self.write(engine)
                size = sum(file.stat().st_size for file in self.files())
                self.figures[f"table after {what}, MB"] = f"{size / 1e6:.0f}"
        used = resource.getrusage(resource.RUSAGE_SELF)
        self.figures["written to the disk, MB"] = f"{used.ru_oublock * 512 / 1e6:,.0f}"
        self.figures["most memory, MB"] = f"{used.ru_maxrss * 1024 / 1e6:.0f}"
        return self.figures

    def reads(self) -> dict[str, str]:
        """The figures of starting again, and of reading."""
        some = [key_of(number) for number in self.rng.sample(range(self.keys), 2 * READS)]
        self.evict()
        before = psutil.Process().io_counters().read_bytes
        with self.timed("start, ms", 1000):
            engine = self.open()
        read = psutil.Process().io_counters().read_bytes - before
        self.figures["read by the start, MB"] = f"{read / 1e6:.0f}"
        with closing(engine):
            self.evict()
            with self.timed("get from the disk, us", READS // 10):
                assert all(map(engine.get, some[: READS // 10]))
            for file in self.files():
                with file.open("rb") as opened:
                    while opened.read(1 << 20):
                        pass
            for what in ("the kernel's cache", "the node's cache"):
                with self.timed(f"get from {what}, us", READS):
                    assert all(map(engine.get, some[READS:]))
            with self.timed("get of an absent key, us", READS):
                assert not any(engine.get(key + b"?") for key in some[READS:])
            with self.timed(f"scan of {PAGE} keys, us", READS // 20):
                for key in some[: READS // 20]:
                    engine.rows_between(span_after(key, b""), PAGE, registers=False)
            with self.timed("leaf of the hash tree, us", READS):
                assert all(map(engine.leaf, sorted(map(leaf_of, some[:READS]))))
        return self.figures


def measure(name: str, values: str, keys: int) -> dict[str, str]:
    """All figures of one trial."""
    with (
        tempfile.TemporaryDirectory() as home,
        ProcessPoolExecutor(1, max_tasks_per_child=1) as pool,
    ):
        trial = Trial(name, values, keys, Path(home))
        return pool.submit(trial.writes).result() | pool.submit(trial.reads).result()


def main() -> None:
    """Measure, and write the section."""
    keys = int(sys.argv[1]) if len(sys.argv) > 1 else KEYS
    found = {
        f"{name}, {values}": measure(name, values, keys)
        for values in VALUES
        for name in ("sqlite", "rocksdb")
    }
    rows = [(what, *(each[what] for each in found.values())) for what in found["sqlite, JSON"]]
    publish(
        "engines",
        f"One engine writes {keys:,} keys in no order, with values of 190 bytes, then writes them\n"
        "again, starts anew with nothing to replay, and reads. Times are CPU time, with the time on\n"
        f"the clock in brackets. The load of the machine was {os.getloadavg()[0]:.1f}.",
        table(("figure", *found), rows),
    )


if __name__ == "__main__":
    main()
