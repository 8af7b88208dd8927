"""Local clusters: directories under KVCTL_HOME, and the processes of their nodes.

Promises: `down` stops what `up` started, and nothing else. If a node ends while it is starting, the
error shows the last lines of its log. Never: signals a process other than the recorded one.

    KVCTL_HOME/clusters/NAME/
        cluster.json     what to start: names, addresses, n, q, engine, durability
        faults.json      process faults, and the timers that end them
        keys/            with `--secure`: see `keydir.py`
        lock             held while anything here is read in order to change it
        n1/data/  n1/log  n1/stderr  n1/pid.json
"""

from __future__ import annotations

import fcntl
import math
import os
import shutil
import signal
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from kvctl.client.endpoints import NoHome, home
from kvctl.client.errors import Invalid, KvError, LaunchFailed, NoSuchObject
from kvctl.credentials import ADMIN_IDENTITY, KEYS_FOLDER
from kvctl.local import processes
from kvctl.local.faultlog import FaultLog, read_faults, write_whole
from kvctl.local.processes import Process
from kvctl.local.spec import MEMCACHED_PORTS as MEMCACHED_PORTS
from kvctl.local.spec import REDIS_PORTS as REDIS_PORTS
from kvctl.local.spec import ClusterSpec as ClusterSpec
from kvctl.local.spec import NodeSpec as NodeSpec
from kvctl.local.spec import door_address as door_address
from kvctl.output import suggest
from kvnode.config.tomlfile import TomlError, read_toml
from kvnode.protocol import causes, events
from kvnode.protocol.founders import LOCAL_NODE_VARIABLE
from kvnode.protocol.names import endpoint_of

if TYPE_CHECKING:
    from kvctl.client.blocking import Client
    from kvctl.local.keydir import KeyDirectory
    from kvnode.protocol.requests import ClusterReport

NODES_IDENTITY = "nodes"
"""The name of the key that all nodes of a local cluster with keys have."""
STOP_S = 10.0
"""How long a node may take to end after SIGTERM. It allows itself 5 s. Then SIGKILL follows."""
START_S = 60.0
"""How long `up` waits at most for the nodes to see each other. A busy machine may take half a minute to
start five. A node that ends is noticed at once."""
RELOAD_S = 10.0
"""How long the running nodes have to confirm a new list of identities."""
SURE_S = 3.0
"""How long `up` then waits for all of them to count for `quorum` reads."""
LOOK_S = 0.02
FREE_BYTES_MIN = 1_000_000
"""The files of a node with an empty store take less than this."""
LOG_LINES = 8
UNENFORCED, UNENFORCED_VARIABLE = "allow_unenforced_settings", "KVNODE_ALLOW_UNENFORCED_SETTINGS"


class Cluster:
    """A local cluster. Changes are made within `changing()`."""

    def __init__(
        self, spec: ClusterSpec, path: Path | None = None, *, isolated: bool = False
    ) -> None:
        """`path` is the directory of the cluster. By default it follows from the name. `isolated`: its
        nodes do not get the `KVNODE_*` variables of this process.
        """
        self._isolated = isolated
        self.spec = spec
        self.path = path or cluster_path(spec.name)

    # ---- looking ---------------------------------------------------------------------------

    @property
    def name(self) -> str:
        """The name of the cluster."""
        return self.spec.name

    @property
    def addresses(self) -> list[str]:
        """The addresses on which the nodes listen."""
        return [node.address for node in self.spec.nodes]

    @property
    def keys(self) -> KeyDirectory:
        """The keys of a cluster that has some."""
        from kvctl.local.keydir import KeyDirectory

        return KeyDirectory(self.path / KEYS_FOLDER)

    def client(self, addresses: list[str] | None = None) -> Client:
        """A client of these nodes, or of all. It has the nodes' own key, whichever one the user has
        chosen. Raises `NoEndpoint`.
        """
        from kvctl.client.blocking import Client

        key = self.keys.key_file(NODES_IDENTITY) if self.spec.secure else ""
        return Client(",".join(addresses or self.addresses), key=key)

    def reloaded(self) -> Cluster:
        """This cluster with the nodes that cluster.json has now, if that can be read."""
        try:
            spec = msgspec.json.decode((self.path / "cluster.json").read_bytes(), type=ClusterSpec)
        except OSError, msgspec.MsgspecError:
            return self
        return Cluster(spec, self.path, isolated=self._isolated)

    def node(self, name: str) -> NodeSpec:
        """The node of this name. Raises `NoSuchObject`."""
        for node in self.spec.nodes:
            if node.name == name:
                return node
        names = ", ".join(node.name for node in self.spec.nodes)
        raise NoSuchObject(
            f"cluster {self.name} has no node {name}: it has {names}", "kvctl node ls"
        )

    def directory(self, name: str) -> Path:
        """The directory of a node."""
        return self.path / name

    def process(self, name: str) -> Process | None:
        """The process of a node, also if SIGSTOP holds it. None if there is none."""
        try:
            recorded = msgspec.json.decode(
                (self.directory(name) / "pid.json").read_bytes(), type=Process
            )
        except FileNotFoundError, msgspec.MsgspecError:
            return None
        return recorded if processes.alive(recorded) else None

    def running(self) -> list[str]:
        """The names of the nodes that have a process."""
        return [node.name for node in self.spec.nodes if self.process(node.name) is not None]

    def faults(self) -> FaultLog:
        """The process faults as they are recorded now."""
        return read_faults(self.path / "faults.json")

    def last_words(self, name: str) -> str:
        """The last lines that a node wrote to stderr, or else to its log."""
        for file in ("stderr", "log"):
            try:
                lines = (self.directory(name) / file).read_text(errors="replace").splitlines()
            except FileNotFoundError:
                continue
            if lines:
                return "\n".join(lines[-LOG_LINES:])
        return "(it logged nothing)"

    def end_of(self, name: str) -> tuple[str, int] | None:
        """Why a node without a process stopped by itself, and when, in wall milliseconds.

        None if it runs, or left no word.
        """
        file = self.directory(name) / "stderr"
        try:
            lines = [line for line in file.read_text(errors="replace").splitlines() if line.strip()]
            at_ms = file.stat().st_mtime_ns // 1_000_000
        except FileNotFoundError:
            return None
        if not lines or self.process(name) is not None:
            return None
        return lines[-1].removeprefix("kvnode: "), at_ms

    def remember_end(self, log: FaultLog, name: str) -> None:
        """Record how a node ended. Its last words are gone when it starts again."""
        end = self.end_of(name)
        if end is not None:
            log.tell(events.PROCESS_ENDED(node=name, reason=end[0]), end[1])

    # ---- changing --------------------------------------------------------------------------

    @contextmanager
    def changing(self) -> Iterator[FaultLog]:
        """Hold the lock of the cluster, and read `spec` again, which another process may have changed.

        Changed faults are written at the end, even after an error.
        """
        self.path.mkdir(parents=True, exist_ok=True)
        with (self.path / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.spec = self.reloaded().spec
            log = self.faults()
            try:
                yield log
            finally:
                if log != self.faults():
                    write_whole(self.path / "faults.json", log)

    def save(self) -> None:
        """Write cluster.json, within `changing()`. This cluster then counts as the last one brought up."""
        self.path.mkdir(parents=True, exist_ok=True)
        write_whole(self.path / "cluster.json", self.spec)

    def start(self, name: str) -> Process:
        """Start a node, unless it runs already."""
        spec, node = self.spec, self.node(name)
        running = self.process(name)
        if running is not None:
            return running
        directory = self.directory(name)
        directory.mkdir(parents=True, exist_ok=True)
        flags = {
            "--name": name,
            "--listen": node.address,
            "--data": str(directory / "data"),
            "--cluster": spec.name,
            "-n": str(spec.n),
            "-q": str(spec.q),
            "--engine": spec.engine,
            "--durability": spec.durability,
            "--log-file": str(directory / "log"),
        }
        if node.joined or self._has_grown_from(name):
            flags["--join"] = ",".join(other.address for other in spec.nodes if other.name != name)
        else:
            flags["--bootstrap"] = spec.bootstrap
        labels = {"--host-label": node.host, "--rack": node.rack, "--weight": str(node.weight)}
        flags |= {flag: label for flag, label in labels.items() if label not in ("", "1")}
        if spec.placement:
            flags["--placement"] = spec.placement
        if spec.config:
            flags["--config"] = spec.config
        if spec.secure:
            flags["--key"] = str(self.keys.key_file(NODES_IDENTITY))
            flags["--identities"] = str(self.keys.list_file)
        if spec.tls_cert:
            flags |= {"--tls-cert": spec.tls_cert, "--tls-key": spec.tls_key}
        command = [
            sys.executable,
            "-m",
            "kvnode",
            "run",
            *(word for flag in flags.items() for word in flag),
        ]
        command += ["--allow-faults"] * spec.allow_faults
        for protocol, address in spec.doors(node).items():
            command += [f"--{protocol}", address]
        settings = {
            "KVNODE_MAX_PAIR_BYTES": spec.max_pair or None,
            "KVNODE_ALLOW_FLUSH": spec.allow_flush,
            "KVNODE_PRESET": spec.preset or None,
        }
        if self._allows_unenforced_settings():
            settings[UNENFORCED_VARIABLE] = True
        variables = {name: str(value) for name, value in settings.items() if value is not None}
        variables[LOCAL_NODE_VARIABLE] = "1"
        if self._isolated:
            variables = {name: "" for name in os.environ if name.startswith("KVNODE_")} | variables
        process = processes.spawn(command, directory, directory / "stderr", variables)
        write_whole(directory / "pid.json", process)
        return process

    def _has_grown_from(self, name: str) -> bool:
        """Whether this node founded the cluster alone, and another one has the ring, in its process
        or on its disk. With `--bootstrap` and an empty disk, it would then found a second cluster.
        """
        if "," in self.spec.bootstrap:
            return False
        others = [node.name for node in self.spec.nodes if node.name != name]
        return any(
            self.process(other) or (self.directory(other) / "data" / "log.db").exists()
            for other in others
        )

    def _allows_unenforced_settings(self) -> bool:
        """Whether to turn on `allow_unenforced_settings`, so that tests can replay the table
        definitions of their applications. A user who has chosen a value keeps it.
        """
        if self.spec.secure or "dynamodb" not in self.spec.above:
            return False
        if os.environ.get(UNENFORCED_VARIABLE) and not self._isolated:
            return False
        try:
            return not self.spec.config or UNENFORCED not in read_toml(self.spec.config)
        except OSError, TomlError:  # the node refuses that file, and says why
            return False

    def end(self, name: str) -> bool:
        """Stop a node with SIGTERM. Returns False if it had to be killed."""
        process = self.process(name)
        return process is None or processes.end(process, STOP_S)

    def end_all(self) -> list[str]:
        """Stop every node and the timers of its faults. Returns the names of the nodes that ran."""
        with self.changing() as log:
            for fault in log.faults:
                if fault.timer is not None:
                    processes.send(fault.timer, signal.SIGKILL)
            log.faults = []
            if self.running():
                log.tell(events.CLUSTER_STOPPED())
            running = {
                node.name: process
                for node in self.spec.nodes
                if (process := self.process(node.name))
            }
            for process in running.values():
                processes.send(process, signal.SIGTERM)
                processes.send(process, signal.SIGCONT)
            deadline = time.monotonic() + STOP_S
            for process in running.values():
                if not processes.gone_within(process, max(0.0, deadline - time.monotonic())):
                    processes.kill(process)
            return list(running)

    def remove(self) -> None:
        """Delete the directory of the cluster. Its nodes must have ended."""
        assert not self.running()
        shutil.rmtree(self.path)

    # ---- keys ------------------------------------------------------------------------------

    def make_keys(self) -> None:
        """Make the keys of the nodes and of the operator, unless the cluster has them."""
        from kvnode.auth.roles import Role

        if not self.keys.list_file.exists():
            self.keys.add(NODES_IDENTITY, Role.NODE)
            self.keys.add(ADMIN_IDENTITY, Role.ADMIN, password=True)

    def reload_keys(self) -> list[str]:
        """Have the running nodes read the list of identities again. Returns those that did not
        confirm it within `RELOAD_S`.
        """
        before: dict[str, int] = {}
        late, deadline = list(self.running()), math.inf
        while late and time.monotonic() < deadline:
            for name in list(late):
                count = self._reloads(name)
                if name not in before:
                    if count is not None:
                        before[name] = count
                    if (process := self.process(name)) is not None:
                        processes.send(process, signal.SIGHUP)
                elif count is not None and count > before[name]:
                    late.remove(name)
            deadline = min(deadline, time.monotonic() + RELOAD_S)  # from when all have a signal
            time.sleep(LOOK_S)
        return late

    def _reloads(self, name: str) -> int | None:
        """How often a node has taken the list again; None if it does not answer."""
        from kvctl.facts.shape import known

        with suppress(KvError), self.client([self.node(name).address]) as client:
            for _, report in known(client.admin.status(0.5)):
                if report is not None and report.id == name:
                    return report.counters.get("key_reloads", 0)
        return None

    # ---- starting all ----------------------------------------------------------------------

    def start_all(self, *, wait: bool) -> None:
        """Start every node.

        If one ends while starting, stop the others again. Raises `LaunchFailed`.
        """
        founded = (self.path / "cluster.json").exists()
        check_ports(self.spec.listens(*self.spec.nodes), founded=founded)
        chosen = self.spec
        try:
            with self.changing() as log:
                self.spec = msgspec.structs.replace(
                    chosen, nodes=self.spec.nodes, founding=self.spec.founding
                )
                log.faults = []
                for node in self.spec.nodes:
                    self.remember_end(log, node.name)
                log.tell(events.CLUSTER_RESTARTED() if log.acts else events.CLUSTER_STARTED())
                if self.spec.secure:
                    self.make_keys()
                self.save()
                started = {node.name: self.start(node.name) for node in self.spec.nodes}
            if wait:
                self.wait_agreed(started)
                self.wait_sure()
        except BaseException:
            self.end_all()
            raise

    def wait_agreed(self, started: dict[str, Process]) -> None:
        """Wait until each started node sees all others on one epoch. Raises `LaunchFailed`."""
        deadline = time.monotonic() + START_S
        for node in list(self.spec.nodes):
            if node.name in started:
                self.wait_sees(node.name, set(started), started, deadline)

    def wait_sure(self) -> None:
        """Wait until every node counts for `quorum` reads, and Sentinel ports name one node, but no
        longer than `SURE_S`.

        A new disk counts once the other nodes have vouched for it. A node that lost its disk takes
        longer.
        """
        from kvctl.facts.sentinels import sentinels_agree

        deadline = time.monotonic() + SURE_S
        while time.monotonic() < deadline:
            with suppress(KvError), self.client() as client:
                reports = [r for r in client.admin.status(0.5).reports if r is not None]
                if not any(r.recovering for r in reports) and sentinels_agree(reports):
                    return
            time.sleep(LOOK_S)

    def _let_go(self, name: str) -> None:
        """Handle a node that ended while starting. That is right if it has left the cluster.

        Raises `LaunchFailed` if it has not.
        """
        deadline = time.monotonic() + SURE_S
        while time.monotonic() < deadline and (others := self.running()):
            with suppress(KvError):
                if name in self.former(
                    [node.address for node in self.spec.nodes if node.name in others]
                ):
                    return self.forget(name)
                break
            time.sleep(LOOK_S)
        free = shutil.disk_usage(self.path).free
        if free < FREE_BYTES_MIN:
            raise LaunchFailed(
                f"{name} cannot start, because the disk of {self.path} is full ({free} bytes left)",
                "free some space there, or set KVCTL_HOME to a directory on another disk",
            )
        raise LaunchFailed(
            f"{name} ended while starting. Its last output:\n{self.last_words(name)}"
        )

    def former(self, addresses: list[str] | None = None) -> set[str]:
        """The names of the nodes that have left the cluster.

        Raises `NoEndpoint` if no node answers.
        """
        with self.client(addresses) as client:
            return set(client.admin.ring().former)

    def forget(self, name: str) -> None:
        """Do not start this node any more: it has ended, and is no member. Its data stays."""
        assert self.process(name) is None
        with self.changing():
            nodes = [node for node in self.spec.nodes if node.name != name]
            self.spec = msgspec.structs.replace(
                self.spec, nodes=nodes, founding=self.spec.bootstrap
            )
            self.save()

    def wait_serves(self, name: str, process: Process) -> None:
        """Wait until a node that was just started sees all others that run, and that no fault cuts
        off from it.

        Raises `LaunchFailed`.
        """
        held = {n for n in self.running() if (p := self.process(n)) and processes.stopped(p)}
        others = set(self.running()) - held
        others -= self._cut_off(name, others - {name})
        self.wait_sees(name, others | {name}, {name: process}, time.monotonic() + START_S)
        if all(node.name != name for node in self.spec.nodes):
            raise LaunchFailed(
                f"{name} has left the cluster, and cannot rejoin with its old data",
                "kvctl node add",
            )

    def _cut_off(self, name: str, others: set[str]) -> set[str]:
        """Those of the other nodes whose link with this one has a fault that loses or delays messages."""
        from kvnode.protocol.faultkinds import CORRUPT, DELAY, DROP, PARTITION
        from kvnode.protocol.faults import FaultList, ListFaults
        from kvnode.protocol.types import NodeId

        if not others:
            return set()
        try:
            with self.client([self.node(other).address for other in others]) as client:
                answers = client.admin.ask_each(
                    lambda rid, _: ListFaults(rid), {name, *others}, 1.0
                )
        except KvError:
            return set()
        faults = [
            fault
            for answer in answers.values()
            if isinstance(answer, FaultList)
            for fault in answer.faults
            if fault.kind in (PARTITION, DELAY, DROP, CORRUPT)
        ]
        started = NodeId(name)
        return {
            other
            for other in map(NodeId, others)
            if any(f.strikes(other, started) or f.strikes(started, other) for f in faults)
        }

    def wait_sees(
        self, name: str, wanted: set[str], started: dict[str, Process], deadline: float
    ) -> None:
        """Wait until this node has reports of all `wanted` nodes, on one epoch. Raises
        `LaunchFailed`.

        Nodes that ended because they have left the cluster are forgotten, and taken out of
        `started`.
        """
        from kvctl.facts.shape import known

        began = time.monotonic()
        while True:
            for each, process in list(started.items()):
                if not processes.alive(process):
                    self._let_go(each)
                    del started[each]
            if name not in started:
                return
            try:
                with self.client([self.node(name).address]) as client:
                    # On a busy machine half a second may never be enough for all reports.
                    told = _status_by(client, name, wanted, 0.5 + (time.monotonic() - began) / 10)
            except KvError as error:
                # An empty founder can do no more while the nodes that it waits for are stopped.
                if error.cause == causes.BOOTSTRAP_WAITING and len(wanted) < len(self.spec.nodes):
                    return
            else:
                if name in told.ring.former and any(o.member.id == name for o in told.outside):
                    # On an empty disk a former member is a new node, which nobody has asked for.
                    self.end(name)
                    continue
                reports = {str(r.id): r.epoch for _, r in known(told) if r is not None}
                gone = told.ring.former - {name}
                if wanted <= reports.keys() | gone and len(set(reports.values())) == 1:
                    return
            if time.monotonic() > deadline:
                raise LaunchFailed(
                    f"{name} did not see {', '.join(sorted(wanted))} within {START_S:.0f} s",
                    f"see {self.path}/*/log",
                )


def _status_by(client: Client, name: str, wanted: set[str], wait_s: float) -> ClusterReport:
    """The status of the cluster. Any node gives it; if that one does not reach all `wanted`
    members, as in a split, the member `name` is asked itself. Raises `KvError`.
    """
    from kvnode.protocol.requests import ClusterReport, Status

    status = client.admin.status(wait_s)
    pairs = zip(status.ring.members, status.reports, strict=True)
    if status.asked == name or all(report for member, report in pairs if member.id in wanted):
        return status
    own = client.admin.ask_each(
        lambda rid, _: Status(rid, round(wait_s * 1000)), [name], 2 * wait_s
    )
    return next((answer for answer in own.values() if isinstance(answer, ClusterReport)), status)


def cluster_path(name: str) -> Path:
    """The directory of a cluster."""
    return home().absolute() / "clusters" / name


def load(name: str) -> Cluster:
    """A cluster that was brought up before. Raises `NoSuchObject` or `Invalid`."""
    path = cluster_path(name) / "cluster.json"
    try:
        return Cluster(msgspec.json.decode(path.read_bytes(), type=ClusterSpec))
    except FileNotFoundError, NotADirectoryError:
        raise NoSuchObject(f"no local cluster is called {name}", "kvctl up") from None
    except msgspec.MsgspecError as error:
        raise Invalid(
            f"{path} is damaged: {error}", "move it away and run kvctl up again"
        ) from error


def names() -> list[str]:
    """The names of all local clusters. The one that was brought up last comes last."""
    try:
        files = (home() / "clusters").glob("*/cluster.json")
    except NoHome:
        return []
    return [file.parent.name for file in sorted(files, key=lambda f: f.stat().st_mtime)]


def check_ports(addresses: list[str], *, founded: bool = False) -> None:
    """Check that nothing listens on these addresses. Raises `LaunchFailed`.

    Nodes that are `founded` can start on no other ports, because the ring in their data names these.
    """
    for address in addresses:
        host, port = endpoint_of(address)
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((host, port))
            except OSError as error:
                holder, way_out = _holder(int(port))
                why = f"port {port} cannot be used: {os.strerror(error.errno or 0)}{holder}"
                if not founded:
                    raise LaunchFailed(why, f"kvctl up --base-port PORT, or {way_out}") from error
                raise LaunchFailed(
                    f"{why}. The cluster keeps its ports, and its data is safe",
                    f"{way_out}, and then kvctl up again",
                ) from error


def _holder(port: int) -> tuple[str, str]:
    """Which process listens on a port, if this user may know it, and how to end it."""
    import psutil

    with suppress(psutil.Error):
        for entry in psutil.net_connections("tcp"):
            if (
                entry.laddr
                and entry.laddr[1] == port
                and entry.status == psutil.CONN_LISTEN
                and entry.pid
            ):
                what = f" (pid {entry.pid}, {psutil.Process(entry.pid).name()}, listens there)"
                return what, _end_of(entry.pid)
    return "", "stop the process that listens there"


def _end_of(pid: int) -> str:
    """How to end a process: by `kvctl down`, if it is a node of another local cluster."""
    for name in names():
        cluster = load(name)
        if any(p is not None and p.pid == pid for p in map(cluster.process, cluster.running())):
            return suggest("kvctl down --name {}", name)
    return f"end process {pid}"
