"""The time from a publish or a push to its receiver on another node, beside Redis.

python -m bench notifications [SAMPLES [ROUNDS]]
"""

from __future__ import annotations

import argparse
import socket
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median, quantiles

import redis

from bench.page import publish, table
from bench.results import in_turn, ratios, spread
from bench.systems import VALUE, awaited, kvnode, redis_servers

METHOD = (
    "A sample is the time from sending a command until another connection has its {size} bytes. "
    "Commands are sent one at a time. "
    "kvnode has three nodes, with sender and receiver at different ones. Redis has a primary with "
    "`appendfsync always` and two replicas. Its subscriber is at a replica. Its `BLPOP` waits at the primary, "
    "because a replica cannot pop, and no replica is waited for. kvnode syncs both the push and the pop on "
    "a majority. The figures are the median and range of {rounds} rounds of {samples} samples."
)
PAUSE_S = 0.01
"""Between two samples, so that the waiter sleeps and the last write is over."""
WARM_UP = 10
HOST = "127.0.0.1"


def read_until(connection: socket.socket, end: bytes) -> None:
    """Read one reply. Raises if it is an error, or the connection ends."""
    data = b""
    while not data.endswith(end):
        more = connection.recv(4_096)
        data += more
        if not more or data.startswith(b"-"):
            raise ConnectionError(f"the server answered {data!r}")


def delays_ms(sender_port: int, receiver_port: int, count: int, *, queue: bool) -> Iterator[float]:
    """The delays of messages, or of the elements of a queue."""
    line = VALUE.encode() + b"\r\n"
    with (
        socket.create_connection((HOST, sender_port), 10) as sender,
        socket.create_connection((HOST, receiver_port), 10) as receiver,
    ):
        if not queue:
            receiver.sendall(b"SUBSCRIBE news\r\n")
            read_until(receiver, b":1\r\n")
        for number in range(WARM_UP + count):
            if queue:
                receiver.sendall(b"BLPOP jobs 0\r\n")
            time.sleep(PAUSE_S)
            began = time.perf_counter()
            sender.sendall((b"RPUSH jobs " if queue else b"PUBLISH news ") + line)
            read_until(receiver, line)
            if number >= WARM_UP:
                yield (time.perf_counter() - began) * 1_000
            read_until(sender, b"\r\n")


def main() -> None:
    """Measure both systems in turn."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("samples", type=int, nargs="?", default=200)
    parser.add_argument("rounds", type=int, nargs="?", default=3)
    options, rows = parser.parse_args(), []
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        started = kvnode(Path(folder) / "kvnode", stack), redis_servers(Path(folder), stack)
        n1, n2, _, primary = (int(a.rpartition(":")[2]) for each in started for a in each.addresses)
        with redis.Redis(HOST, primary) as client:
            awaited("a replica", lambda: "slave0" in client.info("replication"))
            replica = client.info("replication")["slave0"]["port"]
        for name, queue in (("`PUBLISH` to a subscriber", False), ("`RPUSH` to `BLPOP`", True)):
            ours, theirs = (n1, n2), (primary, primary if queue else replica)
            runs: dict[tuple[int, int], list[list[float]]] = {ours: [], theirs: []}
            for ports in in_turn(list(runs), options.rounds):
                runs[ports].append(list(delays_ms(*ports, options.samples, queue=queue)))
            medians = [list(map(median, each)) for each in runs.values()]
            tails = [[quantiles(run, n=100)[-1] for run in each] for each in runs.values()]
            rows.append([name, *(spread(each, 2) for each in (*medians, ratios(*medians), *tails))])
    head = ["", "kvnode, ms", "Redis, ms", "ratio", "kvnode p99, ms", "Redis p99, ms"]
    publish("notifications", METHOD.format(size=len(VALUE), **vars(options)), table(head, rows))


if __name__ == "__main__":
    main()
