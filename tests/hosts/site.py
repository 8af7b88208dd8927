"""A cluster with keys on hosts of its own, and the clients that load and watch it.

Node nK runs on host kvK, which has the number K. The operator and the clients are on host `op`.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from kvctl.local.keydir import KeyDirectory
from kvnode.auth.roles import Role
from tests.conftest import eventually
from tests.hosts.network import COMMAND_S, Host, Network, ip4

PORT, OPERATOR = 7001, 100
WITHIN_S = 90.0
"""How long is waited for what has no promised time."""
UNDER_LOAD = ("needs repair", "hints", "repair age")


class Write(NamedTuple):
    """One write of `probe.py`."""

    way: str
    began: float
    ended: float
    problem: str


class Site:
    """The hosts of one test."""

    def __init__(self, directory: Path) -> None:
        self.network = Network(directory)
        self.op = self.network.add("op", OPERATOR)
        self.keys = KeyDirectory(directory / "keys")
        self.keys.add("nodes", Role.NODE)
        self.keys.add("admin", Role.ADMIN, password=True)
        self.op.env["KVCTL_KEY"] = str(self.keys.key_file("admin"))
        self.addresses: dict[str, str] = {}
        """Node -> the address that it advertises."""
        self._bootstrap = ""
        self._nodes: dict[str, subprocess.Popen[bytes]] = {}
        self._loads: dict[str, subprocess.Popen[bytes]] = {}

    # ---- nodes -----------------------------------------------------------------------------

    def host(self, node: str) -> Host:
        return self.network.hosts[f"kv{node[1:]}"]

    def add_hosts(self, count: int) -> list[Host]:
        return [self.network.add(f"kv{number}", number) for number in range(1, count + 1)]

    def found(self, count: int, place: Callable[[int], str] = ip4, *flags: str) -> None:
        """Start the founders, on hosts that are there. `place` gives the name or address of each."""
        self.addresses = {f"n{k}": f"{place(k)}:{PORT}" for k in range(1, count + 1)}
        self._bootstrap = ",".join(f"{node}={at}" for node, at in self.addresses.items())
        self.op.env["KVCTL_CONNECT"] = ",".join(self.addresses.values())
        for node in self.addresses:
            self.start(node, *flags)
        self.wait_healthy()

    def start(self, node: str, *flags: str, data: str = "data") -> None:
        """Start a node, as a founder unless the flags say otherwise."""
        address = self.addresses[node]
        everywhere = "[::]" if address.startswith("[") else "0.0.0.0"
        command = [sys.executable, "-m", "kvnode", "run", "--name", node, "--data", data]
        command += ["--listen", f"{everywhere}:{PORT}", "--advertise", address, "-q", "64"]
        command += ["--key", str(self.keys.key_file("nodes"))]
        command += ["--identities", str(self.keys.list_file), *flags]
        if not {"--join", "--bootstrap"} & set(flags):
            command += ["--bootstrap", self._bootstrap]
        self._nodes[node] = self.host(node).spawn(command, "node.log")

    def stop(self, node: str, number: signal.Signals = signal.SIGTERM) -> None:
        self._nodes[node].send_signal(number)
        self._nodes[node].wait(COMMAND_S)

    def log(self, node: str) -> str:
        return (self.host(node).home / "node.log").read_text()

    def logs(self) -> str:
        """The last lines of all nodes, for a failure."""
        return "\n".join(line for n in self._nodes for line in self.log(n).splitlines()[-12:])

    # ---- the operator ----------------------------------------------------------------------

    def kvctl(self, line: str) -> Any:
        """The JSON of a command that must succeed."""
        return json.loads(self.op.sh(f"kvctl -o json {line}"))

    def wait_healthy(self) -> None:
        """Wait until `kvctl check` finds nothing wrong but what writes under way bring about."""
        assert eventually(lambda: not self.findings(), WITHIN_S), (
            f"{self.findings()}\n{self.logs()}"
        )

    def findings(self) -> dict[str, str]:
        """Rule of `kvctl check` -> what is wrong."""
        ran = self.op.run("kvctl", "check", "-o", "json")
        if not ran.stdout:
            return {"answer": ran.stderr}
        wrong = (rule for rule in json.loads(ran.stdout)["rules"] if rule["state"] != "OK")
        return {rule["rule"]: rule["detail"] for rule in wrong if rule["rule"] not in UNDER_LOAD}

    # ---- the clients -----------------------------------------------------------------------

    def begin_load(self, *ways: str, routed: bool = False) -> None:
        """Start a workload in each of two modes, and a probe of these ways. Unless it is `routed`, a
        workload sends each request to any founder.
        """
        for mode in ("strong", "quorum"):
            words = [mode, str(len(self.addresses)), *["routed"] * routed]
            command = [sys.executable, "-m", "tests.hosts.load", *words]
            self._loads[mode] = self.op.spawn(command, f"{mode}.log")
        self._probe = self.op.spawn([sys.executable, "-m", "tests.hosts.probe", *ways], "probe.log")
        for mode in self._loads:
            log = self.op.home / f"{mode}.log"
            assert eventually(log.read_text, WITHIN_S) and log.read_text() == "running\n", mode
        for way in ways:
            self.served_after(way, 0)

    def writes(self, way: str, since: float) -> list[Write]:
        """The writes of the probe that ended after this time."""
        *lines, _ = (self.op.home / "probe.log").read_text().split("\n")
        assert all(line.startswith("[") for line in lines), lines[-20:]
        every = (Write(*json.loads(line)) for line in lines)
        return [write for write in every if write.way == way and write.ended > since]

    def failures(self, way: str, since: float, sent_after: float = 0) -> list[Write]:
        """Those that failed. There must have been writes.

        A write that a fault has lost fails only at its timeout. `sent_after` leaves it out.
        """
        writes = [write for write in self.writes(way, since) if write.began > sent_after]
        assert writes
        return [write for write in writes if write.problem]

    def served_after(self, way: str, since: float) -> float:
        """How many seconds after this time a write first succeeded."""

        def successes() -> list[Write]:
            return [write for write in self.writes(way, since) if not write.problem]

        assert eventually(successes, WITHIN_S), f"{self.writes(way, since)[-1:]}\n{self.logs()}"
        return successes()[0].ended - since

    def go_on_for(self, seconds: float) -> None:
        """Let a fault last. No node may end by itself meanwhile."""
        running = [node for node, process in self._nodes.items() if process.poll() is None]
        time.sleep(seconds)
        assert all(self._nodes[node].poll() is None for node in running), self.logs()

    def judge(self) -> None:
        """End the workloads. The checker must pass both histories."""
        self._probe.kill()
        for load in self._loads.values():
            load.stdin.close()
        for mode, load in self._loads.items():
            code, told = load.wait(2 * COMMAND_S), (self.op.home / f"{mode}.log").read_text()
            assert code == 0, told
            verdict = json.loads(told.splitlines()[-1])
            print(f"{mode}: {verdict}")
            assert verdict["passed"] and verdict["acknowledged"], f"{verdict}\n{self.logs()}"
