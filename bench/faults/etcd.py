"""Members of etcd, with the faults of the benchmark.

A member sends its messages on the streams that its peers have opened. So each has a proxy before its peer
port, which can delay what it sends.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import urllib.request
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

from bench.faults.kinds import Fault, late_syncs, paused
from bench.systems import awaited
from tools.live.procs import free_ports


class EtcdCluster:
    """Its processes end with the stack."""

    def __init__(self, home: Path, stack: ExitStack, size: int) -> None:
        self._home = home
        self._stack = stack
        ports = free_ports(3 * size)
        self.ports, self._peers, self._proxies = ports[::3], ports[1::3], ports[2::3]
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._late_ms: dict[int, int] = {}

    async def start(self) -> list[int]:
        """Start all members. Returns their numbers, the leader's first."""
        for member, port in enumerate(self._proxies):
            proxy = await asyncio.start_server(partial(self._proxy, member), "127.0.0.1", port)
            self._stack.callback(proxy.close)
            self._launch(member)
        members = range(len(self.ports))
        await asyncio.to_thread(awaited, "etcd", lambda: sum(map(self._leads, members)) == 1)
        return sorted(members, key=self._leads, reverse=True)

    def _leads(self, member: int) -> bool:
        url = f"http://127.0.0.1:{self.ports[member]}/v3/maintenance/status"
        with urllib.request.urlopen(url, b"{}", timeout=1) as answer:
            status = json.load(answer)
        return bool(status.get("leader") == status["header"]["member_id"])

    def _run(self, *words: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process

    def _launch(self, member: int) -> None:
        url = "http://127.0.0.1:{}".format
        members = ",".join(f"e{i}={url(port)}" for i, port in enumerate(self._proxies))
        self._processes[member] = self._run(
            *("etcd", "--name", f"e{member}", "--data-dir", str(self._home / str(member))),
            *("--listen-client-urls", url(self.ports[member])),
            *("--advertise-client-urls", url(self.ports[member])),
            *("--listen-peer-urls", url(self._peers[member])),
            *("--initial-advertise-peer-urls", url(self._proxies[member])),
            *("--initial-cluster", members),
        )

    async def _proxy(
        self, member: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with closing(writer), suppress(OSError, asyncio.CancelledError):
            sent, received = await asyncio.open_connection("127.0.0.1", self._peers[member])
            await asyncio.gather(self._pipe(reader, received, -1), self._pipe(sent, writer, member))

    async def _pipe(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, sender: int
    ) -> None:
        loop, due = asyncio.get_running_loop(), 0.0

        def deliver(data: bytes) -> None:
            if not writer.is_closing():
                writer.write(data)

        with suppress(OSError):
            while data := await reader.read(1 << 16):
                delay_s = self._late_ms.get(sender, 0) / 1000
                due = max(due + 1e-6, loop.time() + delay_s)
                loop.call_at(due, deliver, data)
        await asyncio.sleep(due + 1e-3 - loop.time())
        writer.close()

    async def strike(self, member: int, fault: Fault) -> None:
        """Let a member have a fault, and mend it."""
        process = self._processes[member]
        if fault.kind == "restarted":
            process.terminate()
            await asyncio.to_thread(process.wait)
            self._launch(member)
            return
        with ExitStack() as mending:
            if fault.kind == "killed":
                process.kill()
                mending.callback(self._launch, member)
            elif fault.kind == "paused":
                mending.enter_context(paused(process.pid))
            elif fault.kind == "network":
                self._late_ms[member] = fault.delay_ms
                mending.callback(self._late_ms.pop, member)
            else:
                mending.enter_context(late_syncs(process.pid, fault.delay_ms))
            await asyncio.sleep(fault.seconds)
