"""Launchers: how the autoscaler gets a new node, and ends one that has left the cluster.

Promises: a node is stopped only when it is no member any more. Never: runs a shell. A command is a
list of words.

    local            starts and stops kvnode processes of a cluster of `kvctl up`
    command='...'    a command of the user, e.g. command='kubectl scale statefulset kv --replicas={replicas}':
                     {replicas}, {node} and {action} (grow, shrink) are filled in, and are also in its
                     environment as KVCTL_REPLICAS, KVCTL_NODE and KVCTL_ACTION
"""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Sequence
from typing import Protocol

from kvctl.client.errors import Invalid, LaunchFailed
from kvctl.facts.racks import busiest
from kvctl.local import addnode
from kvctl.local.cluster import Cluster
from kvnode.protocol.requests import ClusterReport

COMMAND_S = 300.0
"""How long a command of the user may run."""


class Launcher(Protocol):
    """Starts new nodes, and ends those that have left."""

    def grow(self, cluster: ClusterReport) -> None:
        """Start one more node. It shows up outside the cluster. Raises `KvError`."""
        ...

    def retire(self, cluster: ClusterReport) -> Sequence[str]:
        """End the nodes that have left the cluster, and return their names. Raises `KvError`."""
        ...


class LocalLauncher:
    """Starts and stops processes on this machine, for a cluster of `kvctl up`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def grow(self, cluster: ClusterReport) -> None:
        """Start the next nK, in the rack that needs it most."""
        addnode.add_next(self._cluster, cluster.ring, labels=addnode.Labels(rack=_rack(cluster)))

    def retire(self, cluster: ClusterReport) -> Sequence[str]:
        """Stop the processes of former members."""
        former = cluster.ring.former
        gone = [node.name for node in self._cluster.spec.nodes if node.name in former]
        for name in gone:
            self._cluster.end(name)
            self._cluster.forget(name)
        return gone


class CommandLauncher:
    """Runs a command of the user, which is told how many nodes there should be."""

    def __init__(self, words: Sequence[str], members: int) -> None:
        self._words = words
        self._wanted = members
        """The number that the command was given last. At first it is the number of members."""

    def grow(self, cluster: ClusterReport) -> None:
        """Ask for one node more than there are members."""
        self._run("grow", len(cluster.ring.members) + 1, "", _rack(cluster))

    def retire(self, cluster: ClusterReport) -> Sequence[str]:
        """When members have left, ask for as many nodes as there are members."""
        members = len(cluster.ring.members)
        if cluster.ring.moves or cluster.ring.leaving or members >= self._wanted:
            return ()
        last = cluster.ring.removed[-1].id if cluster.ring.removed else ""
        self._run("shrink", members, last)
        return (last,)

    def _run(self, action: str, replicas: int, node: str, rack: str = "") -> None:
        filled = {"{replicas}": str(replicas), "{node}": node, "{action}": action, "{rack}": rack}
        words = list(self._words)
        for name, value in filled.items():
            words = [word.replace(name, value) for word in words]
        told = {"KVCTL_ACTION": action, "KVCTL_REPLICAS": str(replicas), "KVCTL_NODE": node}
        line = shlex.join(words)
        try:
            done = subprocess.run(  # noqa: S603 -- the user's own command line
                words,
                env=os.environ | told,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=COMMAND_S,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise LaunchFailed(f"{line}: {error}", "see kvctl autoscale --launcher") from error
        if done.returncode:
            words_of = (done.stderr or done.stdout).strip()[-400:]
            raise LaunchFailed(f"{line} ended with {done.returncode}: {words_of}")
        self._wanted = replicas


def _rack(cluster: ClusterReport) -> str:
    """The rack in which a new node is of most use; empty without racks."""
    return busiest(cluster.ring.members, cluster.ring.n)[0]


def command_words(text: str) -> list[str]:
    """The words of `command=...`. Raises `Invalid`."""
    kind, equals, line = text.partition("=")
    try:
        words = shlex.split(line)
    except ValueError as error:
        raise Invalid(f"--launcher {text!r}: {error}") from error
    if kind != "command" or not equals or not words:
        raise Invalid(f"--launcher is local or command='...', not {text!r}")
    return words
