"""The number of replicas that a launcher is given. Pure.

Promises: where nodes are numbered like the pods of a StatefulSet, the number covers every member and
every waiting node, whatever gaps replacements have left.

    members kv-0, kv-2, kv-3      4 replicas keep them all, and the fifth is a new node
"""

from __future__ import annotations

import re

from kvnode.protocol.requests import ClusterReport

NUMBERED = re.compile(r"(.*?)(\d{1,9})")
GAP_MAX = 16
"""With more unused numbers than this, the names end with something else, such as an address."""


def positions(cluster: ClusterReport) -> dict[str, int]:
    """For each present or former node, the least number of replicas that includes it.

    `kv-0` and `n1` come first. Empty unless all members belong to one such series.
    """
    ring = cluster.ring
    first = NUMBERED.fullmatch(ring.members[0].id)
    if first is None:
        return {}
    numbers: dict[str, int] = {}
    for node in (*ring.members, *ring.removed, *(outsider.member for outsider in cluster.outside)):
        match = NUMBERED.fullmatch(node.id)
        if match and match[1] == first[1]:
            numbers[node.id] = int(match[2])
    numbers = {node: n for node, n in numbers.items() if n <= len(numbers) + GAP_MAX}
    if any(member.id not in numbers for member in ring.members):
        return {}
    from_zero = first[1].endswith("-") or 0 in numbers.values()
    return {node: number + from_zero for node, number in numbers.items()}


def replicas_in_use(cluster: ClusterReport) -> int:
    """The least number of replicas that stops no member and no waiting node."""
    waiting = [o.member for o in cluster.outside if not cluster.ring.was_removed(o.member)]
    nodes = [*cluster.ring.members, *waiting]
    if numbered := positions(cluster):
        return max(numbered.get(node.id, 0) for node in nodes)
    return len(nodes)
