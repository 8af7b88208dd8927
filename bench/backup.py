"""`make bench-backup`: the time and memory of each direction, and what clients feel of a backup.

Promises: the commands are the real ones, and the backup that comes out of the cluster is the one that
went in, by its checksum. Never: times a restore beside clients: the cluster refuses them meanwhile.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random

import psutil

from bench.page import publish, table
from bench.systems import Running, kvnode
from kvctl import Client
from kvctl.backup.file import BackupSource, new_backup, open_backup
from kvctl.operate.bench import Bench, Plan
from kvnode.protocol.backup.restores import BackupEntry, BackupValue

KEYS, VALUE_BYTES = 1_000_000, 100
LOAD = Plan(op="mixed", rate=500, keys=2_000, duration_s=8)
RATES = ("20MB/s", "1MB/s")
LOOK_S = 0.05


def write_backup(path: Path, keys: int) -> None:
    """A backup in which every second key is strong. The values are random hex digits."""
    rng = Random(1)
    source = BackupSource(
        cluster="bench", taken_ms=0, version="", max_pair_bytes=10_000, nodes=(), absent=()
    )
    with new_backup(path) as writer:
        for number in range(keys):
            key, value = b"key:%010d" % number, rng.randbytes(VALUE_BYTES // 2).hex().encode()
            stored = BackupValue(value, 0, 0)
            entry = (
                BackupEntry(key, stored, ()) if number % 2 else BackupEntry(key, None, (stored,))
            )
            writer.add((entry,))
        writer.finish(source)


def start(cluster: Running, *words: object) -> subprocess.Popen[bytes]:
    """Start `kvctl backup ...`."""
    command = [sys.executable, "-m", "kvctl", "--connect", cluster.connect, "backup"]
    return subprocess.Popen([*command, *map(str, words)], stdout=subprocess.DEVNULL)


def timed(cluster: Running, keys: int, *words: object) -> list[str]:
    """A row of the first table: one command, run to its end."""
    nodes = [psutil.Process(pid) for pid in cluster.pids]
    cpu_s = sum(sum(node.cpu_times()[:2]) for node in nodes)
    began, process, peak = time.monotonic(), start(cluster, *words), 0
    watched = psutil.Process(process.pid)
    while process.poll() is None:
        with suppress(psutil.Error):
            peak = max(peak, watched.memory_info().rss)
        time.sleep(LOOK_S)
    took_s = time.monotonic() - began
    assert process.returncode == 0, words
    cpu_s = sum(sum(node.cpu_times()[:2]) for node in nodes) - cpu_s
    row = [f"`backup {words[0]}`", f"{took_s:.1f}", f"{keys / took_s:,.0f}", f"{peak / 1e6:.0f}"]
    print(*row, f"{cpu_s:.1f}", sep=" | ", file=sys.stderr)
    return [*row, f"{cpu_s:.1f}"]


def beside(bench: Bench, what: str, process: subprocess.Popen[bytes] | None = None) -> list[str]:
    """A row of the second table: the latency of clients while a command runs."""
    result = bench.run()
    if process is not None:
        if process.poll() is not None:
            what += " (it ended earlier)"
        process.terminate()
        process.wait()
    figures = (f"{ms:.1f}" for ms in result.latency.percentiles_ms((50, 99, 99.9)))
    return [what, *figures, str(result.errors.total())]


def main() -> None:
    """Measure, and write the section. The argument is the number of keys."""
    keys = int(sys.argv[1]) if len(sys.argv) > 1 else KEYS
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        given, taken = Path(directory, "given"), Path(directory, "taken")
        write_backup(given, keys)
        cluster = kvnode(Path(directory, "home"), stack)
        speeds = [
            timed(cluster, keys, "restore", given, "--yes"),
            timed(cluster, keys, "create", taken),
            timed(cluster, keys, "verify", taken),
        ]
        with open_backup(str(given)) as first, open_backup(str(taken)) as second:
            assert first.manifest.sha256 == second.manifest.sha256
        bench = Bench(stack.enter_context(Client(cluster.connect)), LOAD)
        bench.load()
        latencies = [beside(bench, "nothing")]
        for rate in RATES:
            process = start(cluster, "create", taken, "--yes", "--rate", rate)
            latencies.append(beside(bench, f"`backup create --rate {rate}`", process))
    publish(
        "Backup and restore",
        "bench-backup" + (f" FOR={keys}" if keys != KEYS else ""),
        f"Three nodes with {keys:,} keys of {VALUE_BYTES} bytes, half of them strong: "
        f"{first.manifest.counts.value_bytes / 1e6:.0f} MB, and a file of {first.size / 1e6:.0f} MB. "
        "One run.",
        table(("command", "seconds", "keys a second", "kvctl, MB", "CPU of the nodes, s"), speeds),
        f"Gets and puts at {LOAD.rate:.0f} a second, for {LOAD.duration_s:.0f} s. During a restore "
        "the cluster serves no clients.",
        table(("beside", "p50 ms", "p99 ms", "p99.9 ms", "failed"), latencies),
    )


if __name__ == "__main__":
    main()
