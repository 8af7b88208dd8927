"""`make bench-counts`: instructions, log bytes and syncs of one request, which repeat within 1 %.

    python -m bench.counts [--small] [--check | --record NAME] [--source DIR] [ROW ...]

`counts.json` has the records of each interpreter, oldest first. `--check` fails if a row needs over 5 %
more than in the latest one. `--source` counts the nodes of another checkout.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import platform
import re
import subprocess
import sys
import sysconfig
import tempfile
import zlib
from pathlib import Path
from typing import Any, NamedTuple

from bench.counted import WORKLOADS
from bench.page import publish, table

HERE = Path(__file__).parent
RECORDS = HERE / "counts.json"
TOLERANCE = 1.05
METHOD = """\
Instructions, log bytes and syncs for one request, of all nodes together: three, with 100,000 keys of 100 bytes
and 256 requests in flight. The doors are `strong`; "put" and "get" are the native client's. Valgrind counts real
nodes that take turns in one process, on a simulated clock, so the figures repeat within 1 %. They include the
flush, but neither the kernel nor ZeroMQ.
Counts of different interpreters do not compare. This one is {}."""


class Size(NamedTuple):
    """How much is measured."""

    keys: int
    requests: int
    rows: tuple[str, ...]


SIZES = {
    "full": Size(100_000, 8_192, tuple(WORKLOADS)),
    "small": Size(
        2_000, 1_024, ("GET", "GET, pipelines of 16", "SET", "SET, one in flight", "eventual put")
    ),
}

Counts = dict[str, list[float]]
"""Row -> thousand instructions, log bytes and syncs of one request, on all nodes together."""


def interpreter() -> str:
    """Names the build of this Python: another one runs other instructions."""
    flags = f"{sysconfig.get_config_var('CONFIG_ARGS')} {platform.python_compiler()}".split()
    build = zlib.crc32(" ".join(flag for flag in flags if "/" not in flag).encode())
    return f"CPython {platform.python_version()} {platform.machine()} {build:08x}"


def count(size: Size, source: Path) -> Counts:
    """Run the rows under valgrind."""
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        (home / "kvnode").symlink_to(source.resolve() / "kvnode")
        (home / "bench").symlink_to(HERE)
        subprocess.run(
            ["cc", "-shared", "-fPIC", "-o", home / "m.so", HERE / "marks.c"], check=True
        )
        valgrind = "valgrind -q --tool=callgrind --instr-atstart=no --callgrind-out-file=part"
        program = f"-m bench.counted ./m.so {size.keys} {size.requests}"
        lines = subprocess.run(
            [*valgrind.split(), sys.executable, *program.split(), *size.rows],
            cwd=home,
            env=os.environ | {"PYTHONHASHSEED": "0"},
            stdout=subprocess.PIPE,
            check=True,
        ).stdout.splitlines()
        parts = dict(map(part_in, home.glob("part.*")))
    return {run["row"]: per_request(run, parts, size.keys) for run in map(json.loads, lines)}


def part_in(dump: Path) -> tuple[str, int]:
    """The name of a counted part, and its instructions."""
    text = dump.read_text(errors="replace")
    name, total = re.search(r"Client Request: (.*)", text), re.search(r"\ntotals: (\d+)", text)
    assert name and total, f"{dump} is no dump of callgrind"
    return name[1], int(total[1])


def per_request(run: dict[str, Any], parts: dict[str, int], keys: int) -> list[float]:
    """The counts of one request.

    A run fills only part of a memtable. In a whole one more writes replace each other, so the flush
    counts by the rows that a request leaves to be flushed there.
    """
    requests, flush = run["requests"], parts.get(f"{run['row']}/flush", 0)
    if flush and (cycle := requests / run["fill"]) > requests:
        flush *= math.expm1(-cycle / keys) / cycle / (math.expm1(-requests / keys) / requests)
    instructions = parts[f"{run['row']}/requests"] + flush
    return [
        round(instructions / requests / 1000, 1),
        round(run["log"] / requests),
        round(run["syncs"] / requests, 3),
    ]


def regressions(counts: Counts, latest: Counts) -> list[str]:
    """The rows that need more instructions, log or syncs than the record allows."""
    return [
        f"{row}: {now} {what}, and {then} in the record"
        for row in counts.keys() & latest.keys()
        for what, now, then, least in zip(
            ("thousand instructions", "log bytes", "syncs"),
            counts[row],
            latest[row],
            (0, 5, 0.01),
            strict=True,
        )
        if now > then * TOLERANCE + least
    ]


def shown(counts: Counts, baseline: Counts) -> str:
    """The table of a run, beside the first record."""
    rows = [
        [
            row,
            f"{kilo:.0f}",
            f"{kilo / baseline[row][0]:.2f}" if row in baseline else "",
            log,
            syncs,
        ]
        for row, (kilo, log, syncs) in counts.items()
    ]
    head = "request", "thousand instructions", "to 0.2.0", "log bytes", "syncs"
    return table(head, [list(map(str, row)) for row in rows])


def main() -> None:
    """Count, print, and check or record."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*")
    parser.add_argument("--small", action="store_true")
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--record", metavar="NAME")
    parser.add_argument("--source", type=Path, default=HERE.parent)
    options = parser.parse_args()
    if unknown := set(options.rows) - WORKLOADS.keys():
        parser.error(f"there is no row {min(unknown)!r}, only {list(WORKLOADS)}")
    name = "small" if options.small else "full"
    size = SIZES[name]._replace(rows=tuple(options.rows) or SIZES[name].rows)
    counts = count(size, options.source)
    book = json.loads(RECORDS.read_text())
    records: dict[str, Counts] = book.setdefault(interpreter(), {}).setdefault(name, {})
    figures = shown(counts, next(iter(records.values()), {}))
    if options.small or options.rows or options.source != HERE.parent:
        print(figures)
    else:
        publish("Instructions", "bench-counts", METHOD.format(interpreter()), figures)
    if options.record:
        records.setdefault(options.record, {}).update(counts)
        text = json.dumps(book, indent=1)
        RECORDS.write_text(re.sub(r"\[\s+(.*)\s+(.*)\s+(.*)\s+\]", r"[\1 \2 \3]", text) + "\n")
    elif not records:
        print(f"{interpreter()} has no record to compare with.")
    elif options.check and (worse := regressions(counts, next(reversed(records.values())))):
        sys.exit("\n".join(worse))


if __name__ == "__main__":
    main()
