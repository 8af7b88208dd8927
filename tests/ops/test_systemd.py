"""deploy/systemd/kvnode.service: what systemd says of it, and what its command line does."""

from __future__ import annotations

import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kvctl import Client
from tests.harness.live.nodes import free_address
from tests.harness.source import ROOT
from tools.live.procs import START_S

UNIT = (ROOT / "deploy/systemd/kvnode.service").read_text()
BACKUP_UNIT = (ROOT / "deploy/systemd/kvctl-backup.service").read_text()
EXPOSURE_MAX = 20
"""On systemd's scale, where a service without a sandbox has 96."""


def installed(home: Path, unit: str = UNIT) -> str:
    """The unit, with this test's directories."""
    text = unit.replace("/opt/kvctl/bin", str(Path(sys.executable).parent))
    return text.replace("/etc/kvnode", str(home)).replace("/var/lib/kvnode", str(home / "data"))


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd is not installed")
@pytest.mark.parametrize("text", [UNIT, BACKUP_UNIT], ids=["node", "backup"])
def test_systemd_finds_no_fault_and_calls_the_unit_hardened(text: str, tmp_path: Path) -> None:
    """It only warns of a line that it does not know, so nothing may be said of this unit."""
    unit = tmp_path / "kvnode.service"
    unit.write_text(installed(tmp_path, text))
    ran = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert ran.returncode == 0 and "kvnode" not in ran.stdout + ran.stderr, ran.stderr
    rating = ["systemd-analyze", "security", "--offline=true", f"--threshold={EXPOSURE_MAX}", unit]
    ran = subprocess.run(rating, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr


@contextmanager
def service(home: Path, settings: str) -> Iterator[tuple[subprocess.Popen[bytes], socket.socket]]:
    """The process of `ExecStart`, and the socket at which a service manager would listen."""
    (home / "node.toml").write_text(f'name = "n1"\nq = 16\n{settings}')
    (command,) = re.findall(r"(?m)^ExecStart=(.*)", installed(home))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("")  # the kernel chooses an abstract name
        manager.settimeout(START_S)
        env = {"NOTIFY_SOCKET": "@" + manager.getsockname()[1:].decode()}
        with subprocess.Popen(shlex.split(command), env=env) as node:
            try:
                yield node, manager
            finally:
                node.kill()


def test_the_node_says_when_it_serves_survives_a_reload_and_stops_well(tmp_path: Path) -> None:
    address = free_address()
    for first in (True, False):
        with service(tmp_path, f'listen = "{address}"') as (node, manager):
            if first:
                assert (
                    manager.recv(4096) == b"READY=1\nSTATUS=waiting for the other bootstrap nodes"
                )
            assert manager.recv(4096) == f"READY=1\nSTATUS=n1 serves {address}".encode()
            node.send_signal(signal.SIGHUP)
            with Client(address, 30) as kv:
                assert kv.incr("starts") == 2 - first
            node.terminate()
            assert node.wait(START_S) == 0


def test_a_founder_does_not_keep_systemctl_waiting_for_the_others(tmp_path: Path) -> None:
    """They may be started one after the other, by one script."""
    own = free_address()
    settings = f'listen = "{own}"\nbootstrap = "n1={own},n2={free_address()}"'
    with service(tmp_path, settings) as (_, manager):
        assert manager.recv(4096).startswith(b"READY=1\n")


def test_a_wrong_setting_is_not_tried_again_and_again(tmp_path: Path) -> None:
    (final,) = re.findall(r"(?m)^RestartPreventExitStatus=(.*)", UNIT)
    with service(tmp_path, "lisen = 1") as (node, _):
        assert str(node.wait(START_S)) in final.split()


def test_the_command_of_the_backup_unit_and_pod_takes_a_backup(kvctl, tmp_path: Path) -> None:
    (line,) = re.findall(r"(?m)^ExecStart=\S+ (.*)", BACKUP_UNIT)
    in_pod = ", ".join(line.replace("/var/lib/kvctl-backup", "/backups").split())
    assert f"command: [kvctl, {in_pod}]" in (ROOT / "deploy/kubernetes/backup.yaml").read_text()
    kvctl.up(1, "-q", "16", "--secure")
    command = [sys.executable, "-m", "kvctl", *line.replace("/var/lib", str(tmp_path)).split()]
    with subprocess.Popen(command, env=kvctl.env, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout and b"-full-" in process.stdout.readline()
        finally:
            process.terminate()
    assert f"SuccessExitStatus={process.returncode}" in BACKUP_UNIT
    assert kvctl("backup", "verify", str(tmp_path / "kvctl-backup")).code == 0
