"""The time from the release of a lock until its waiter has it, beside `etcdctl lock`.

python -m bench locks [SAMPLES [ROUNDS]]
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from threading import Event

from bench.page import publish, table
from bench.results import in_turn, spread
from bench.systems import etcd_servers, kvnode
from kvctl import Client

METHOD = (
    "Each system has three servers, and one client waits for the lock. For the commands, a sample is the time "
    "from telling the holder's command to exit until the waiter's command prints a line. For Python, it is "
    "the time from `release` until the waiter's `acquire` returns. "
    "The figures are the median and range of {rounds} rounds of {samples} samples."
)
START_S, PAUSE_S = 1.0, 0.05
"""How long a new process, and a thread that has met the holder, get to begin waiting."""


def between_commands(lock: Sequence[str], folder: Path, count: int) -> Iterator[float]:
    """The hand-overs in milliseconds, along a chain of commands. lock: the words before the command."""
    with tempfile.TemporaryDirectory(dir=folder) as gates, ExitStack() as stack:

        def start(gate: Path) -> subprocess.Popen[bytes]:
            os.mkfifo(gate)
            words = [*lock, "sh", "-c", 'echo; read _ <"$0"', str(gate)]
            process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
            stack.enter_context(process)
            stack.callback(process.terminate)
            return process

        def await_line(process: subprocess.Popen[bytes]) -> None:
            if process.stdout is None or not process.stdout.readline():
                raise SystemExit(f"{' '.join(lock)} has ended without the lock")

        holder = start(Path(gates, "0"))
        await_line(holder)
        for number in range(count):
            waiter = start(Path(gates, str(number + 1)))
            time.sleep(START_S)
            began = time.perf_counter()
            Path(gates, str(number)).write_text("\n")
            await_line(waiter)
            yield (time.perf_counter() - began) * 1_000
            holder.wait()
            holder = waiter
        Path(gates, str(count)).write_text("\n")
        holder.wait()


def between_clients(endpoints: str, count: int) -> Iterator[float]:
    """The hand-overs in milliseconds, from one Python client to another."""
    with Client(endpoints) as first, Client(endpoints) as second, ThreadPoolExecutor(1) as thread:

        def wait(waiting: Event) -> float:
            lock = second.lock("bench")
            lock.acquire(lambda _: waiting.set())
            taken = time.perf_counter()
            lock.release()
            return taken

        for _ in range(count):
            waiting = Event()
            with first.lock("bench"):
                taken = thread.submit(wait, waiting)
                waiting.wait(10)
                time.sleep(PAUSE_S)
                began = time.perf_counter()
            yield (taken.result() - began) * 1_000


def main() -> None:
    """Measure the three in turn."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("samples", type=int, nargs="?", default=15)
    parser.add_argument("rounds", type=int, nargs="?", default=3)
    options = parser.parse_args()
    if not (shutil.which("etcd") and shutil.which("etcdctl")):
        raise SystemExit("this benchmark needs etcd and etcdctl on the PATH")
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        folder = Path(name)
        ours, theirs = kvnode(folder / "kvnode", stack).connect, etcd_servers(folder, stack)
        kvctl = sys.executable, "-m", "kvctl", "--connect", ours, "lock", "bench", "--"
        etcdctl = "etcdctl", "--endpoints", ",".join(theirs.addresses), "lock", "bench", "--"
        measures: dict[str, Callable[[int], Iterator[float]]] = {
            "`kvctl lock`": partial(between_commands, kvctl, folder),
            "`etcdctl lock`": partial(between_commands, etcdctl, folder),
            "`Client.lock`": partial(between_clients, ours),
        }
        runs: dict[str, list[list[float]]] = {each: [] for each in measures}
        for each in in_turn(list(measures), options.rounds):
            runs[each].append(list(measures[each](options.samples)))
    rows = [
        [each, spread(list(map(median, rounds)), 1), f"{max(map(max, rounds)):.1f}"]
        for each, rounds in runs.items()
    ]
    publish("locks", METHOD.format(**vars(options)), table(["", "median, ms", "slowest, ms"], rows))


if __name__ == "__main__":
    main()
