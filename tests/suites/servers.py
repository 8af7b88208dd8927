"""What the suites run against: three real nodes, or with `--peer` the server whose protocol they speak.

Promises: ports come from the system, and every process is ended, also after a failure.
"""

from __future__ import annotations

import argparse
import getpass
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple, NoReturn
from xml.etree import ElementTree

import msgspec

from kvctl.local.cluster import ClusterSpec
from tests.conftest import Kvctl, eventually
from tools.live.procs import free_ports

HOST = "127.0.0.1"


class Nodes(NamedTuple):
    """A cluster of `kvctl up`: the sqlite engine, and fsync."""

    kvctl: Kvctl

    def ports(self, protocol: str) -> list[int]:
        """Where n1, n2 and so on let in clients of `redis` or `memcached`."""
        file = self.kvctl.home / "clusters" / "local" / "cluster.json"
        spec = msgspec.json.decode(file.read_bytes(), type=ClusterSpec)
        return [int(spec.doors(node)[protocol].rpartition(":")[2]) for node in spec.nodes]

    def do(self, line: str) -> None:
        """Run a command of kvctl, which must succeed."""
        ran = self.kvctl(*line.split())
        assert ran.code == 0, f"kvctl {line}: {ran.errors}"


@contextmanager
def three_nodes(*flags: str, page_bytes: int = 0) -> Iterator[Nodes]:
    """Three new nodes, on which clients may delete all keys."""
    with tempfile.TemporaryDirectory() as folder:
        kvctl = Kvctl(Path(folder) / "home")
        if page_bytes := page_bytes or int(os.environ.get("PAGE_BYTES", "0")):
            (Path(folder) / "node.toml").write_text(f"page_bytes = {page_bytes}\n")
            flags += ("--config", str(Path(folder) / "node.toml"))
        try:
            kvctl.up(3, "--fronts", "--max-pair", "1MB", "--allow-flush", *flags)
            yield Nodes(kvctl)
        finally:
            kvctl.end()


@contextmanager
def server(protocol: str, *, peer: bool = False) -> Iterator[int]:
    """The port of an empty server: the first of three nodes, or the installed Redis or memcached."""
    if not peer:
        with three_nodes() as nodes:
            yield nodes.ports(protocol)[0]
        return
    (port,) = free_ports(1)
    command = {
        "redis": ["redis-server", "--bind", HOST, "--save", "", "--port"],
        "memcached": ["memcached", "-l", HOST, "-u", getpass.getuser(), "-p"],
    }[protocol]
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen([*command, str(port)], cwd=folder, stdout=subprocess.DEVNULL) as process,
    ):
        try:
            assert eventually(lambda: _listens(port)), f"{command[0]} does not start"
            yield port
        finally:
            process.kill()


def _listens(port: int) -> bool:
    with socket.socket() as attempt:
        return attempt.connect_ex((HOST, port)) == 0


def run(command: Sequence[str], folder: Path, seconds: float, **env: str) -> tuple[int, str]:
    """The exit code and the output of a program. It is ended with its children when its time is over."""
    with tempfile.TemporaryFile() as output:
        process = subprocess.Popen(
            command,
            cwd=folder,
            env=os.environ | env,
            stdout=output,
            stderr=output,
            process_group=0,
        )
        try:
            with suppress(subprocess.TimeoutExpired):
                process.wait(seconds)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        code = process.wait()
        output.seek(0)
        return code, output.read().decode(errors="replace")


def run_pytest(folder: Path, *words: str) -> dict[str, str]:
    """Test -> why it failed, or nothing if it passed. Tests that skip themselves are left out."""
    with tempfile.NamedTemporaryFile(suffix=".xml") as file:
        command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-c", os.devnull]
        command += ["--rootdir=.", "--confcutdir=.", f"--junitxml={file.name}", *words]
        code, output = run(command, folder, 1_800, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
        assert code in (0, 1) and Path(file.name).stat().st_size, output
        cases = ElementTree.parse(file.name).iter("testcase")
    return {
        case.attrib["name"]: " ".join(
            each.get("message") or each.tag for each in case if each.tag in {"failure", "error"}
        )
        for case in cases
        if case.find("skipped") is None
    }


def arguments(source: str) -> argparse.Namespace:
    """The command line of a suite. `source` says what its path leads to."""
    parser = argparse.ArgumentParser()
    parser.add_argument("path", type=lambda text: Path(text).resolve(), help=source)
    parser.add_argument("only", nargs="*", help="run only these files")
    parser.add_argument("--peer", action="store_true", help="test the real server instead")
    return parser.parse_intermixed_args()


def conclude(outcomes: dict[str, str], goal: int) -> NoReturn:
    """Print what failed and why, and exit with 1 if fewer have passed than the goal says."""
    for name, reason in outcomes.items():
        if reason:
            print(f"  {name}: {' '.join(reason.split())[:200]}")
    passed = sum(not reason for reason in outcomes.values())
    print(f"{passed} of {len(outcomes)} passed; the goal is {goal}")
    raise SystemExit(passed < goal)
