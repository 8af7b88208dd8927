"""A coordinator by hand: what it is asked, and whom it asks."""

from __future__ import annotations

from kvnode.protocol import messages as m
from kvnode.protocol.types import NodeId
from tests.harness.core.hand import (
    CLIENT,
    WALL,
    Hand,
    one,
    ring_of,
    version,
)

KEY = b"k"
OLD = version(5, -5_000, value=b"old")
OTHER = version(6, -4_000, value=b"other")
NEW = version(6, -4_000, {5: (WALL - 5_000) << 16}, b"new")
FIVE = ring_of("n1 n2 n3 n4 n5")


def peers(hand: Hand, key: bytes = KEY) -> tuple[NodeId, ...]:
    """The other owners of a key, in the order in which they are asked."""
    found = hand.local.routes.peers[hand.local.routes.partition(key)]
    assert found is not None
    return found


def ask(hand: Hand, question: m.Get | m.Put) -> tuple[int, m.ReadReplica]:
    """Start a read; its rid among nodes, and the question to the first peer asked."""
    sent = hand.hear(CLIENT, question)
    first = one(peers(hand)[0], sent, m.ReadReplica)
    return first.rid, first


def foreign(hand: Hand) -> tuple[bytes, tuple[NodeId, ...]]:
    """A key this node does not own, and its owners."""
    routes = hand.local.routes
    key = next(
        k for k in (b"%d" % i for i in range(99)) if routes.peers[routes.partition(k)] is None
    )
    return key, routes.owners[routes.partition(key)]


def stranger() -> tuple[Hand, bytes, tuple[NodeId, ...]]:
    """A node, a key that it does not own, and the owners."""
    hand = Hand(FIVE)
    return hand, *foreign(hand)
