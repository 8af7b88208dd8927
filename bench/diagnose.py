"""`make bench-diagnose`: `kvctl diagnose --since 1d` beside `kvctl check`, with a full history.

Exits with 1 if it takes more than three times as long.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import reduce
from itertools import cycle, islice
from pathlib import Path
from statistics import median
from unittest.mock import patch

from msgspec.structs import replace

from bench.page import publish, table
from bench.results import in_turn, ratios, spread
from kvctl.client.admin.history import ClusterHistory, NodeHistory
from kvctl.scenarios.machines import temporary_cluster
from kvctl.testing.temporary import TemporaryCluster
from kvnode import config
from kvnode.protocol.history import pack_record
from kvnode.protocol.measurements import NodeSample, Timing
from kvnode.shell.history.archive import FILE, sample_record
from kvnode.shell.history.database import IDS_PER_MS, SAMPLE_SERIES, HistoryDatabase, StoredRecord
from kvnode.shell.history.summaries import summary
from tools.live.aws import client_environment
from tools.soak.load import running_load

NODES, ROUNDS, RATIO_MAX = 5, 7, 3
LOAD_S, LOAD_PER_S = 20, 150
DAY_MS, INCIDENT_EVERY_MS, INCIDENT_MS, ENTRY_EVERY_MS = 86_400_000, 7_200_000, 300_000, 5_000
CHECK, DIAGNOSE = "check", "diagnose --since 1d"
METHOD = f"""\
{NODES} nodes record {LOAD_S} s of clients of all protocols. Their samples, events and slow requests are
repeated to fill a day, with a slow disk every two hours.
Times are those of the whole command: the median of {ROUNDS} rounds, with its range.
`check` reads the last 15 minutes of the history for its notes."""


def record(cluster: TemporaryCluster) -> ClusterHistory:
    """The history of a short mixed load."""
    with (
        patch.dict(os.environ, client_environment(cluster.dynamodb_endpoint), clear=True),
        running_load([cluster.node(name) for name in cluster.nodes], LOAD_PER_S),
    ):
        time.sleep(LOAD_S)
        return cluster.client().admin.history(0)


def day_of_samples(
    samples: Sequence[NodeSample], end_ms: int, *, slow_disk: bool
) -> Iterator[StoredRecord]:
    """These samples again and again, and their summaries."""
    for series, step_s in zip(SAMPLE_SERIES, config.HISTORY_STEPS_S, strict=True):
        count = step_s // config.HISTORY_STEPS_S[0]
        pattern = samples if count == 1 else [reduce(summary, islice(cycle(samples), count))]
        step_ms = step_s * 1_000
        starts = range((end_ms - DAY_MS) // step_ms * step_ms, end_ms, step_ms)
        for since_ms, sample in zip(starts, cycle(pattern)):
            moved = replace(sample, since_ms=since_ms, until_ms=min(end_ms, since_ms + step_ms))
            if slow_disk and since_ms % INCIDENT_EVERY_MS < INCIDENT_MS:
                moved = replace(moved, syncs=Timing.of(10 * count, 1_500 * count, 150))
            yield sample_record(series, moved)


def write_day(file: Path, history: NodeHistory, *, slow_disk: bool) -> None:
    """Put a day before the history of a stopped node."""
    end_ms = history.samples[0].since_ms
    loaded = history.samples[-LOAD_S // config.HISTORY_STEPS_S[0] :]
    records = list(day_of_samples(loaded, end_ms, slow_disk=slow_disk))
    moments = range(end_ms - DAY_MS, end_ms, ENTRY_EVERY_MS)
    for series, entries in (("events", history.events), ("slow", history.slow)):
        for wall_ms, packed in zip(moments, cycle(map(pack_record, entries))):
            records.append(StoredRecord(series, wall_ms * IDS_PER_MS, wall_ms, packed))
    with closing(HistoryDatabase(file, config.HISTORY_BYTES)) as database:
        database.save(records, end_ms)


def kvctl(cluster: TemporaryCluster, line: str) -> str:
    """The output of a command, which may find the cluster degraded."""
    command = [sys.executable, "-m", "kvctl", *line.split(), "--connect", cluster.endpoints]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ran.returncode in (0, 10), ran.stdout + ran.stderr
    return ran.stdout


def main() -> int:
    """Measure, and write the section."""
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    times: dict[str, list[float]] = {CHECK: [], DIAGNOSE: []}
    with (
        temporary_cluster(NODES, 3, "", for_tests=True) as (started, _),
        closing(TemporaryCluster(started, 0)) as cluster,
    ):
        history = record(cluster)
        cluster.stop(cluster.nodes)
        files = {name: started.directory(name) / "data/history" / FILE for name in cluster.nodes}
        for name, file in files.items():
            write_day(file, history.nodes[name], slow_disk=name == "n3")
        megabytes = median(file.stat().st_size for file in files.values()) / 1e6
        cluster.heal()
        found = json.loads(kvctl(cluster, f"{DIAGNOSE} -o json"))["findings"]
        assert sum(finding["rule"] == "slow disk" for finding in found) > 1, "it saw no whole day"
        for line in in_turn(list(times), ROUNDS):
            began = time.perf_counter()
            kvctl(cluster, line)
            times[line].append((time.perf_counter() - began) * 1_000)
    ratio = ratios(times[DIAGNOSE], times[CHECK])
    columns = "history per node, MB", f"`{CHECK}`, ms", f"`{DIAGNOSE}`, ms", "ratio"
    row = f"{megabytes:.0f}", spread(times[CHECK]), spread(times[DIAGNOSE]), spread(ratio, 2)
    publish("diagnose", METHOD, table(columns, [row]))
    return 0 if median(ratio) <= RATIO_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
