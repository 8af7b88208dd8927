"""The copies of one key, as each of its owners sees them.

Promises: in a split of the network every side that has an owner is heard. Never: reads the key,
because a read repairs the differences that are being looked at.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.client.blocking import Client
from kvnode.protocol.requests import Explain, Explained
from kvnode.protocol.ring import partition_of

GATHER_MS = 600
"""How long an owner waits for the other members. It may take twice as long to answer."""


def explain_sides(
    client: Client,
    key: bytes,
    db: int | None = None,
    *,
    gather_ms: int = GATHER_MS,
    fallbacks: bool = False,
) -> list[Explained]:
    """Ask every owner for the copies that it can reach; any member, if no owner answers.

    With `fallbacks`, the other members are asked too, for a side that has hints but no owner.
    Raises `KvError` if no node answers.
    """
    number = client.db if db is None else db
    ring = client.admin.ring()
    owners = ring.owner_ids(partition_of(key, ring.q))
    others = [member.id for member in ring.members if fallbacks and member.id not in owners]
    replies = client.admin.ask_each(
        lambda rid, _: Explain(rid, key, gather_ms, number),
        (*owners, *others),
        2 * gather_ms / 1000,
    )
    sides = [reply for owner in owners if isinstance(reply := replies.get(owner), Explained)]
    for node in others:
        reply = replies.get(node)
        heard = {hint.node for side in sides for hint in side.hints}
        if isinstance(reply, Explained) and any(hint.node not in heard for hint in reply.hints):
            sides.append(reply)
    if sides or db is None:
        return sides or [client.admin.explain(key)]
    return [client.admin.ask(Explained, lambda rid, ms: Explain(rid, key, ms, db))]


def see_the_same(sides: Sequence[Explained]) -> bool:
    """Whether all answers have heard the same from the same nodes: then the network is not split."""
    heard = {
        frozenset((copy.node, copy.state) for copy in (*side.replicas, *side.hints))
        for side in sides
    }
    return len(heard) <= 1
