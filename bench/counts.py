"""`make bench-counts`: instructions, log bytes and syncs of one request, which repeat within 1 %.

    python -m bench.counts [--small] [--check | --record NAME] [--source DIR] [ROW ...]

`counts.json` has the records of each interpreter, oldest first. `--check` fails if a row needs over 5 %
more than in the latest one. For an interpreter without a record it also counts the commit that made the
latest record, and compares with that. `--source` counts the nodes of another checkout.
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
Instructions, log bytes and syncs for one request, of all nodes together: three, with 20,000 keys of 100 bytes
and 256 requests in flight. Redis commands use mode `strong`; "put" and "get" are the native client's.
Valgrind counts real nodes that take turns in one process, on a simulated clock, so the figures repeat within 1 %.
They leave out the kernel, ZeroMQ and the harness. The later flush to the table has its own column.
Counts of different interpreters do not compare. This one is {}."""


class Size(NamedTuple):
    """How much is measured."""

    keys: int
    requests: int
    rows: tuple[str, ...]


SIZES = {
    "full": Size(20_000, 4_096, tuple(WORKLOADS)),
    "small": Size(
        2_000, 1_024, ("GET", "GET, pipelines of 16", "SET", "SET, one in flight", "eventual put")
    ),
}

Counts = dict[str, list[float]]
"""Row -> the `COLUMNS` of one request, on all nodes together; or its `IN_SERIES`."""
COLUMNS = {"thousand instructions": 0, "thousand in the flush": 10, "log bytes": 5, "syncs": 0.01}
IN_SERIES = {"hops in series": 0.0, "syncs in series": 0.0}
"""Column -> by how much it may exceed the tolerance."""


def interpreter() -> str:
    """Names the build of this Python: another one runs other instructions."""
    flags = f"{sysconfig.get_config_var('CONFIG_ARGS')} {platform.python_compiler()}".split()
    build = zlib.crc32(" ".join(flag for flag in flags if "/" not in flag).encode())
    return f"CPython {platform.python_version()} {platform.machine()} {build:08x}"


def count(size: Size, source: Path, harness: Path = HERE) -> tuple[Counts, Counts]:
    """Run the rows under valgrind, and those of `series.py`."""
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        (home / "kvnode").symlink_to(source.resolve() / "kvnode")
        (home / "bench").symlink_to(harness)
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
        series = subprocess.check_output([sys.executable, "-m", "bench.series"], cwd=home)
    counts = {run["row"]: per_request(run, parts, size.keys) for run in map(json.loads, lines)}
    return counts, json.loads(series)


def count_recorded_commit(size: Size) -> Counts:
    """Count the commit that last changed the records, with this interpreter."""

    def git(*words: str) -> bytes:
        return subprocess.check_output(["git", *words], cwd=HERE.parent)

    if not (HERE.parent / ".git").exists() or b"true" in git(
        "rev-parse", "--is-shallow-repository"
    ):
        sys.exit(f"{interpreter()} has no record, so --check needs the repository's whole history")
    commit = git("log", "-1", "--format=%h", "--", str(RECORDS)).decode().strip()
    print(f"{interpreter()} has no record: comparing with commit {commit}.")
    with tempfile.TemporaryDirectory() as directory:
        archive = git("archive", commit, "kvnode", "bench")
        subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
        return count(size, Path(directory), Path(directory, "bench"))[0]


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
    instructions = parts[f"{run['row']}/requests"]
    return [
        round(instructions / requests / 1000, 1),
        round(flush / requests / 1000, 1),
        round(run["log"] / requests),
        round(run["syncs"] / requests, 3),
    ]


def regressions(counts: Counts, latest: Counts, columns: dict[str, float]) -> list[str]:
    """The rows that need more of anything than the record allows, or that it lacks."""
    unrecorded = [f"{row}: the latest record lacks it" for row in counts if row not in latest]
    return unrecorded + [
        f"{row}: {now} {column}, and {then} in the record"
        for row in counts.keys() & latest.keys()
        for column, now, then in zip(columns, counts[row], latest[row], strict=True)
        if now > then * TOLERANCE + columns[column]
    ]


def shown(counts: Counts, columns: dict[str, float]) -> str:
    """The table of a run."""
    rows = [[row, f"{first:.0f}", *map(str, others)] for row, (first, *others) in counts.items()]
    return table(("request", *columns), rows)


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
    counts, series = count(size, options.source)
    book = json.loads(RECORDS.read_text())
    tables, worse = [], []
    for results, records, columns in (
        (counts, book.setdefault(interpreter(), {}).setdefault(name, {}), COLUMNS),
        (series, book.setdefault("in series", {}), IN_SERIES),
    ):
        tables.append(shown(results, columns))
        if options.record:
            records.setdefault(options.record, {}).update(results)
        elif records:
            worse += regressions(results, next(reversed(records.values())), columns)
        elif options.check:
            worse += regressions(results, count_recorded_commit(size), columns)
        else:
            print(f"{interpreter()} has no record to compare with.")
    if options.small or options.rows or options.source != HERE.parent:
        print(*tables, sep="\n\n")
    else:
        publish("counts", METHOD.format(interpreter()), *tables)
    if options.record:
        text = json.dumps(book, indent=1)
        text = re.sub(r"\[[^]]*\]", lambda row: json.dumps(json.loads(row[0])), text)
        RECORDS.write_text(text + "\n")
    if options.check and worse:
        sys.exit("\n".join(worse))


if __name__ == "__main__":
    main()
