"""The traffic of a whole cluster, from the samples of its nodes. Pure.

Promises: a request counts once, at the node that its client asked. A slow write is blamed on another
node's disk only if that node owns the key and had slow commits at that time. Never: calls a partition hot
whose share could be chance.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Mapping

from msgspec import Struct

from kvnode.protocol import activity as a
from kvnode.protocol.ring import Ring, partition_of

RECENT_MS = 300_000
"""Older slow requests are left out."""
HOT_SHARE, HOT_FACTOR, HOT_PER_S, HOT_DEVIATIONS = 0.05, 2, 2, 5
"""A hot partition has at least this share of the traffic, so many times its fair share, this rate, and
is so many standard deviations above the mean."""


class KeyName(Struct, frozen=True):
    """A key of a database, or an item of a table."""

    key: bytes
    db: int | None = 0
    table: str | None = None
    parts: tuple[str, ...] = ()
    """An item's partition key and sort key. Empty for the range of a Query."""


class HotKey(Struct, frozen=True):
    """A key with its traffic."""

    name: KeyName
    reads_per_s: float
    writes_per_s: float
    share: float
    partition: int
    owners: tuple[str, ...]


class SlowEntry(Struct, frozen=True):
    """A slow request, and the node that took it."""

    node: str
    name: KeyName
    waited_for: str
    request: a.SlowRequest


class BusyClient(Struct, frozen=True):
    """A client with its traffic to all nodes."""

    label: a.ClientLabel
    per_s: float
    connections: int
    nodes: tuple[str, ...]


class ClusterActivity(Struct, frozen=True, kw_only=True):
    """What the nodes that answered have sampled. Each list begins with its highest."""

    per_s: float
    keys: list[HotKey]
    hot_partitions: dict[int, float]
    """Partition -> its share of the traffic."""
    slow: list[SlowEntry]
    clients: list[BusyClient]
    missing: Mapping[str, str] = {}
    """Node -> why it is left out."""
    restricted: bool = False
    """Whether slow requests and clients are left out, because they need the role `admin`."""


def combine(
    ring: Ring, reports: Mapping[str, a.ActivityReport], named: Callable[[bytes], KeyName]
) -> ClusterActivity:
    """Add up the reports of the nodes. `named` decodes a stored key."""
    partitions: dict[int, float] = defaultdict(float)
    reads: dict[bytes, float] = defaultdict(float)
    writes: dict[bytes, float] = defaultdict(float)
    for report in reports.values():
        for partition, per_s in report.partitions.items():
            partitions[partition] += per_s
        for rate in report.keys:
            reads[rate.key] += rate.reads_per_s
            writes[rate.key] += rate.writes_per_s
    total = sum(partitions.values())
    keys = [
        HotKey(
            name=named(key),
            reads_per_s=reads[key],
            writes_per_s=writes[key],
            share=(reads[key] + writes[key]) / total,
            partition=partition_of(key, ring.q),
            owners=tuple(ring.owner_ids(partition_of(key, ring.q))),
        )
        for key in sorted(reads, key=lambda key: (-reads[key] - writes[key], key))
    ]
    samples = max(1, sum(report.samples for report in reports.values()))
    fair = 1 / ring.q
    least = max(HOT_SHARE, HOT_FACTOR * fair, fair + HOT_DEVIATIONS * math.sqrt(fair / samples))
    busiest = sorted(partitions.items(), key=lambda pair: -pair[1])
    slow = [
        SlowEntry(node, named(request.key), _waited_for(node, request, ring, reports), request)
        for node, report in reports.items()
        for request in report.slow
        if report.wall_ms - request.ended_ms < RECENT_MS
    ]
    return ClusterActivity(
        per_s=total,
        keys=keys,
        hot_partitions={p: n / total for p, n in busiest if n >= max(least * total, HOT_PER_S)},
        slow=sorted(slow, key=lambda entry: -entry.request.took_ms),
        clients=_clients(reports),
    )


def _waited_for(
    node: str, request: a.SlowRequest, ring: Ring, reports: Mapping[str, a.ActivityReport]
) -> str:
    if request.waited_for in (a.DISK, a.QUEUE, a.PAUSE, a.CPU):
        return f"{request.waited_for} of {node}"
    if not request.key:
        return request.waited_for
    owners = sorted(reports.keys() & ring.owner_ids(partition_of(request.key, ring.q)))
    span = request.ended_ms, request.took_ms
    if paused := [owner for owner in owners if a.pause_explains(reports[owner].pauses, *span)]:
        return f"pause of {','.join(paused)}"
    # A strong read may have to wait for a write of its key.
    if not (request.writes or request.waited_for == a.REPLICAS_OR_LOCK):
        return request.waited_for
    stalled = [owner for owner in owners if a.disk_explains(reports[owner].stalls, *span)]
    return f"disk of {','.join(stalled)}" if stalled else request.waited_for


def _clients(reports: Mapping[str, a.ActivityReport]) -> list[BusyClient]:
    by_label: dict[a.ClientLabel, dict[str, a.ClientRate]] = defaultdict(dict)
    for node, report in reports.items():
        for rate in report.clients:
            by_label[rate.client][node] = rate
    clients = [
        BusyClient(
            label,
            sum(rate.per_s for rate in rates.values()),
            sum(rate.connections for rate in rates.values()),
            tuple(rates),
        )
        for label, rates in by_label.items()
    ]
    return sorted(clients, key=lambda client: (-client.per_s, -client.connections))
