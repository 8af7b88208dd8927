"""`kvctl backup restore --merge` beside `kvctl import` of the same keys, on three nodes.

    python -m bench merge [KEYS [ROUNDS]]

Processor time is that of kvctl and the nodes together. Each run writes to keys that were just deleted.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from random import Random

from bench.results import in_turn, ratios, spread
from kvctl import Client, KvError
from kvctl.testing import cluster

KEYS, ROUNDS, VALUE_BYTES = 20_000, 3, 100


def processor_s(pids: list[int]) -> float:
    """The processor time of these processes, and of the children that have ended."""
    stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    ticks = sum(int(fields[11]) + int(fields[12]) for fields in stats)
    times = os.times()
    return ticks / os.sysconf("SC_CLK_TCK") + times.children_user + times.children_system


def delete_all(client: Client, keys: list[str]) -> None:
    """Delete the keys, which must all be there."""
    assert sum(1 for _ in client.scan()) == len(keys)
    assert not any(isinstance(reply, KvError) for reply in client.delete_many(keys).values())


def measure(mode: str, count: int, rounds: int) -> None:
    """Print the figures for keys of one mode."""
    with cluster(3) as nodes, tempfile.TemporaryDirectory() as folder:

        def kvctl(*words: str) -> None:
            line = [sys.executable, "-m", "kvctl", "--connect", nodes.endpoints, "--timeout", "10s"]
            env = os.environ | {"KVCTL_HOME": folder}
            subprocess.run([*line, *words], env=env, check=True, capture_output=True)

        client, rng = nodes.client(timeout=10), Random(1)
        keys = [f"key:{number}" for number in range(count)]
        client.put_many(
            {key: rng.randbytes(VALUE_BYTES // 2).hex().encode() for key in keys}, mode=mode
        )
        kvctl("export", "--file", f"{folder}/export")
        kvctl("backup", "create", f"{folder}/backup")
        commands = {
            "import": ("import", f"{folder}/export"),
            "merge": ("backup", "restore", f"{folder}/backup", "--merge", "--yes"),
        }
        pids = [report.pid for report in client.admin.status(5).reports if report]
        used: defaultdict[str, list[float]] = defaultdict(list)
        elapsed: defaultdict[str, list[float]] = defaultdict(list)
        for name in in_turn(list(commands), rounds):
            delete_all(client, keys)
            before, started = processor_s(pids), time.monotonic()
            kvctl(*commands[name])
            used[name].append(processor_s(pids) - before)
            elapsed[name].append(time.monotonic() - started)
    for what, times in ("processor time", used), ("elapsed time", elapsed):
        print(
            f"{count:,} {mode} keys, {what}: import {spread(times['import'], 2)} s, "
            f"merge {spread(times['merge'], 2)} s, "
            f"relative speed {spread(ratios(times['import'], times['merge']), 2)}"
        )


def main(count: int = KEYS, rounds: int = ROUNDS) -> None:
    """Measure both modes."""
    for mode in "eventual", "strong":
        measure(mode, count, rounds)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
