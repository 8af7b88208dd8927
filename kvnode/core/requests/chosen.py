"""Which registers in the members' pages of a scan are known to be chosen.

Promises: a value counts as chosen only if a majority has accepted it under one ballot. Any other may
still lose against an older one. Never: reads a key. See docs/internals/ranges.md "Merging".
"""

from __future__ import annotations

from collections.abc import Mapping

from kvnode.core.state.routes import Routes
from kvnode.core.values.consensus import ACCEPTED, VALUED
from kvnode.protocol.consensus import RegisterRow
from kvnode.protocol.replication import ReplicaScanned
from kvnode.protocol.types import NodeId

Parts = Mapping[NodeId, ReplicaScanned]
Latest = dict[bytes, tuple[RegisterRow, list[NodeId]]]


def latest_registers(parts: Parts, bound: bytes) -> Latest:
    """The row with the highest ballot of each key up to a bound, and the members that have sent it."""
    latest: Latest = {}
    for member, part in parts.items():
        for row in part.registers:
            known = latest.get(row.key)
            if known is not None and row.accepted == known[0].accepted:
                known[1].append(member)
            elif known is None or row.accepted > known[0].accepted:
                latest[row.key] = row, [member]
    return {key: found for key, found in latest.items() if key <= bound} if bound else latest


def unchosen(routes: Routes, latest: Latest) -> dict[bytes, int]:
    """The keys whose latest rows are not known to be chosen, each with its partition."""
    found = {}
    for (key, (_, members)), partition in zip(
        latest.items(), routes.partitions(list(latest)), strict=True
    ):
        by_all = set(members).issuperset(routes.poll(partition).members)
        if not by_all and not is_chosen(routes, partition, members):
            found[key] = partition
    return found


def is_chosen(routes: Routes, partition: int, members: list[NodeId]) -> bool:
    """Whether a ballot that these members have accepted is chosen. Former owners do not count."""
    poll = routes.poll(partition)
    return poll.suffice([member for member in members if member in poll.members])


def doubtful_tombstones(routes: Routes, parts: Parts) -> set[bytes]:
    """The keys whose deletion may lose against a value that no page shows."""
    complete = not any(part.lost or part.damaged for part in parts.values())
    if complete and all(member in parts for member in routes.known):
        return set()
    votes: dict[tuple[bytes, bytes], list[NodeId]] = {}
    for member, part in parts.items():
        for key, register in part.dead_registers.items():
            if register >= VALUED:
                votes.setdefault((key, register[ACCEPTED]), []).append(member)
    return {
        key
        for (key, _), members in votes.items()
        if not is_chosen(routes, routes.partition(key), members)
    }
