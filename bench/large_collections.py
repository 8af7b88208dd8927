"""Instructions of a command on a large collection, as a ratio to the same on one of 7 KB.

    python -m bench.large_collections [COMMAND ...]

It runs itself under valgrind, with the nodes of `lockstep.py`. It fails if a ratio exceeds its goal.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple

from bench.counted import Counter, DoorClients, Operation, logged, pack, settle
from bench.counts import HERE, part_in
from bench.lockstep import LockstepCluster, VirtualClock
from bench.page import publish, table
from kvnode.core.functions.stored import content_of
from kvnode.core.values.consensus import HEAD_BYTES
from kvnode.protocol.redis.pages import name_key, page_key, unpack_head
from kvnode.protocol.types import decode_stored_record
from kvnode.shell.serve import tune_interpreter

KEY, JOB_BYTES, REQUESTS, GROWTH_MAX, PUSH_LOG_BYTES_MAX = b"large", 1_000, 112, 1.5, 20_000
START_MS, AFTER_FILLING_NS = 12_000, 3_600 * 10**9
METHOD = """\
Mean instructions of three nodes for one command, with one in flight, counted as in [Instructions](#instructions).
The queue has jobs of 1 KB, which are pushed at one end and popped at the other in turn.
The other commands choose a random element of about 25 bytes. Each node has read every page once before."""
SIZES = {
    "list": (7, 20_000, 200_000),
    "hash": (270, 100_000, 1_000_000),
    "zset": (300, 100_000, 1_000_000),
}


def member(number: int) -> bytes:
    """A field, or a member."""
    return b"user:%07d" % number


def _push(rng: Random, count: int) -> Operation:
    return [(pack((b"LPUSH", KEY, rng.randbytes(JOB_BYTES).replace(b"\n", b" "))), 1)]


def _pop(rng: Random, count: int) -> Operation:
    return [(pack((b"RPOP", KEY)), 2)]


def _read(name: bytes, lines: int, rng: Random, count: int) -> Operation:
    return [(pack((name, KEY, member(rng.randrange(count)))), lines)]


def _hset(rng: Random, count: int) -> Operation:
    return [(pack((b"HSET", KEY, member(rng.randrange(count)), rng.randbytes(10))), 1)]


def _zadd(rng: Random, count: int) -> Operation:
    return [(pack((b"ZADD", KEY, rng.random() * count, member(rng.randrange(count)))), 1)]


class Measured(NamedTuple):
    """One row of the table."""

    kind: str
    commands: Sequence[Callable[[Random, int], Operation]]
    """They take turns. The log bytes are those of the first."""
    goal: float


ROWS = {
    "LPUSH and RPOP": Measured("list", (_push, _pop), 2.5),
    "HGET": Measured("hash", (partial(_read, b"HGET", 2),), 2.5),
    "HSET": Measured("hash", (_hset,), 6),
    "ZRANK": Measured("zset", (partial(_read, b"ZRANK", 1),), 2.5),
    "ZADD": Measured("zset", (_zadd,), 8),
}


def filling(kind: str, count: int) -> Iterator[Operation]:
    """The commands that make a collection. They follow the order of its pages, which is quickest."""
    if kind == "list":
        for start in range(0, count, 700):
            yield [(pack((b"LPUSH", KEY, *[b"j" * JOB_BYTES] * min(700, count - start))), 1)]
        return
    names = list(enumerate(sorted(map(member, range(count)), key=name_key)))
    for start in range(0, count, 10_000):
        pairs = [
            (n, name) if kind == "zset" else (name, b"%010d" % n)
            for n, name in names[start : start + 10_000]
        ]
        words = [word for pair in pairs for word in pair]
        yield [(pack((b"ZADD" if kind == "zset" else b"HSET", KEY, *words)), 1)]


def measure(cluster: LockstepCluster, counter: Counter, name: str, count: int) -> float:
    """Count one row after a warm-up. Returns the mean log bytes of its first command on one node."""
    commands, rng = ROWS[name].commands, Random(name)
    settle(cluster)
    clients, log_bytes = DoorClients(cluster, 1), 0

    def run(rounds: int) -> None:
        nonlocal log_bytes
        log_bytes = 0
        for command in list(commands) * rounds:
            before = logged(cluster)[0]
            clients.run([command(rng, count)])
            while any(node.loop._node._tasks.transactions for node in cluster.nodes.values()):
                cluster.step(0.2)  # locks are released after the reply
            if command is commands[0]:
                log_bytes += logged(cluster)[0] - before

    rounds = REQUESTS // len(commands)
    run(rounds)
    with counter.part(f"{name} {count}"):
        counter.without_clients(cluster, partial(run, rounds))
    return log_bytes / rounds / len(cluster.nodes)


def clusters(
    home: Path, names: Sequence[str], clock: VirtualClock
) -> Iterator[tuple[str, int, LockstepCluster]]:
    """Open a cluster for each kind and size of collection that these rows need."""
    tune_interpreter()
    for kind in dict.fromkeys(ROWS[name].kind for name in names):
        for count in SIZES[kind]:
            with closing(LockstepCluster(clock, home / f"{kind}-{count}", 3)) as cluster:
                yield kind, count, cluster


def fill(home: Path, names: Sequence[str]) -> None:
    """The program that stores the collections. Under valgrind that would take an hour."""
    for kind, count, cluster in clusters(home, names, VirtualClock()):
        clients = DoorClients(cluster, 1)
        for operation in filling(kind, count):
            clients.run([operation])
        settle(cluster)


def warm_up(cluster: LockstepCluster) -> None:
    """Let the start pass, and have each node read all pages once."""
    for _ in range(START_MS // 100):
        cluster.step(100)
    for node in cluster.nodes.values():
        # As after the first round of repair. Until then each read asks all owners.
        node.local.promises.unverified.clear()
        (register,) = node.engine.registers_of([KEY])
        assert register, "the collection is missing"
        content = content_of(decode_stored_record(register[HEAD_BYTES:])[0])
        if head := unpack_head(content.kind, content.value):
            for number in range(head.highest + 1):
                node.engine.registers_of([page_key(head.id, number)])


def count_rows(home: Path, names: Sequence[str]) -> None:
    """The program that valgrind runs. It prints the log bytes of each counted part."""
    clock, counter, log_bytes = VirtualClock(), Counter(f"{home}/m.so"), {}
    clock.ns += AFTER_FILLING_NS
    for kind, count, cluster in clusters(home, names, clock):
        warm_up(cluster)
        for name in names:
            if ROWS[name].kind == kind:
                log_bytes[f"{name} {count}"] = measure(cluster, counter, name, count)
    print(json.dumps(log_bytes))


def main(names: Sequence[str]) -> None:
    """Count these rows, and compare them with their goals."""
    with tempfile.TemporaryDirectory() as home:
        subprocess.run(
            ["cc", "-shared", "-fPIC", "-o", f"{home}/m.so", HERE / "marks.c"], check=True
        )
        valgrind = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no"]
        program = [sys.executable, "-m", "bench.large_collections"]
        subprocess.run([*program, "--fill", home, *names], check=True)
        command = [
            *valgrind,
            f"--callgrind-out-file={home}/part",
            *program,
            "--count",
            home,
            *names,
        ]
        output = subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": "0"})
        parts = dict(map(part_in, Path(home).glob("part.*")))
    rows, missed = [], []
    for name in names:
        kind, _, goal = ROWS[name]
        small, large, larger = (parts[f"{name} {count}"] / REQUESTS for count in SIZES[kind])
        log_bytes = json.loads(output)[f"{name} {SIZES[kind][1]}"]
        ratios = f"{large / small:.2f}", f"{larger / large:.2f}"
        rows.append(
            [name, f"{small / 1000:,.0f}", f"{SIZES[kind][1]:,}", *ratios, f"{log_bytes:,.0f}"]
        )
        logs_too_much = kind == "list" and log_bytes > PUSH_LOG_BYTES_MAX
        if large > goal * small or larger > GROWTH_MAX * large or logs_too_much:
            missed.append(name)
    titles = "command", "thousand instructions at 7 KB", "elements", "ratio to 7 KB"
    shown = table((*titles, "ten times the elements, to that", "log bytes on each node"), rows)
    if len(names) == len(ROWS):
        publish("collections", METHOD, shown)
    else:
        print(shown)
    if missed:
        sys.exit(f"beyond their goals: {', '.join(missed)}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--count"]:
        count_rows(Path(sys.argv[2]), sys.argv[3:])
    elif sys.argv[1:2] == ["--fill"]:
        fill(Path(sys.argv[2]), sys.argv[3:])
    else:
        main(sys.argv[1:] or list(ROWS))
