"""An exchange of one partition between a node and a peer that is played by hand."""

from __future__ import annotations

from kvnode import config
from kvnode.core.healing.exchange import PREFIX_BYTES
from kvnode.core.values.hashtree import Span, span_of
from kvnode.protocol import messages as m
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import NodeId
from tests.harness.core.hand import (
    CLIENT,
    N1,
    N2,
    N5,
    WALL,
    Hand,
)
from tests.harness.sim.stories import FIVE, keys_of

LATER = WALL + 3_600_000

KEY = keys_of(N1, N5, N2)[0]
PARTITION = partition_of(KEY, FIVE.q)
ROOT = span_of(PARTITION, FIVE.q)


def begun(hand: Hand, peer: NodeId = N5) -> m.CompareTree:
    """Have n1 begin an exchange of KEY's partition; what it says first."""
    hand.background.clear()
    hand.say(CLIENT, m.RunRepair(1, PARTITION))
    hand.wait(config.SLOW_TICK_MS)
    hand.commit()
    return next(
        ask for who, ask in hand.background if who == peer and isinstance(ask, m.CompareTree)
    )


def finished(hand: Hand, peer: NodeId = N5) -> bool:
    """Whether an exchange of KEY's partition with this peer counts as done."""
    return (PARTITION, peer) in hand.node.exchanges.finished


def compared(ask: m.CompareTree, span: Span, byte: bytes = b"x") -> m.TreeCompared:
    """A peer whose parts of a span are all different."""
    return m.TreeCompared(
        ask.rid,
        ask.step,
        (m.Branches(span.start, span.size, byte * PREFIX_BYTES * len(span.parts())),),
    )


def agreed(ask: m.CompareTree) -> m.TreeCompared:
    """A peer with the same tree."""
    return m.TreeCompared(ask.rid, ask.step, ())


def down_to_keys(hand: Hand, ask: m.CompareTree, leaves: list[int]) -> m.CompareKeys:
    """Answer an exchange so that just these leaves differ, until it asks for their keys."""
    while True:
        differing = []
        for span in ask.spans:
            parts = Span(span.start, span.size).parts()
            tree = hand.store.tree
            hashes = [
                b"\xee" * PREFIX_BYTES
                if any(p.start <= leaf < p.start + p.size for leaf in leaves)
                else tree.hash(p)[:PREFIX_BYTES]
                for p in parts
            ]
            differing.append(m.Branches(span.start, span.size, b"".join(hashes)))
        hand.background.clear()
        sent = hand.say(N5, m.TreeCompared(ask.rid, ask.step, tuple(differing)))
        keys = [
            message for who, message in sent if who == N5 and isinstance(message, m.CompareKeys)
        ]
        if keys:
            return keys[0]
        ask = next(
            message
            for who, message in hand.background
            if who == N5 and isinstance(message, m.CompareTree)
        )
