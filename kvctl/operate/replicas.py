"""The copies of one key, as each of its owners sees them.

Promises: in a split of the network every side that has an owner is heard. Never: reads the key,
because a read repairs the differences that are being looked at.
"""

from __future__ import annotations

from kvctl.client.blocking import Client
from kvnode.protocol.requests import Explain, Explained
from kvnode.protocol.ring import partition_of

GATHER_MS = 600
"""How long an owner waits for the other members."""
ANSWER_S = 1.2
"""How long it may take to answer."""


def explain_sides(client: Client, key: bytes, db: int | None = None) -> list[Explained]:
    """Ask every owner for the copies that it can reach; any member, if no owner answers.

    Raises `KvError` if no node answers.
    """
    number = client.db if db is None else db
    ring = client.admin.ring()
    owners = ring.owner_ids(partition_of(key, ring.q))
    replies = client.admin.ask_each(
        lambda rid, _: Explain(rid, key, GATHER_MS, number), owners, ANSWER_S
    )
    sides = [reply for owner in owners if isinstance(reply := replies.get(owner), Explained)]
    if sides or db is None:
        return sides or [client.admin.explain(key)]
    return [client.admin.ask(Explained, lambda rid, ms: Explain(rid, key, ms, db))]
