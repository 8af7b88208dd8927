"""How many requests want a hedge on a healthy cluster of real nodes, granted or not."""

from __future__ import annotations

import asyncio
import itertools
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from bench.generator import KEYS, built, by_generator
from bench.page import publish, table
from bench.systems import STRONG, Running, kvnode
from kvctl import AsyncClient, Client

SECONDS, MOST = 5, 0.02
LOADS = {"light": 1, "saturated": 256}


def counted(running: Running) -> tuple[int, int]:
    """The hedges that all nodes have wanted so far, and their clients' requests."""
    with Client(running.connect) as kv:
        counters = [report.counters for report in kv.admin.status().reports if report]
    return sum(c.get("hedges_wanted", 0) for c in counters), sum(c["requests"] for c in counters)


async def by_python(running: Running, mode: str, in_flight: int) -> int:
    """Put and get for a while. Returns the hedges that the client has wanted."""
    numbers, end = itertools.count(), time.monotonic() + SECONDS

    async def work(kv: AsyncClient) -> None:
        while time.monotonic() < end:
            number = next(numbers)
            await kv.put(f"{mode}:{number % KEYS}", b"x" * 100, mode=mode)
            await kv.fetch(f"{mode}:{number // 2 % KEYS}", mode=mode)
            if in_flight == 1:
                await asyncio.sleep(0.005)

    async with AsyncClient(running.connect) as kv:
        await asyncio.gather(*(work(kv) for _ in range(in_flight)))
        return kv._pool.session.hedges.wanted


def main() -> None:
    """Measure, and publish the result."""
    shares: dict[str, list[float]] = {"Redis GET": [], "Python, eventual": [], "Python, strong": []}
    for nodes in (3, 5):
        with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
            load, running = built(Path(home)), kvnode(Path(home), stack, count=nodes)
            by_generator(load, STRONG, running, "put", 256, 0)
            for in_flight, client in itertools.product(LOADS.values(), shares):
                before, own = counted(running), 0
                if client.startswith("Redis"):
                    by_generator(load, STRONG, running, "get", in_flight, SECONDS)
                else:
                    own = asyncio.run(by_python(running, client.split()[1], in_flight))
                wanted, requests = counted(running)
                shares[client].append((own + wanted - before[0]) / (requests - before[1]))
    columns = [f"{nodes} nodes, {load}" for nodes in (3, 5) for load in LOADS]
    rows = [[client, *(f"{100 * each:.2f}" for each in row)] for client, row in shares.items()]
    publish(
        "hedges",
        f"The hedges that the client and all nodes have wanted, granted or not, in {SECONDS} s with "
        "1 or 256 requests in flight.",
        table(("% of the requests", *columns), rows),
    )
    if max(map(max, shares.values())) >= MOST:
        sys.exit(f"{MOST:.0%} or more of the requests wanted a hedge")


if __name__ == "__main__":
    main()
