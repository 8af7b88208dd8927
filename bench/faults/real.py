"""Clients at a healthy node of a real cluster while another node has a fault, and the same with etcd.

    python -m bench faults [--source CHECKOUT] [--no-etcd] [--only KIND]

It needs etcd, and strace to delay syncs. `--source` measures the nodes of another checkout, through
their ports alone. With any of these flags, the result is only printed.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from bench.faults import workloads
from bench.faults.etcd import EtcdCluster
from bench.faults.kinds import FAULTS, SHORT_S, SICK_S, SICKNESSES, Fault, late_syncs, paused
from bench.faults.workloads import AT_PORTS, KEYS, MODES, Waits, Workload
from bench.page import publish, table
from bench.systems import kvnode
from kvctl import AsyncClient, KvError
from kvctl.local.spec import DOOR_PORTS

RATE, WARM_S, AFTER_S = 120, 3, 3
PATIENCE_S = 10
METHOD = f"""\
Clients send {RATE} requests a second to a healthy server, while another one has a fault of {SHORT_S} s and
recovers. The two sicknesses, a network that is seconds late and a disk that hangs, last for {SICK_S} s.
In the row "restarted", the server is stopped cleanly and started again at once.
A cell is the longest wait in ms, with the number of failed requests if there were any.
A request also fails after {PATIENCE_S} s without a reply. kvnode gets a mix of the requests in
the tables by client, without their last four rows.
etcd has three members and gets puts and linearizable reads through a follower's JSON gateway.
Its columns say which member has the fault.
Only the Python client retries, and it may also send to the faulty node. Servers and clients share the machine.

Both stores get the same signals, and strace delays the syncs of both. The means differ for the network:
a proxy delays what an etcd member sends to its peers, and a kvnode delays its own messages to peers,
by `kvctl fault delay`."""
TWO_SICK = """\
In the next table, two of five servers are sick at once. The Python client sends puts and gets to kvnode,
half of them in each mode. A `strong` key whose three owners include both sick nodes has no quorum,
whereas etcd keeps every key on all five members."""

Client = Callable[[int], Awaitable[str]]
"""Sends its request with this number. Returns the failure; nothing for a success."""
Strike = Callable[[], Awaitable[None]]
"""Lets one server have a fault, and mends it."""
Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class PortClient:
    """A client that opens one more connection whenever all are busy."""

    def __init__(self, ports: dict[str, int], workload: Workload) -> None:
        self._ports = ports
        self._workload = workload
        self._idle: list[Stream] = []
        self._last = b""

    async def __call__(self, number: int) -> str:
        """Send one request."""
        request = self._workload(number, self._last)
        if self._idle:
            reader, writer = self._idle.pop()
        else:
            reader, writer = await asyncio.open_connection(
                "127.0.0.1", self._ports[request.protocol]
            )
        writer.write(request.data)
        reply = b""
        while (failure := request.failure_in(reply)) is None:
            data = await reader.read(1 << 16)
            if not data:
                return "the connection was closed"
            reply += data
        self._last = reply
        if failure:
            writer.close()
        else:
            self._idle.append((reader, writer))
        return failure


async def python_client(kv: AsyncClient, mode: str, number: int) -> str:
    """A put, a get, or without a mode the first page of a scan."""
    key = f"{mode}:{number % KEYS}"
    if not mode:
        _ = [item async for item in kv.scan(limit=10)]
    elif number % 2:
        await kv.fetch(key, mode=mode)
    else:
        await kv.put(key, b"x", mode=mode)
    return ""


async def under_load(clients: list[Client], faults: Sequence[Strike]) -> list[Waits]:
    """Let the clients take turns at a fixed rate, before, during and after faults.

    Returns the waits of each client.
    """
    waits, began = [Waits() for _ in clients], time.monotonic()

    async def send(turn: int) -> None:
        number, place = divmod(turn, len(clients))
        try:
            failure = await asyncio.wait_for(clients[place](number), PATIENCE_S)
        except (KvError, OSError) as error:
            failure = repr(error)
        if turn >= WARM_S * RATE:
            waits[place].note((time.monotonic() - began - turn / RATE) * 1000, failure)

    async def strike() -> None:
        await asyncio.sleep(WARM_S)
        await asyncio.gather(*(fault() for fault in faults))
        await asyncio.sleep(AFTER_S)

    async with asyncio.TaskGroup() as tasks:
        striking, turn = tasks.create_task(strike()), 0
        while not striking.done():
            tasks.create_task(send(turn))
            turn += 1
            await asyncio.sleep(began + turn / RATE - time.monotonic())
    every = sum(waits, Waits())
    print(f"  {cell(every)}", *map(repr, every.failures[:1]), file=sys.stderr)
    return waits


def cell(waits: Waits) -> str:
    """The longest wait, and how many of the requests have failed."""
    failed = f" ({len(waits.failures):,} of {len(waits.ms):,} failed)" if waits.failures else ""
    return f"{max(waits.ms):,.0f}{failed}"


async def strike_kvnode(home: Path, source: Path | None, node: str, pid: int, fault: Fault) -> None:
    """Let a node have a fault, and mend it."""
    environment = os.environ | {"KVCTL_HOME": str(home)}

    async def kvctl(line: str) -> None:
        words = sys.executable, "-m", "kvctl", *line.split()
        quiet = asyncio.subprocess.DEVNULL
        process = await asyncio.create_subprocess_exec(
            *words, env=environment, cwd=source, stdout=quiet, stderr=quiet
        )
        assert await process.wait() == 0, f"kvctl {line} has failed"

    if fault.kind == "restarted":
        await kvctl(f"node stop {node} --yes")
        await kvctl(f"node start {node}")
        return
    with ExitStack() as mending:
        if fault.kind == "killed":
            os.kill(pid, signal.SIGKILL)
        elif fault.kind == "paused":
            mending.enter_context(paused(pid))
        elif fault.kind == "network":
            await kvctl(f"fault delay {node} {fault.delay_ms}ms --for {fault.seconds}s --yes")
        else:
            mending.enter_context(late_syncs(pid, fault.delay_ms))
        await asyncio.sleep(fault.seconds)
    if fault.kind == "killed":
        await kvctl(f"node start {node}")


async def beside_kvnode(nodes: int, fault: Fault, source: Path | None) -> Waits:
    """Clients of all kinds, while n2 of a new cluster has a fault."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        running = kvnode(Path(home), stack, source=source, count=nodes)
        first = int(running.connect.split(",")[0].rpartition(":")[2])
        above = zip(("redis", "memcached", "dynamodb"), DOOR_PORTS, strict=True)
        ports = {protocol: first + offset for protocol, offset in above}
        assert not await PortClient(ports, lambda *_: workloads.CREATE_TABLE)(0)
        clients: list[Client] = [PortClient(ports, each) for each in AT_PORTS.values()]
        async with AsyncClient(running.connect) as kv:
            if source is None:
                clients += [partial(python_client, kv, mode) for mode in (*MODES, "")]
            strike = partial(strike_kvnode, Path(home), source, "n2", running.pids[1], fault)
            return sum(await under_load(clients, [strike]), Waits())


async def beside_two_kvnodes(fault: Fault) -> list[Waits]:
    """The Python client in modes `eventual` and `strong`, while n2 and n3 of five have a fault."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        running = kvnode(Path(home), stack, count=5)
        strikes = [
            partial(strike_kvnode, Path(home), None, f"n{number}", running.pids[number - 1], fault)
            for number in (2, 3)
        ]
        async with AsyncClient(running.connect) as kv:
            modes = "eventual", "strong"
            return await under_load([partial(python_client, kv, mode) for mode in modes], strikes)


async def beside_etcd(size: int, fault: Fault, victims: Sequence[int]) -> Waits:
    """The same for etcd. Victim 0 is the leader, and the client asks the last follower."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        cluster = EtcdCluster(Path(home), stack, size)
        members = await cluster.start()
        client = PortClient({"etcd": cluster.ports[members[-1]]}, workloads.etcd)
        strikes = [partial(cluster.strike, members[victim], fault) for victim in victims]
        (waits,) = await under_load([client], strikes)
        return waits


def one_faulty(faults: Sequence[Fault], source: Path | None, *, etcd: bool) -> str:
    """The table of one faulty server."""
    runs = {f"kvnode, {n} nodes": partial(beside_kvnode, n, source=source) for n in (3, 5)}
    if etcd:
        runs["etcd, leader"] = partial(beside_etcd, 3, victims=[0])
        runs["etcd, follower"] = partial(beside_etcd, 3, victims=[1])
    rows = []
    for fault in faults:
        print(fault.name, file=sys.stderr)
        rows.append([fault.name, *(cell(asyncio.run(run(fault))) for run in runs.values())])
    return table(("longest wait, ms", *runs), rows)


def two_sick(faults: Sequence[Fault], *, etcd: bool) -> str:
    """The table of two sick servers of five."""
    head, rows = ["longest wait, ms", "kvnode, `eventual`", "kvnode, `strong`"], []
    if etcd:
        head.append("etcd, the leader and a follower")
    for fault in faults:
        print(f"{fault.name}, two of five", file=sys.stderr)
        waits = asyncio.run(beside_two_kvnodes(fault))
        if etcd:
            waits.append(asyncio.run(beside_etcd(5, fault, [0, 1])))
        rows.append([fault.name, *map(cell, waits)])
    return table(head, rows)


def main() -> None:
    """Measure, and publish the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path)
    parser.add_argument("--no-etcd", action="store_true")
    parser.add_argument("--only", choices=sorted({fault.kind for fault in FAULTS}))
    options = parser.parse_args()
    if not shutil.which("strace"):
        parser.error("strace must be installed")
    if not options.no_etcd and not shutil.which("etcd"):
        parser.error("etcd must be installed; or give --no-etcd")
    faults = [fault for fault in FAULTS if options.only in (None, fault.kind)]
    report = [one_faulty(faults, options.source, etcd=not options.no_etcd)]
    sicknesses = [fault for fault in faults if fault in SICKNESSES]
    if sicknesses and not options.source:
        report += [TWO_SICK, two_sick(sicknesses, etcd=not options.no_etcd)]
    if options.source or options.no_etcd or options.only:
        print(*report, sep="\n\n")
    else:
        publish("faults", METHOD, *report)


if __name__ == "__main__":
    main()
