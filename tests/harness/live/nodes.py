"""Node processes that a test starts with flags of its own choice."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kvctl import Client, KvError
from tests.conftest import eventually
from tools.live.procs import START_S, free_ports
from tools.live.warm import Started, start_node


def free_address() -> str:
    """An address on loopback that nobody else gets."""
    return f"127.0.0.1:{free_ports(1)[0]}"


class Nodes:
    """Processes by the name of their data directory, and addresses for n1, n2 and n3."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.at = {name: free_address() for name in ("n1", "n2", "n3")}
        self.processes: dict[str, Started] = {}

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{name}={address}" for name, address in self.at.items())

    def start(self, name: str, *flags: str, disk: str = "", at: str = "") -> Started:
        """Start a node, by default at its own address and on the disk of its name."""
        disk = disk or name
        words = ["run", "--name", name, "--listen", at or self.at[name], "-q", "16"]
        words += ["--data", str(self.home / disk), *flags]
        self.processes[disk] = start_node(words, self.home / f"{disk}.log")
        return self.processes[disk]

    def found(self, *flags: str, disks: str = "") -> None:
        """Start all three as founders, and wait until they serve. `disks` ends their names."""
        for name in self.at:
            self.start(name, "--bootstrap", self.bootstrap, *flags, disk=name + disks)
        self.wait_whole()

    def wait_whole(self, members: int = 3) -> None:
        """Wait until all members answer and vote, and nothing moves."""

        def whole() -> bool:
            with suppress(KvError), Client(self.at["n1"]) as kv:
                told = kv.admin.status()
                ready = [
                    r for r in told.reports if r and not (r.voteless or r.avoided or r.strangers)
                ]
                return len(ready) == len(told.reports) == members and not told.ring.moves
            return False

        assert eventually(whole, START_S), {disk: self.log(disk) for disk in self.processes}

    def stop(self, *disks: str) -> None:
        """SIGTERM, which must end each of them well."""
        for disk in disks:
            self.processes[disk].send_signal(signal.SIGTERM)
        for disk in disks:
            assert self.processes.pop(disk).wait(START_S) == 0, self.log(disk)

    def log(self, disk: str) -> str:
        return (self.home / f"{disk}.log").read_text()

    def logged(self, disk: str, text: str) -> dict[str, str]:
        """Wait for a line of the log that has this text, and return it."""

        def lines() -> list[str]:
            return [line for line in self.log(disk).split("\n")[:-1] if text in line]

        assert eventually(lambda: bool(lines()), START_S), self.log(disk)
        return json.loads(lines()[0])


@contextmanager
def running(home: Path) -> Iterator[Nodes]:
    """For a fixture: whatever was started is ended."""
    nodes = Nodes(home)
    try:
        yield nodes
    finally:
        for process in nodes.processes.values():
            if process.poll() is None:
                process.kill()
            process.wait()
