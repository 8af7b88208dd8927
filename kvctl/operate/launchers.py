"""Launchers: how the autoscaler gets a new node, and ends one that has left the cluster.

Promises: a node is stopped only when it is no member any more. Never: runs a shell. A command is a
list of words.

    none             starts nothing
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
from kvctl.facts.replicacount import positions, replicas_in_use
from kvctl.local import addnode
from kvctl.local.cluster import Cluster
from kvnode.protocol.requests import ClusterReport

COMMAND_S = 300.0
"""How long a command of the user may run."""


class Launcher(Protocol):
    """Starts new nodes, and ends those that have left."""

    def grow(self, cluster: ClusterReport, rack: str) -> None:
        """Start one more node. It shows up outside the cluster. Raises `KvError`."""
        ...

    def grow_again(self, cluster: ClusterReport, rack: str) -> bool:
        """No node has shown up: try another one. False if there is no other. Raises `KvError`."""
        ...

    def retire(self, cluster: ClusterReport, left: Sequence[str]) -> Sequence[str]:
        """End nodes that are no members any more, and return their names. Raises `KvError`.

        Those in `left` have handed over their data. The disks of all others must stay.
        """
        ...


class NoLauncher:
    """For a cluster whose spare nodes run already, and wait outside."""

    def grow(self, cluster: ClusterReport, rack: str) -> None:
        """There is no spare node left."""
        raise LaunchFailed("no empty node waits to join: start one with kvnode run --join")

    def grow_again(self, cluster: ClusterReport, rack: str) -> bool:
        """Nothing can be started."""
        return False

    def retire(self, cluster: ClusterReport, left: Sequence[str]) -> Sequence[str]:
        """A node that has left ends by itself."""
        return ()


class LocalLauncher:
    """Starts and stops processes on this machine, for a cluster of `kvctl up`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def grow(self, cluster: ClusterReport, rack: str) -> None:
        """Start the next nK."""
        addnode.add_next(self._cluster, cluster.ring, labels=addnode.Labels(rack=rack))

    def grow_again(self, cluster: ClusterReport, rack: str) -> bool:
        """`grow` has taken an unused name already."""
        return False

    def retire(self, cluster: ClusterReport, left: Sequence[str]) -> Sequence[str]:
        """Stop the processes of former members."""
        former = cluster.ring.former
        gone = [node.name for node in self._cluster.spec.nodes if node.name in former]
        for name in gone:
            self._cluster.end(name)
            self._cluster.forget(name)
        return gone


class CommandLauncher:
    """Runs a command of the user, which is told how many nodes there should be."""

    def __init__(self, words: Sequence[str]) -> None:
        self._words = words

    def grow(self, cluster: ClusterReport, rack: str) -> None:
        """Ask for one node more than are in use."""
        self._run("grow", replicas_in_use(cluster) + 1, "", rack)

    def grow_again(self, cluster: ClusterReport, rack: str) -> bool:
        """Go past the numbers of former members, which cannot start while they have their old disks."""
        highest = max(positions(cluster).values(), default=0)
        if highest <= replicas_in_use(cluster):
            return False
        self._run("grow", highest + 1, "", rack)
        return True

    def retire(self, cluster: ClusterReport, left: Sequence[str]) -> Sequence[str]:
        """Name each node that has left, with a number of replicas that keeps all others."""
        line = " ".join(self._words)
        if left and "{replicas}" in line and "{node}" not in line and not positions(cluster):
            raise Invalid(
                f"stop {', '.join(left)} yourself, or use {{node}} in the launcher: the members "
                "are not numbered, so a lower {replicas} could stop any of them"
            )
        for node in left:
            self._run("shrink", replicas_in_use(cluster), node)
        return tuple(left)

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
            raise LaunchFailed(f"{line} exited with code {done.returncode}: {words_of}")


def command_words(text: str) -> list[str]:
    """The words of `command=...`. Raises `Invalid`."""
    kind, equals, line = text.partition("=")
    try:
        words = shlex.split(line)
    except ValueError as error:
        raise Invalid(f"--launcher {text!r}: {error}") from error
    if kind != "command" or not equals or not words:
        raise Invalid(f"--launcher is local, none or command='...', not {text!r}")
    return words
