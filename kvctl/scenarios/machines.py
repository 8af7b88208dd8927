"""The processes that a scenario may break: those of a temporary cluster, or of one that `kvctl up`
started.

Promises: a temporary cluster is gone when its run is over, however that ends. On a cluster of `kvctl
up` each process fault is one of `kvctl fault`, with a timer that ends it. Never: touches any other
process.
"""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from kvctl.client.errors import LaunchFailed
from kvctl.local import processes, procfaults
from kvctl.local.cluster import STOP_S, Cluster, ClusterSpec, NodeSpec
from kvctl.local.reserve import HOST, Reservation
from kvctl.local.spec import DOOR_PORTS, DYNAMODB_PORTS, SENTINEL_PORTS
from kvctl.local.warden import guarded

NAME, Q = "scenario", 64
MARGIN_S = 30.0
"""How long after the end of a fault in the scenario its timer would end it."""


class Machines:
    """The processes of a temporary cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._killed_at: dict[str, float] = {}
        """The nodes that were told to end, each with the time at which it is killed."""

    def running(self, name: str) -> bool:
        """Whether a node has a process, even a paused one."""
        return self.cluster.process(name) is not None

    def strike(self, name: str, kind: str, for_s: float) -> bool:
        """Do this to a node. Returns False if there was nothing to do it to."""
        process = self.cluster.process(name)
        if process is None and kind != "wipe":
            return False
        if process is not None:
            match kind:
                case "pause":
                    processes.send(process, signal.SIGSTOP)
                case "stop":
                    processes.send(process, signal.SIGTERM)
                    processes.send(process, signal.SIGCONT)
                    self._killed_at[name] = time.monotonic() + STOP_S
                case "kill":
                    # Not waited for: several may be meant to go in one moment.
                    processes.send(process, signal.SIGKILL)
                    self._killed_at[name] = time.monotonic() + STOP_S
                case _:
                    processes.kill(process)
        if kind == "wipe":
            shutil.rmtree(self.cluster.directory(name) / "data", ignore_errors=True)
        return True

    def rise(self, name: str) -> bool:
        """Start a node, or let it continue.

        Returns False if it has not ended yet; then call again.
        """
        process = self.cluster.process(name)
        at = self._killed_at.get(name)
        if process is not None and at is not None:
            if time.monotonic() < at:
                return False
            processes.kill(process)
        self._killed_at.pop(name, None)
        processes.send(self.cluster.start(name), signal.SIGCONT)
        return True

    def mend(self) -> None:
        """Undo what is left.

        Here that is nothing, because `rise` starts every node that is down.
        """


class GuardedMachines(Machines):
    """The processes of a cluster of `kvctl up`.

    Each fault is listed by `kvctl fault ls`, and ends even if this process dies.
    """

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._faults: dict[str, str] = {}

    def strike(self, name: str, kind: str, for_s: float) -> bool:
        """Do what `kvctl fault` does."""
        try:
            self._faults[name] = procfaults.inflict(self.cluster, name, kind, for_s + MARGIN_S).id
        except LaunchFailed:
            return False
        return True

    def rise(self, name: str) -> bool:
        """End the process fault of a node. Start the node if a fault inside it has ended it."""
        fault = self._faults.pop(name, None)
        if fault is not None:
            procfaults.heal(self.cluster, fault)
        elif not self.running(name):
            procfaults.start(self.cluster, name)
        return True

    def mend(self) -> None:
        """End every fault of this scenario."""
        for name in list(self._faults):
            self.rise(name)


# ---- a cluster of one's own ----------------------------------------------------------------


@contextmanager
def temporary_cluster(
    nodes: int, n: int, settings: str, *, for_tests: bool = False, sentinel: bool = False
) -> Iterator[tuple[Cluster, list[str]]]:
    """Start a cluster in a temporary directory, on free ports, and end it after the `with` block.

    `settings` is the TOML text of the nodes' configuration file. The directory is deleted unless
    the caller has put a reason to keep it into the list that comes with the cluster. With `for_tests`, each
    node also listens for clients of Redis, memcached and DynamoDB, and ignores `KVNODE_*` variables.
    `sentinel` adds the Sentinel port to those.
    """
    beside = (*DOOR_PORTS, SENTINEL_PORTS) if sentinel else DOOR_PORTS
    reserved = Reservation(nodes, beside=beside if for_tests else ())
    root = Path(tempfile.mkdtemp(prefix="kvctl-scenario-"))
    keep_because: list[str] = []
    owner = os.getpid()  # a forked child may leave the block too
    (root / "settings.toml").write_text(settings)
    try:
        with guarded(root):
            places = [f"{HOST}:{port}" for port in reserved.ports]
            specs = [NodeSpec(f"n{i}", place) for i, place in enumerate(places, 1)]
            spec = ClusterSpec(name=NAME, nodes=specs, n=n, q=Q, config=str(root / "settings.toml"))
            if for_tests:
                spec = replace(spec, fronts=True, dynamodb_above=DYNAMODB_PORTS)
                spec = replace(spec, sentinel_above=SENTINEL_PORTS if sentinel else 0)
            cluster = Cluster(spec, root, isolated=for_tests)
            cluster.start_all(wait=True)
            yield cluster, keep_because
            if os.getpid() == owner:
                cluster.end_all()
    finally:
        reserved.close()
        if os.getpid() == owner and not keep_because:
            shutil.rmtree(root, ignore_errors=True)
