"""`make bench-growth`: what a new key costs each engine as its table grows.

Promises: both engines get the same records and the default settings, each in a process of its own.
Never: counts the making of records.
"""

from __future__ import annotations

import resource
import tempfile
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from pathlib import Path

from bench.engines import Trial
from bench.page import publish, table

ENGINES = ("sqlite", "rocksdb")
SIZES = {190: (100_000, 300_000, 1_000_000, 2_000_000), 5_000: (20_000, 60_000, 200_000)}
"""The bytes of a value -> the numbers of keys at which the table is measured."""


class Growth(Trial):
    """One engine that is filled with random values of one size."""

    def __init__(self, name: str, value_bytes: int, path: Path) -> None:
        super().__init__(name, "random", 0, path)
        self._value_bytes = value_bytes

    def value(self) -> bytes:
        """The next value."""
        return self.rng.randbytes(self._value_bytes)

    def fill(self) -> list[tuple[str, str]]:
        """For each size the time of a key since the last one, and the bytes written to the disk for it."""
        steps = []
        with closing(self.open()) as engine:
            for keys in SIZES[self._value_bytes]:
                start, self.keys, before = self.keys, keys, _written()
                with self.timed("us", keys - start):
                    self.write(engine, start)
                each = (_written() - before) / (keys - start)
                steps.append((self.figures["us"], f"{each / 1e3:.1f}"))
        return steps


def _written() -> int:
    return 512 * resource.getrusage(resource.RUSAGE_SELF).ru_oublock


def measure(name: str, value_bytes: int) -> list[tuple[str, str]]:
    """The figures of one engine and one size of values."""
    with tempfile.TemporaryDirectory() as home, ProcessPoolExecutor(1) as pool:
        return pool.submit(Growth(name, value_bytes, Path(home)).fill).result()


def main() -> None:
    """Measure, and write the section."""
    rows = []
    for value_bytes, sizes in SIZES.items():
        found = [measure(name, value_bytes) for name in ENGINES]
        for keys, *steps in zip(sizes, *found, strict=True):
            times, written = zip(*steps, strict=True)
            rows.append((f"{keys:,} values of {value_bytes:,} B", *times, *written))
    head = [f"{name}, {unit}" for unit in ("us", "KB written") for name in ENGINES]
    publish(
        "growth",
        "One engine takes new keys in no order, with random values; one run. A row has the cost of each key "
        "since the row above: CPU time with the time on the clock in brackets, and what went to the disk.",
        table(("up to", *head), rows),
    )


if __name__ == "__main__":
    main()
