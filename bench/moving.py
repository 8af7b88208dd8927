"""An import from Redis and from its RDB file, beside `kvctl import` of the same strong keys.

python -m bench moving [KEYS [ROUNDS]]
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from random import Random
from typing import NamedTuple

import psutil
import redis

from bench import moving_large
from bench.large.site import Site
from bench.page import publish, table
from bench.results import in_turn, ratios, spread
from tools.live.redis_server import redis_server

KEYS, ROUNDS, VALUE_BYTES, SAMPLE_S = 100_000, 2, 100, 0.05
BASELINE = "JSON Lines"


class ImportRun(NamedTuple):
    """What one import took."""

    copy_s: float
    total_s: float
    peak_mb: float


def sources(folder: Path, url: str, count: int) -> dict[str, str]:
    """Give the Redis and two files so many keys. Returns the argument of each import."""
    rng = Random(1)
    pairs = {f"key:{number}": rng.randbytes(VALUE_BYTES // 2).hex() for number in range(count)}
    with redis.Redis.from_url(url) as client:
        client.mset(pairs)
        client.save()
    lines = (
        json.dumps({"key": key, "value": value, "register": True}) for key, value in pairs.items()
    )
    (folder / "keys.jsonl").write_text("\n".join(lines))
    return {BASELINE: f"{folder}/keys.jsonl", "URL": url, "RDB file": f"{folder}/dump.rdb"}


def imported(source: str, count: int) -> ImportRun:
    """Import into three new nodes."""
    line = [sys.executable, "-m", "kvctl", "-o", "json", "--timeout", "10s", "import", source]
    peak = 0
    with tempfile.TemporaryDirectory() as folder:
        site = Site(Path(folder))
        try:
            site.up()
            with psutil.Popen(line, env=site.env, stdout=subprocess.PIPE) as process:
                while process.poll() is None:
                    peak = max(peak, process.memory_info().rss)
                    time.sleep(SAMPLE_S)
                result = json.load(process.stdout)
        finally:
            site.down()
    assert count in (result.get("imported"), result.get("equal")), result
    return ImportRun(
        result.get("copy_ms", result["took_ms"]) / 1000, result["took_ms"] / 1000, peak / 1e6
    )


def main(count: int = KEYS, rounds: int = ROUNDS) -> None:
    """Measure, and publish the result."""
    runs: defaultdict[str, list[ImportRun]] = defaultdict(list)
    with tempfile.TemporaryDirectory() as folder, redis_server(Path(folder)) as url:
        tenth = count // 10
        small = {
            name: imported(each, tenth) for name, each in sources(Path(folder), url, tenth).items()
        }
        arguments = sources(Path(folder), url, count)
        for name in in_turn(list(arguments), rounds):
            runs[name].append(imported(arguments[name], count))
    rates = {name: [count / run.copy_s for run in runs[name]] for name in runs}
    rows = []
    for name in arguments:
        peak_mb = max(run.peak_mb for run in runs[name])
        speed = spread(rates[name]), spread(ratios(rates[name], rates[BASELINE]), 2)
        memory = f"{peak_mb:.0f} MB", f"{peak_mb / small[name].peak_mb:.2f}"
        rows.append((name, *speed, spread([run.total_s for run in runs[name]], 1), *memory))
    columns = "source", "keys/s", "relative", "seconds in all", "kvctl's memory"
    publish(
        "moving",
        f"`kvctl import` writes {count:,} strong keys with values of {VALUE_BYTES} B into three new nodes, in "
        f"{rounds} interleaved rounds. kvctl checks a file before it imports it. "
        "After an import from a Redis URL or an RDB file, it also compares the keys with their source. "
        "The rate includes the check but not the comparison, and the seconds include both. "
        "The column `relative` divides the rate by that of JSON Lines. "
        "The last column divides kvctl's peak memory by that of an import of a tenth of the keys.",
        table((*columns, "relative to a tenth of the keys"), rows),
        samples={"keys/s": rates},
    )
    moving_large.main(10 * count)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
