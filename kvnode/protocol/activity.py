"""What a node has sampled of its clients' requests: hot keys, slow requests, and who sends them.

Promises: a report is about the requests that entered the cluster at this node, so the reports of all
nodes add up. Never: carries a value.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from kvnode import config
from kvnode.protocol.rules import EpochRule, Role, Rules
from kvnode.protocol.wire import Rid, Wire

DISK, SCRIPT, QUEUE = "disk", "script", "queue"
REPLICAS, REPLICAS_OR_LOCK = "replicas", "replicas or lock"
PAUSE, CPU, UNKNOWN = "pause", "cpu", "unknown"
"""What a slow request has waited for."""


class AskHotKeys(Wire, frozen=True, tag=200):
    """Asks for an `ActivityReport` with the keys and partitions only."""

    rules = Rules(Role.READ, EpochRule.NONE)

    rid: Rid


class AskActivity(Wire, frozen=True, tag=201):
    """Asks for a whole `ActivityReport`."""

    rules = Rules(Role.ADMIN, EpochRule.NONE)

    rid: Rid


class ClientLabel(Struct, frozen=True, array_like=True, gc=False):
    """Who sends requests. The connections of one pool have the same label."""

    protocol: str = "native"
    host: str = ""
    name: bytes = b""
    """From Redis' CLIENT SETNAME, or else the name of the library."""
    user: str = ""


class KeyRate(Struct, frozen=True, array_like=True, gc=False):
    """The estimated traffic of a stored key."""

    key: bytes
    reads_per_s: float
    writes_per_s: float


class ClientRate(Struct, frozen=True, array_like=True, gc=False):
    """The estimated traffic of a client, and its open connections."""

    client: ClientLabel
    per_s: float
    connections: int


class SlowRequest(Struct, frozen=True, array_like=True, gc=False):
    """A request that took at least `slow_request_ms`."""

    number: int
    ended_ms: int
    """Wall time."""
    took_ms: float
    command: bytes
    key: bytes
    """Its first stored key; empty if it has none."""
    writes: bool
    waited_for: str
    failed: bool
    client: ClientLabel
    port: int


class DiskStall(Struct, frozen=True, array_like=True, gc=False):
    """A stretch of wall time in which commits took about `commit_ms` each."""

    since_ms: float
    until_ms: float
    commit_ms: float


class ProcessPause(Struct, frozen=True, array_like=True, gc=False):
    """A stretch of wall time in which a node's process did not run."""

    since_ms: float
    until_ms: float


class ActivityReport(Wire, frozen=True, tag=202):
    """The last `ACTIVITY_WINDOW_S` seconds of one node, and its slow log."""

    rules = Rules(Role.NODE, EpochRule.NONE)

    rid: Rid
    wall_ms: int
    samples: int
    keys: tuple[KeyRate, ...]
    partitions: dict[int, float]
    """Partition -> reads and writes per second."""
    clients: tuple[ClientRate, ...] = ()
    slow: tuple[SlowRequest, ...] = ()
    stalls: tuple[DiskStall, ...] = ()
    pauses: tuple[ProcessPause, ...] = ()


def pause_explains(pauses: Iterable[ProcessPause], ended_ms: float, took_ms: float) -> bool:
    """Whether pauses fill at least half of a request's time."""
    began_ms = ended_ms - took_ms
    overlaps = (min(pause.until_ms, ended_ms) - max(pause.since_ms, began_ms) for pause in pauses)
    return 2 * sum(overlap for overlap in overlaps if overlap > 0) >= took_ms


def disk_explains(stalls: Iterable[DiskStall], ended_ms: float, took_ms: float) -> bool:
    """Whether commits that are slow enough to matter fill at least half of a request's time."""
    covered, reached = 0.0, ended_ms - took_ms
    for stall in stalls:
        if stall.until_ms > reached and stall.commit_ms * config.COMMITS_A_REQUEST >= took_ms:
            until = min(stall.until_ms, ended_ms)
            covered += max(0, until - max(stall.since_ms, reached))
            reached = until
    return 2 * covered >= took_ms
