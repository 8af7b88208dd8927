"""`make bench-pipelines`: what the order of a connection, transactions and a hot key cost.

With `FOR=PATH` a cluster from that checkout of kvctl takes turns with this one, and the
page is left as it is.

Promises: a figure is the median of interleaved rounds, and every reply is checked. Never: takes an
error for an answer.
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, chdir
from itertools import chain, count
from pathlib import Path
from statistics import median
from unittest.mock import patch

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from bench.page import publish, table
from bench.systems import VALUE_BYTES, Running, kvnode

COMMANDS, ROUNDS = 1_000, 9
INCREMENTS, CALLERS = 100_000, 150
VALUE = b"v" * VALUE_BYTES
_fresh = count()

Work = Callable[[redis.Redis], None]


def pipelined(client: redis.Redis, commands: Sequence[tuple[object, ...]], reply: object) -> None:
    """Send all commands before the first reply is read."""
    pipe = client.pipeline(transaction=False)
    for command in commands:
        pipe.execute_command(*command)  # type: ignore[no-untyped-call]
    assert pipe.execute() == [reply] * len(commands)


WORK: dict[str, Work] = {
    "SET, new keys": lambda client: pipelined(
        client, [("SET", f"new:{next(_fresh)}", VALUE) for _ in range(COMMANDS)], True
    ),
    "SET, the same keys": lambda client: pipelined(
        client, [("SET", f"same:{n}", VALUE) for n in range(COMMANDS)], True
    ),
    "GET": lambda client: pipelined(client, [("GET", f"same:{n}") for n in range(COMMANDS)], VALUE),
}


def client_of(running: Running, member: int = 0) -> redis.Redis:
    """One connection to a member's Redis port."""
    port = int(running.addresses[member].rpartition(":")[2])
    return redis.Redis(port=port, retry=Retry(NoBackoff(), 0))


def milliseconds(work: Work, client: redis.Redis) -> float:
    """How long one pipeline takes."""
    began = time.perf_counter()
    work(client)
    return (time.perf_counter() - began) * 1_000


def hot_counter(running: Running) -> str:
    """Many callers increment one key through all three nodes."""

    def call(caller: int) -> list[int]:
        client = client_of(running, caller % 3)
        return [client.incr("hot") for _ in range(caller, INCREMENTS, CALLERS)]

    began = time.perf_counter()
    with ThreadPoolExecutor(CALLERS) as pool:
        numbers = sorted(chain.from_iterable(pool.map(call, range(CALLERS))))
    per_s = INCREMENTS / (time.perf_counter() - began)
    assert numbers == list(range(1, INCREMENTS + 1))
    return (
        f"{CALLERS} connections to three nodes send {INCREMENTS:,} INCR of one key, one at a time: "
        f"{per_s:,.0f} a second, and each caller gets its own number."
    )


def main() -> None:
    """Measure, and write the section."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        ours = kvnode(Path(home, "ours"), stack)
        clients = {"in order": client_of(ours), "`KV.ORDER keys`": client_of(ours)}
        clients["`KV.ORDER keys`"].execute_command("KV.ORDER", "keys")  # type: ignore[no-untyped-call]
        for other in sys.argv[1:]:
            with chdir(other), patch.dict(os.environ, PYTHONPATH=os.getcwd()):
                clients[Path(other).name] = client_of(kvnode(Path(home, "other"), stack))
        rows = []
        for name, work in WORK.items():
            rounds = [[milliseconds(work, c) for c in clients.values()] for _ in range(ROUNDS)]
            rows.append([name, *(f"{median(ms):.0f}" for ms in zip(*rounds, strict=True))])
        counter = hot_counter(ours)
    if sys.argv[1:]:
        print(table(("commands", *clients), rows), counter, sep="\n\n")
        return
    publish(
        "pipelines",
        f"Milliseconds for {COMMANDS:,} pipelined commands of one redis-py connection to one of three\n"
        f"nodes. Each figure is the median of {ROUNDS} rounds.",
        table(("commands", *clients), rows),
        counter,
    )


if __name__ == "__main__":
    main()
