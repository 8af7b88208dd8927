"""Transactions, scripts and large collections as applications use them, beside another release and Redis.

python -m bench applications CHECKOUT [--rounds N] [--only TEXT] [--nodes N]
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import time
from collections.abc import Generator
from contextlib import ExitStack
from itertools import count, groupby
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple, TypeVar

import hiredis

from bench import jobs
from bench.celery_jobs import cpu_seconds, one_redis
from bench.page import publish, table
from bench.rates import version_of
from bench.results import in_turn, ratios, spread
from bench.systems import kvnode

T = TypeVar("T")
SECONDS = 2
METHOD = """\
Jobs a second; `bench/jobs.py` has their commands. Clients are spread over the nodes, and wait for each reply.
Redis is one server with `appendfsync always`. The three take turns for {} rounds of {} s, each on new keys.
The jobs with two `MULTI`s come from a list of 1,500, which Redis empties sooner.
Every round checks its replies and what is stored. The ratios are to the other release, with their ranges.
CPU time is that of all nodes with their Lua processes, for each job."""


class Row(NamedTuple):
    """One measurement."""

    name: str
    work: type[jobs.Work]
    nodes: int
    clients: int
    tagged: bool = False


# The heavy rows come last: the nodes go on reaping what those have deleted.
ROWS = (
    Row("a job with two `MULTI`s", jobs.TwoMultis, 3, 1),
    Row("a scripted queue", jobs.ScriptedQueue, 3, 1),
    Row("a large sorted set", jobs.Leaderboard, 3, 1),
    Row("bulk writes", jobs.BulkWrites, 3, 1),
    Row("a job with two `MULTI`s", jobs.TwoMultis, 3, 12),
    Row("`MULTI`s that share keys", jobs.SharedMultis, 3, 12),
    Row("plain commands", jobs.PlainCommands, 3, 12),
    Row("a scripted queue", jobs.ScriptedQueue, 3, 64),
    Row("a job with two `MULTI`s", jobs.TwoMultis, 5, 1),
    Row("a scripted queue", jobs.ScriptedQueue, 5, 1),
    Row("a pipeline of 16 writes", jobs.Pipelines, 5, 25),
    Row("`MULTI`s that share keys", jobs.SharedMultis, 5, 12),
    Row("a scripted queue", jobs.ScriptedQueue, 5, 10),
    Row("a scripted queue with a hash tag", jobs.ScriptedQueue, 5, 10, tagged=True),
    Row("a scripted queue", jobs.ScriptedQueue, 5, 64),
)


class Server(NamedTuple):
    """A cluster, or Redis."""

    addresses: list[str]
    pids: list[int]


class JobClient:
    """One connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self.writer = writer
        self._parser = hiredis.Reader()

    async def run(self, job: Generator[list[jobs.Command], Any, T]) -> T:
        """Carry out a job. Raises `hiredis.ReplyError`."""
        replies = None
        while True:
            try:
                commands = job.send(replies)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            self.writer.write(b"".join(map(hiredis.pack_command, commands)))  # type: ignore[arg-type]
            replies = [await self._reply() for _ in commands]
            for reply in replies:
                if isinstance(reply, hiredis.ReplyError):
                    raise reply

    async def _reply(self) -> Any:
        while (reply := self._parser.gets()) is False:
            data = await self._reader.read(1 << 16)
            if not data:
                raise ConnectionError("the server has closed the connection")
            self._parser.feed(data)
        return reply


async def one_round(row: Row, server: Server, prefix: str) -> tuple[float, float, int]:
    """Jobs a second, the CPU time of one, and how many have failed."""
    addresses, pids = server
    work = row.work(f"{{{prefix}}}:" if row.tagged else f"{prefix}:")
    places = [addresses[n % len(addresses)].split(":") for n in range(row.clients)]
    clients = [JobClient(*await asyncio.open_connection(*place)) for place in places]
    for client in clients[: len(addresses) if row.work is jobs.ScriptedQueue else 1]:
        await client.run(work.prepare())
    used = cpu_seconds(pids)
    numbers, outcomes, began = count(), list[bool](), time.monotonic()

    async def repeat(client: JobClient) -> None:
        while time.monotonic() < began + SECONDS and (number := next(numbers)) < work.JOBS:
            try:
                await client.run(work.job(number))
                outcomes.append(True)
            except hiredis.ReplyError:
                outcomes.append(False)

    await asyncio.gather(*map(repeat, clients))
    done, took = sum(outcomes), time.monotonic() - began
    used = cpu_seconds(pids) - used
    assert done <= await clients[0].run(work.count()) <= len(outcomes), "a job was lost or doubled"
    for client in clients:
        client.writer.close()
    return max(done, 1) / took, used / max(done, 1), len(outcomes) - done


def measure(row: Row, servers: list[Server], rounds: int) -> list[str]:
    """The cells of a row. servers: those of this checkout, the other one and Redis."""
    rates: list[list[float]] = [[] for _ in servers]
    costs: list[list[float]] = [[] for _ in servers]
    errors = [0] * len(servers)
    for place in in_turn(range(len(servers)), rounds):
        prefix = f"{ROWS.index(row)}.{len(rates[place])}"
        rate, cost, failed = asyncio.run(one_round(row, servers[place], prefix))
        rates[place].append(rate)
        costs[place].append(cost)
        errors[place] += failed
    return [
        row.name,
        str(row.nodes),
        str(row.clients),
        *(f"{median(each):,.0f}" for each in rates),
        spread(ratios(rates[0], rates[1]), 2),
        spread(ratios(costs[0], costs[1]), 2),
        f"{errors[0]}; {errors[1]}",
    ]


def main() -> None:
    """Measure, and publish the result if it has all rows."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", help="the rows with this text in their names")
    parser.add_argument("--nodes", type=int, choices=(3, 5), help="the rows with so many nodes")
    options = parser.parse_args()
    other, lines = version_of(options.checkout), []
    chosen = [r for r in ROWS if options.only in r.name and options.nodes in (None, r.nodes)]
    for nodes, rows in groupby(chosen, lambda row: row.nodes):
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            home, source = Path(folder), options.checkout.resolve()
            clusters = (
                kvnode(home / "own", stack, count=nodes),
                kvnode(home / "other", stack, source=source, count=nodes),
            )
            servers = [Server(addresses, pids) for addresses, pids, _ in clusters]
            url = stack.enter_context(one_redis(home))
            servers.append(Server([url.removeprefix("redis://")], []))
            for row in rows:
                lines.append(measure(row, servers, options.rounds))
                print(*lines[-1], sep="  ", flush=True)
    if len(chosen) == len(ROWS):
        head = "work", "nodes", "clients", "kvnode", other, "Redis"
        cells = table((*head, "ratio of rates", "ratio of CPU time", "errors of both"), lines)
        publish("applications", METHOD.format(options.rounds, SECONDS), cells)


if __name__ == "__main__":
    main()
