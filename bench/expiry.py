"""`make bench-expiry`: twenty minutes of 1,000 new keys a second that expire, as sessions do.

Promises: prints rows, disk and memory of a node as they develop, and exits with 1 unless all three
level off at the rate that was asked for. Never: reads a key: only the nodes' own sweep finds the
expired ones.

    python -m bench.expiry [SECONDS [RATE [ENGINE]]]
"""

from __future__ import annotations

import secrets
import selectors
import socket
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import psutil

from bench.page import publish
from bench.plotting import plotted
from bench.systems import VALUE, kvnode
from kvctl import Client

SECONDS, RATE, TTL_S = 1_200, 1_000, 5
SETTINGS = "write_deadline_ms = 5000\ngrace_ms = 10000\n"
CONNECTIONS = 300
"""Each has one command in flight."""
SAMPLES, LINES = 200, 20
"""Looks at the nodes during a run, and lines of the curve. A line shows the highest of its looks."""
GROWTH_MAX = 1.1
"""A figure has levelled off if the last quarter of the run exceeds the rest by no more than this."""


class Sample(NamedTuple):
    """The fullest node at one moment."""

    seconds: float
    written: int
    keys: int
    rows: int
    disk_mb: float
    memory_mb: float
    cpu_s: float
    """Of all nodes together, since their start."""


class Sessions:
    """Redis clients that set new keys with random names, at a fixed rate."""

    def __init__(self, addresses: Sequence[str], stack: ExitStack, rate: int) -> None:
        self._rate = rate
        self._selector = stack.enter_context(selectors.DefaultSelector())
        self._idle: list[socket.socket] = []
        for number in range(CONNECTIONS):
            host, _, port = addresses[number % len(addresses)].rpartition(":")
            self._idle.append(stack.enter_context(socket.create_connection((host, int(port)))))
            self._selector.register(self._idle[-1], selectors.EVENT_READ)
        self._next = time.monotonic()
        self.written = self.errors = 0

    def run_until(self, end: float) -> None:
        """Send what is due. Commands that are more than a second late are left out."""
        while (now := time.monotonic()) < end:
            self._next = max(self._next, now - 1)
            while self._idle and self._next <= now:
                command = f"SET session:{secrets.token_hex(8)} {VALUE} EX {TTL_S}\r\n"
                self._idle.pop(0).sendall(command.encode())
                self._next += 1 / self._rate
            for ready, _ in self._selector.select(0.005):
                connection = ready.fileobj
                assert isinstance(connection, socket.socket)
                if not (reply := connection.recv(4_096)):
                    raise ConnectionError("a node has closed its connection")
                self.written += reply.startswith(b"+OK")
                self.errors += reply.startswith(b"-")
                if reply.endswith(b"\n"):
                    self._idle.append(connection)


def samples(client: Client, load: Sessions, seconds: float, pids: list[int]) -> Iterator[Sample]:
    """Run the load, and look at the nodes at even intervals."""
    began = time.monotonic()
    for number in range(1, SAMPLES + 1):
        load.run_until(began + seconds * number / SAMPLES)
        reports = [report for report in client.admin.status().reports if report is not None]
        yield Sample(
            seconds=time.monotonic() - began,
            written=load.written,
            keys=max(report.keys for report in reports),
            rows=max(report.counters["registers"] for report in reports),
            disk_mb=max(report.disk_bytes for report in reports) / 1e6,
            memory_mb=max(report.rss_bytes for report in reports) / 1e6,
            cpu_s=sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids),
        )


def highest(some: Sequence[Sample]) -> Sample:
    """The highest value of each figure."""
    return Sample._make(map(max, zip(*some, strict=True)))


def main() -> int:
    """Measure, and print the curve. A run of the full length and rate writes its section."""
    given = sys.argv[1:] + [str(SECONDS), str(RATE), "sqlite"][len(sys.argv) - 1 :]
    seconds, rate, engine = int(given[0]), int(given[1]), given[2]
    head = ("second", "keys written", "live keys", "rows", "disk, MB", "memory, MB", "all CPU, s")
    seen: list[Sample] = []
    curve: dict[int, dict[str, float]] = {}
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        settings = Path(home, "settings.toml")
        settings.write_text(SETTINGS)
        running = kvnode(Path(home), stack, "--config", str(settings), "--engine", engine)
        client = stack.enter_context(Client(running.connect))
        load = Sessions(running.addresses, stack, rate)
        print(*(f"{name:>13}" for name in head))
        for sample in samples(client, load, seconds, running.pids):
            seen.append(sample)
            if len(seen) % (SAMPLES // LINES) == 0:
                line = highest(seen[-SAMPLES // LINES :])
                print(*(f"{figure:>13,.0f}" for figure in line), flush=True)
                curve[round(line.seconds)] = dict(zip(head[1:], line[1:], strict=True))
    before, last = highest(seen[: -SAMPLES // 4]), highest(seen[-SAMPLES // 4 :])
    growth = {
        "rows": last.rows / before.rows,
        "disk": last.disk_mb / before.disk_mb,
        "memory": last.memory_mb / before.memory_mb,
    }
    verdict = (
        f"{load.written / seconds:,.0f} keys a second were written, with {load.errors} errors. "
        "The peak of the last quarter, to that of the rest:\n"
        + ", ".join(f"{name} {ratio:.2f}" for name, ratio in growth.items())
        + "."
    )
    if (seconds, rate, engine) == (SECONDS, RATE, "sqlite"):
        method = (
            f"Three nodes get {rate:,} `SET` a second on {CONNECTIONS} connections, each of a new key with "
            f"{len(VALUE)} bytes and "
            f"`EX {TTL_S}`. Nobody reads them.\nThe grace is 10 s. A point has the highest figures of "
            "any node since the last one. Rows include tombstones."
        )
        publish("expiry", method, plotted("expiry", "second", curve), verdict)
    else:
        print(verdict)
    return int(max(growth.values()) > GROWTH_MAX or load.written < 0.95 * rate * seconds)


if __name__ == "__main__":
    sys.exit(main())
