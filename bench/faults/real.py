"""Clients at a healthy node of a real cluster while another node has a fault, and the same with etcd.

    python -m bench faults [--source CHECKOUT] [--no-etcd]

It needs etcd, and strace to delay etcd's syncs. `--source` measures the nodes of another checkout, through
their ports alone.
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
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from bench.faults import workloads
from bench.faults.etcd import EtcdCluster
from bench.faults.workloads import AT_PORTS, FAULTS, KEYS, MODES, Waits, Workload
from bench.page import publish, table
from bench.systems import kvnode
from kvctl import AsyncClient, KvError
from kvctl.local.spec import DOOR_PORTS

RATE, WARM_S, FAULT_S, AFTER_S = 120, 3, 5, 3
PATIENCE_S = 10
METHOD = f"""\
Clients send {RATE} requests a second to a healthy server, while another one has a fault of {FAULT_S} s and
recovers. In the row "restarted", that server is stopped cleanly and started again at once.
A cell is the longest wait in ms, with the number of failed requests if there were any. kvnode gets a mix of the
requests in the next section's tables by client, without their last four rows. etcd has three members and gets puts
and linearizable reads through a follower's JSON gateway. Its columns say which member has the fault.
Only the Python client retries, and it may also send to the faulty node. Servers and clients share the machine."""

Client = Callable[[int], Awaitable[str]]
"""Sends its request with this number. Returns the failure; nothing for a success."""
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


async def under_load(clients: list[Client], fault: Callable[[], Awaitable[None]]) -> Waits:
    """Let the clients take turns at a fixed rate, before, during and after a fault."""
    waits, began = Waits(), time.monotonic()

    async def send(turn: int) -> None:
        number, place = divmod(turn, len(clients))
        try:
            failure = await asyncio.wait_for(clients[place](number), PATIENCE_S)
        except (KvError, OSError) as error:
            failure = repr(error)
        if turn >= WARM_S * RATE:
            waits.note((time.monotonic() - began - turn / RATE) * 1000, failure)

    async def strike() -> None:
        await asyncio.sleep(WARM_S)
        await fault()
        await asyncio.sleep(AFTER_S)

    async with asyncio.TaskGroup() as tasks:
        striking, turn = tasks.create_task(strike()), 0
        while not striking.done():
            tasks.create_task(send(turn))
            turn += 1
            await asyncio.sleep(began + turn / RATE - time.monotonic())
    print(f"  {waits} of {len(waits.ms)}", *set(waits.failures), file=sys.stderr)
    return waits


async def strike_kvnode(home: Path, source: Path | None, pid: int, fault: str) -> None:
    """Let n2 have a fault, and mend it."""
    environment = os.environ | {"KVCTL_HOME": str(home)}

    async def kvctl(line: str) -> None:
        words = sys.executable, "-m", "kvctl", *line.split()
        quiet = asyncio.subprocess.DEVNULL
        process = await asyncio.create_subprocess_exec(
            *words, env=environment, cwd=source, stdout=quiet, stderr=quiet
        )
        assert await process.wait() == 0, f"kvctl {line} has failed"

    if fault == "restarted":
        await kvctl("node stop n2 --yes")
        return await kvctl("node start n2")
    if fault.startswith("network"):
        await kvctl(f"fault delay n2 {workloads.NETWORK_MS}ms --for {FAULT_S}s --yes")
    elif fault.startswith("disk"):
        await kvctl(f"fault slow-disk n2 {workloads.DISK_MS}ms --for {FAULT_S}s --yes")
    else:
        os.kill(pid, signal.SIGKILL if fault == "killed" else signal.SIGSTOP)
    await asyncio.sleep(FAULT_S)
    if fault == "paused":
        os.kill(pid, signal.SIGCONT)
    elif fault == "killed":
        await kvctl("node start n2")
    return None


async def beside_kvnode(nodes: int, fault: str, source: Path | None) -> Waits:
    """One fault of a new cluster."""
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
            strike = partial(strike_kvnode, Path(home), source, running.pids[1], fault)
            return await under_load(clients, strike)


async def beside_etcd(fault: str, *, at_leader: bool) -> Waits:
    """The same for etcd. The clients ask a follower."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        cluster = EtcdCluster(Path(home), stack)
        leader, follower, asked = await cluster.start()
        client = PortClient({"etcd": cluster.ports[asked]}, workloads.etcd)
        victim = leader if at_leader else follower
        return await under_load([client], partial(cluster.strike, victim, fault, FAULT_S))


def main() -> None:
    """Measure, and publish the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path)
    parser.add_argument("--no-etcd", action="store_true")
    options = parser.parse_args()
    if not options.no_etcd and not (shutil.which("etcd") and shutil.which("strace")):
        parser.error("etcd and strace must be installed; or give --no-etcd")
    runs = {f"kvnode, {n} nodes": partial(beside_kvnode, n, source=options.source) for n in (3, 5)}
    if not options.no_etcd:
        runs["etcd, leader"] = partial(beside_etcd, at_leader=True)
        runs["etcd, follower"] = partial(beside_etcd, at_leader=False)
    rows = []
    for fault in FAULTS:
        print(fault, file=sys.stderr)
        rows.append([fault, *(str(asyncio.run(run(fault))) for run in runs.values())])
    result = table(("longest wait, ms", *runs), rows)
    if options.source or options.no_etcd:
        print(result)
    else:
        publish("faults", METHOD, result)


if __name__ == "__main__":
    main()
