"""Ends: why the process of a local node is gone, and what was done to nodes from outside, as events.

Promises: a node that stopped by itself is quoted. Never: guesses. Where a process left no word and no
command of `kvctl` ended it, something else killed it, and that is what is said.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from kvctl.local.cluster import Cluster
from kvnode.protocol.requests import Event

ON_PURPOSE = "injected fault"
"""What a node writes last if a fault inside it has ended it."""
BY_HAND = "an operator stopped it"
SIGNALLED = "it stopped cleanly, at a signal from outside"
KILLED = "its process was killed from outside, and left no last words"
TAIL_BYTES = 1_024


def ended(cluster: Cluster) -> dict[str, str]:
    """Why each node has no process, in a clause. Left out are nodes with a recorded fault, and
    those that have left the cluster.
    """
    log = cluster.faults()
    struck = {fault.target for fault in log.faults}
    found = {}
    for node in cluster.spec.nodes:
        if node.name not in struck and cluster.process(node.name) is None:
            end, farewell = (
                cluster.end_of(node.name),
                _farewell(cluster.directory(node.name) / "log"),
            )
            if end is not None:
                found[node.name] = end[0]
            elif farewell != f"{node.name} has left the cluster":
                stopped = _was_stopped(log.acts, node.name)
                found[node.name] = BY_HAND if stopped else SIGNALLED if farewell else KILLED
    return found


def _farewell(log: Path) -> str:
    """The last line of a node's log, if it tells of a clean end; else empty."""
    with suppress(OSError, ValueError, IndexError), log.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES))
        last = json.loads(file.read().splitlines()[-1])
        if isinstance(last, dict) and (last.get("kind"), last.get("level")) == ("stop", "info"):
            return str(last.get("text"))
    return ""


def _was_stopped(acts: Sequence[Event], name: str) -> bool:
    """Whether the last that was done to a node was to stop it."""
    about = [act.text for act in acts if act.text.startswith((f"{name} ", "all nodes "))]
    return bool(about) and about[-1].endswith("stopped")


def happened(cluster: Cluster) -> list[Event]:
    """What was done to the nodes of a cluster from outside, and how those that are down ended."""
    log = cluster.faults()
    for node in cluster.spec.nodes:
        cluster.remember_end(log, node.name)
    return log.acts
