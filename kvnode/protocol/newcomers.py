"""Newcomers: which nodes may become members of a cluster.

Promises: whoever asks gets the same answer: `kvctl` before it stages a join, the node that stages it,
and each member that computes the plan. Never: looks at anything but the ring, so whether the node is
up is judged elsewhere.
"""

from __future__ import annotations

from kvnode.protocol.ring import Ring


def newcomer_problem(ring: Ring, name: str, address: str = "") -> str:
    """Why a node cannot become a member, as a sentence. Empty when it can.

    Without an address only the name is judged.
    """
    if any(member.id == name for member in ring.members):
        return f"{name} is a member already"
    same = next((member.id for member in ring.members if member.address == address), None)
    return f"{name} has the address of {same}, {address}" if same is not None else ""
