"""`make bench-costs`: where the CPU time of a request goes, in microseconds.

Promises: the parts add up to what the kernel has counted for three nodes and the client. Never:
measures while the profiler runs. That only says how to divide the time of a node's loop in Python.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import psutil

from bench.generator import built, by_generator
from bench.page import publish, table
from bench.systems import STRONG, Running, kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan

SECONDS, IN_FLIGHT = 3, 256
PARTS = {
    "front door": ("kvnode/fronts/", "shell/doors"),
    "decode and encode": ("protocol/codec",),
    "transport": ("shell/transport", "shell/unread", "shell/sharing", "zmq/"),
    "replica or acceptor": ("requests/replica", "registers/acceptor", "requests/readanswers"),
    "coordinator": ("core/requests/", "core/registers/"),
    "memtable, hash tree, log row": ("shell/disk/", "shell/sqlite/"),
    "background": ("core/healing/", "core/liveness/", "core/topology/", "core/operations/"),
    "loop, gate, dispatch": ("core/node", "core/reception", "core/admission/judge", "shell/loop"),
}
"""A sample belongs to the part of its innermost frame that has one."""
PYTHON, KERNEL, ZEROMQ, DISK = "", "system calls of the loop", "ZeroMQ's thread", "commit and flush"
CLIENT = "client"
Load = Callable[[], float]
"""Keeps the nodes busy for some seconds, and returns the CPU seconds of the client."""


def threads(pids: list[int]) -> dict[str, float]:
    """CPU seconds so far, by kind of thread."""
    used: dict[str, float] = defaultdict(float)
    for pid in pids:
        for number, user, system in psutil.Process(pid).threads():
            if number == pid:
                used[PYTHON] += user
                used[KERNEL] += system
            else:
                name = Path(f"/proc/{pid}/task/{number}/comm").read_text()
                used[ZEROMQ if name.startswith("ZMQ") else DISK] += user + system
    return used


def shares(pid: int, load: Load, file: Path) -> dict[str, float]:
    """The share of each part in the time for which a node's loop runs Python."""
    spy = Path(sys.executable).with_name("py-spy")
    flags = f"record --gil --nonblocking -f raw -r 500 -d {SECONDS} -p {pid} -o".split()
    with subprocess.Popen([spy, *flags, file], stdout=subprocess.DEVNULL) as profiler:
        load()
    if profiler.returncode:
        sys.exit("py-spy could not look at a node. It needs the right to trace other processes.")
    samples = dict.fromkeys(PARTS, 0)
    for line in file.read_text().splitlines():
        stack, _, count = line.rpartition(" ")
        if "shell/loop" in stack:
            samples[next(filter(None, map(part_of, reversed(stack.split(";")))))] += int(count)
    return {part: count / sum(samples.values()) for part, count in samples.items()}


def part_of(frame: str) -> str:
    """The part to which a frame belongs; empty for what all parts use."""
    return next((part for part, signs in PARTS.items() if any(s in frame for s in signs)), "")


def costs(running: Running, client: Client, load: Load, home: Path) -> dict[str, float]:
    """Microseconds of each part for one request."""

    def requests() -> int:
        return sum(told.counters["requests"] for told in client.admin.status().reports if told)

    first, before = requests(), threads(running.pids)
    seconds = {CLIENT: load()}
    seconds |= {kind: used - before[kind] for kind, used in threads(running.pids).items()}
    count, python = requests() - first, seconds.pop(PYTHON)
    for part, share in shares(running.pids[0], load, home / "profile").items():
        seconds[part] = share * python
    return {part: used * 1e6 / count for part, used in seconds.items()}


def by_python(client: Client, op: str, mode: str) -> Load:
    """Load from our own client."""
    bench = Bench(client, Plan(op=op, mode=mode, in_flight=IN_FLIGHT, duration_s=SECONDS))
    bench.load()

    def load() -> float:
        before = sum(os.times()[:2])
        bench.run()
        return sum(os.times()[:2]) - before

    return load


def by_redis(running: Running, op: str, program: Path) -> Load:
    """Load through the front doors of all nodes."""
    by_generator(program, STRONG, running, "put", IN_FLIGHT, 0)
    return lambda: by_generator(program, STRONG, running, op, IN_FLIGHT, SECONDS)["cpu_s"]


def main() -> None:
    """Measure, and write the section."""
    found = {}
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        home = Path(directory)
        running = kvnode(home, stack)
        client = stack.enter_context(Client(running.connect))
        for mode in ("eventual", "strong"):
            for op in ("get", "put"):
                found[f"{mode} {op}"] = costs(running, client, by_python(client, op, mode), home)
        for op, name in (("get", "Redis GET"), ("put", "Redis SET")):
            found[name] = costs(running, client, by_redis(running, op, built(home)), home)
    parts = (CLIENT, *PARTS, KERNEL, ZEROMQ, DISK)
    rows = [[part, *(f"{each[part]:.1f}" for each in found.values())] for part in parts]
    rows.append(["**all**", *(f"**{sum(each.values()):.0f}**" for each in found.values())])
    publish(
        "costs",
        f"Microseconds of CPU time for one request, of three nodes together, with {IN_FLIGHT} in flight.\n"
        "The first four columns are of the Python client, the others of the load generator.\n"
        "A column in whose three seconds a memtable was flushed has all of that flush.",
        table(("part", *found), rows),
    )


if __name__ == "__main__":
    main()
