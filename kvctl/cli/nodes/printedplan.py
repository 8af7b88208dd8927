"""The plan log: which plan was printed last, for each cluster.

Promises: `cluster commit` without a name commits the plan that this user has seen. Never: keeps the
plan itself, only its name and the racks that it changes.
"""

from __future__ import annotations

from pathlib import Path

import msgspec
from msgspec import Struct

from kvctl.client.endpoints import home
from kvctl.local.faultlog import write_whole
from kvnode.protocol.requests import Racks


class Printed(Struct, frozen=True):
    """A plan that was printed."""

    plan: str
    epoch: int
    racks: Racks = ()


def _path(cluster_id: int) -> Path:
    return home() / "plans" / f"{cluster_id:016x}.json"


def remember(cluster_id: int, printed: Printed) -> None:
    """Note that this plan has been printed."""
    path = _path(cluster_id)
    path.parent.mkdir(parents=True, exist_ok=True)
    write_whole(path, printed)


def last(cluster_id: int) -> Printed | None:
    """The plan that was printed last for a cluster.

    None if there is none, or it has been committed.
    """
    try:
        return msgspec.json.decode(_path(cluster_id).read_bytes(), type=Printed)
    except FileNotFoundError, NotADirectoryError, msgspec.MsgspecError:
        return None


def forget(cluster_id: int) -> None:
    """Note that the plan has been committed. The next commit needs a new look."""
    _path(cluster_id).unlink(missing_ok=True)
