"""Three nodes and a host for clients, each in a network namespace. The nodes allow no injected faults."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from kvctl.operate.diagnose import RECENT_S
from tests.hosts.network import Network, ip4

NODES = {"n1": 1, "n2": 2, "n3": 3}
OPERATOR = 9
PORT, REDIS_PORT = 7001, 6379
ENDPOINTS = ",".join(f"{ip4(number)}:{PORT}" for number in NODES.values())
WAIT_S = 60


class Stage:
    """The cluster of one run. Its processes end with the network."""

    def __init__(self, network: Network) -> None:
        self.hosts = {name: network.add(name, number) for name, number in NODES.items()}
        self.operator = network.add("operator", OPERATOR)
        self.operator.env["KVCTL_CONNECT"] = ENDPOINTS
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ask_from: float | None = None
        """Where the diagnosis begins, if the preparation is an incident of its own."""

    @property
    def asked_s(self) -> int:
        """How far the diagnosis looks back."""
        return round(time.monotonic() - self.ask_from) if self.ask_from else RECENT_S

    def start(self, *names: str) -> None:
        """Start nodes, and wait until they listen."""
        members = ",".join(f"{name}={ip4(number)}:{PORT}" for name, number in NODES.items())
        for name in names:
            address = ip4(NODES[name])
            command = [sys.executable, "-m", "kvnode", "run", "--name", name]
            command += ["--data", str(self.hosts[name].home / "disk/data")]
            command += ["--listen", f"{address}:{PORT}", "--redis", f"{address}:{REDIS_PORT}"]
            command += ["--bootstrap", members, "--insecure-listen"]
            self.processes[name] = self.hosts[name].spawn(command, "log")
        deadline = time.monotonic() + WAIT_S
        for name in names:
            while not self.hosts[name].sh(f"ss -Hltn sport = {REDIS_PORT}"):
                log = (self.hosts[name].home / "log").read_text()
                assert self.processes[name].poll() is None, f"{name} has ended: {log}"
                assert time.monotonic() < deadline, f"{name} does not listen: {log}"
                time.sleep(0.2)

    def start_all(self) -> None:
        """Start the nodes, and wait until they agree on the ring."""
        self.start(*NODES)
        self.kvctl("wait", "ring-ready")

    def restart(self, name: str) -> None:
        """Stop one node, and start it."""
        self.processes[name].terminate()
        self.processes[name].wait(WAIT_S)
        self.start(name)

    def restart_all(self) -> None:
        """Stop all nodes, and then start them."""
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            process.wait(WAIT_S)
        self.start_all()

    def python(self, module: str, *arguments: object) -> str:
        """The output of a module that runs on the clients' host, and must succeed."""
        ran = self.operator.run(sys.executable, "-m", module, *map(str, arguments))
        assert ran.returncode == 0, f"{module} {arguments}: {ran.stdout}{ran.stderr}"
        return ran.stdout

    def kvctl(self, *arguments: object) -> str:
        """The output of a command that must succeed."""
        return self.python("kvctl", *arguments)

    def run_client(self, *arguments: object) -> None:
        """Run a program of `clients.py` to its end."""
        self.python("tests.incidents.clients", *arguments)

    @contextmanager
    def client(self, *arguments: object, host: str = "") -> Iterator[None]:
        """Keep a program of `clients.py` running, by default on the clients' host."""
        place = self.hosts.get(host, self.operator)
        command = [sys.executable, "-m", "tests.incidents.clients", *map(str, arguments)]
        with running(place.spawn(command, "clients.log")):
            yield


@contextmanager
def running(process: subprocess.Popen[bytes]) -> Iterator[subprocess.Popen[bytes]]:
    """End a process after the block, which it must outlive."""
    try:
        yield process
        assert process.poll() is None, f"ended early: {process.args!r}"
    finally:
        process.terminate()
        process.wait(WAIT_S)
