"""The faults that real servers get, and the means that are the same for kvnode and etcd."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Literal, NamedTuple

from bench.faults.workloads import DISK_MS, NETWORK_MS

SHORT_S, SICK_S = 5, 12


class Fault(NamedTuple):
    """One row of a table of faults."""

    name: str
    kind: Literal["killed", "paused", "network", "disk", "restarted"]
    delay_ms: int = 0
    seconds: float = SHORT_S


SICKNESSES = (
    Fault("network 5 s late", "network", 5_000, SICK_S),
    Fault("disk hangs for 10 s a sync", "disk", 10_000, SICK_S),
)
"""Faults that leave the process running, and are longer than any timeout."""
FAULTS = (
    Fault("killed", "killed"),
    Fault("paused", "paused"),
    Fault(f"network {NETWORK_MS} ms late", "network", NETWORK_MS),
    Fault(f"disk {DISK_MS} ms late", "disk", DISK_MS),
    *SICKNESSES,
    Fault("restarted", "restarted"),
)


@contextmanager
def paused(pid: int) -> Iterator[None]:
    """Freeze a process."""
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def late_syncs(pid: int, delay_ms: int) -> Iterator[None]:
    """Delay the return of each sync, in all threads of a process."""
    delay = f"--inject=fdatasync,fsync:delay_exit={delay_ms}ms"
    words = "strace", "-f", "--trace=fdatasync,fsync", delay, f"-p{pid}"
    with subprocess.Popen(words, stderr=subprocess.DEVNULL) as tracer:
        try:
            yield
            assert tracer.poll() is None, "strace could not attach"
        finally:
            tracer.kill()  # After SIGTERM it could first wait for a delay to end.
