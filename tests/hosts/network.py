"""Hosts on one switch, each a network namespace with its own /etc/hosts and name server.

No host has a route to anywhere else, so no packet leaves them. The namespaces have no names and no
files: each is held by a process that ends with the test's, however that ends.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

TOOLS = ("ip", "nft", "unshare", "nsenter", "setpriv", "openssl")
COMMAND_S = 120
ROOT = Path(__file__).parents[2]
WITH_US = ("setpriv", "--pdeathsig", "KILL")


def why_not_here() -> str:
    """Why this machine cannot make hosts; empty if it can."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "hosts are network namespaces, which need Linux and root"
    if missing := [tool for tool in TOOLS if shutil.which(tool) is None]:
        return f"not installed: {', '.join(missing)} (iproute2, nftables, util-linux, openssl)"
    script = "ip link add br0 type bridge && ip link add type veth && nft add table inet t"
    tried = subprocess.run(
        ["unshare", "--net", "--mount", "sh", "-c", script], capture_output=True, text=True
    )
    return f"namespaces cannot be made here: {tried.stderr.strip()}" if tried.returncode else ""


def ip4(number: int) -> str:
    return f"10.0.0.{number}"


def ip6(number: int) -> str:
    return f"fd00::{number}"


class Host:
    """One machine. Its commands run in its home directory."""

    def __init__(self, name: str, home: Path) -> None:
        self.name, self.home = name, home
        self.number = 0
        """The last part of its addresses."""
        (home / "etc").mkdir(parents=True)
        self.env = {
            "HOME": str(home),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
            "LANG": "C.UTF-8",
        }
        self._processes: list[subprocess.Popen[Any]] = []
        self._holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-c", "echo && exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self._holder.stdout is not None and self._holder.stdout.readline()
        self.pid = self._holder.pid
        self._namespace = os.readlink(f"/proc/{self.pid}/ns/net")
        assert self._namespace != os.readlink("/proc/self/ns/net")
        (home / "etc/pid").write_text(str(self.pid))
        self.set_names({})
        self.set_name_server("127.0.0.1")
        (home / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files dns\n")
        self.sh(
            "ip link set lo up; for f in hosts resolv.conf nsswitch.conf; do"
            " if [ -e /etc/$f ]; then mount --bind etc/$f /etc/$f; fi; done"
        )

    def inside(self, *command: str) -> list[str]:
        """A command line that runs a command on this host, under the same pid."""
        return [*WITH_US, "nsenter", f"-t{self.pid}", "-n", "-m", f"-w{self.home}", *command]

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command to its end."""
        return subprocess.run(
            self.inside(*command),
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_S,
        )

    def sh(self, script: str) -> str:
        """The output of a script that must succeed."""
        ran = self.run("bash", "-ec", script)
        assert ran.returncode == 0, f"{self.name}: {script}\n{ran.stdout}{ran.stderr}"
        return ran.stdout

    def spawn(self, command: Sequence[str], output: str) -> subprocess.Popen[bytes]:
        """Start a command whose output is added to a file of the home directory."""
        with (self.home / output).open("ab") as file:
            process = subprocess.Popen(
                self.inside(*command), env=self.env, stdin=subprocess.PIPE, stdout=file, stderr=file
            )
        self._processes.append(process)
        return process

    def set_names(self, names: dict[str, str]) -> None:
        """Rewrite /etc/hosts: name -> address."""
        lines = [f"{at} {name}\n" for name, at in ({"localhost": "127.0.0.1"} | names).items()]
        (self.home / "etc/hosts").write_text("".join(lines))

    def set_name_server(self, address: str) -> None:
        """Rewrite /etc/resolv.conf. A look-up that gets no answer takes ten seconds, as by default."""
        (self.home / "etc/resolv.conf").write_text(f"nameserver {address}\n")

    def set_number(self, number: int) -> None:
        """Give up its addresses, and take those of this number."""
        self.number = number
        self.sh(
            f"ip addr flush dev eth0 scope global; ip addr add {ip4(number)}/24 dev eth0;"
            f"ip addr add {ip6(number)}/64 dev eth0 nodad; ip link set eth0 up"
        )

    def drop_from(self, *others: Host) -> None:
        """Drop every packet that comes from these hosts, and tell nobody."""
        v4, v6 = (", ".join(ip(other.number) for other in others) for ip in (ip4, ip6))
        rules = f"ip saddr {{ {v4} }} drop; ip6 saddr {{ {v6} }} drop;"
        self.sh(
            f"nft 'table inet cut {{ chain in {{ type filter hook input priority 0; {rules} }}; }}'"
        )

    def heal(self) -> None:
        """Drop nothing any more."""
        self.sh("nft flush ruleset")

    def power_off(self) -> None:
        """Lose the link and then all processes, so that no connection is closed in good order."""
        self.sh("ip link set eth0 down")
        self._kill_all()

    def _kill_all(self) -> None:
        """Kill the processes of this host, also those that a script has left in the background."""
        for entry in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):  # it has ended, or is not ours to look at
                if int(entry.name) != self.pid and os.readlink(entry / "ns/net") == self._namespace:
                    os.kill(int(entry.name), signal.SIGKILL)
        for process in self._processes:
            with process:
                process.kill()
        self._processes.clear()

    def close(self) -> None:
        """End what was started here, and with that the host."""
        self._kill_all()
        self._holder.communicate()


class Network:
    """A switch, and the hosts on it."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.hosts: dict[str, Host] = {}
        self._switch = Host("switch", directory / "switch")
        self._switch.sh("ip link add br0 type bridge; ip link set br0 up")

    def add(self, name: str, number: int) -> Host:
        """A new host with the addresses of this number."""
        host = self.hosts[name] = Host(name, self._directory / name)
        self._switch.sh(
            f"ip link add to-{name} type veth peer name eth0 netns {host.pid};"
            f"ip link set to-{name} master br0 up"
        )
        host.set_number(number)
        return host

    def set_names(self, names: dict[str, str]) -> None:
        """Rewrite /etc/hosts of every host."""
        for host in self.hosts.values():
            host.set_names(names)

    def forget_neighbours(self) -> None:
        """Empty all ARP caches, as a host that takes over an address brings about by announcing it."""
        for host in self.hosts.values():
            host.sh("ip neigh flush dev eth0")

    def close(self) -> None:
        """End all hosts."""
        for host in (*self.hosts.values(), self._switch):
            host.close()
