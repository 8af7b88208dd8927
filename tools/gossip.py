"""What gossip has brought to a node, which its reports do not show."""

from __future__ import annotations

from kvnode.core.liveness.membership import Membership


def incarnations(membership: Membership) -> dict[str, int]:
    """The latest incarnation of each other member that a node has heard of; 0 if none."""
    return {node: seen.alive.incarnation for node, seen in membership._seen.items()}
