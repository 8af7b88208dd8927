"""Exchanges of two nodes over links that break, and over disks that cannot be read: the next one heals what
this one left.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import Held
from kvnode.protocol import messages as m
from kvnode.protocol.refusals import BUSY
from kvnode.protocol.types import NodeId
from tests.harness.core.exchanges import KEY, PARTITION, ROOT, begun, down_to_keys, finished
from tests.harness.core.hand import (
    CLIENT,
    N1,
    N2,
    N5,
    DictStore,
    Hand,
    one,
    record_of,
    version,
)
from tests.harness.sim.stories import FIVE, keys_of


class Pair:
    """Two nodes by hand, and what is on its way between them."""

    def __init__(self) -> None:
        self.hands = {N1: Hand(FIVE, N1, seed=1), N5: Hand(FIVE, N5, seed=5)}

    def exchange(self, steps: int) -> int:
        """An exchange that n1 begins; after so many messages the link breaks. How many there
        were.
        """
        one_side, other = self.hands[N1], self.hands[N5]
        one_side.background.clear()
        one_side.lose(N2)  # the third owner would have its turn first
        one_side.say(CLIENT, m.RunRepair(1, PARTITION))
        one_side.wait(config.SLOW_TICK_MS)
        one_side.commit()
        mail = self._mail(N1, [])
        passed = 0
        while mail and passed < steps:
            sender, to_, message = mail.pop(0)
            passed += 1
            mail += self._mail(to_, self.hands[to_].say(sender, message))
        if mail:
            one_side.lose(N5)
            other.lose(N1)
        for hand in self.hands.values():
            hand.commit()
            hand.wait(config.EXCHANGE_STEP_MS + 1_000)
        return passed

    def _mail(
        self, sender: NodeId, sent: list[tuple[NodeId | bytes, m.Message]]
    ) -> list[tuple[NodeId, NodeId, m.Message]]:
        hand = self.hands[sender]
        asked = [
            (who, x)
            for who, x in hand.background
            if isinstance(x, m.CompareTree) and x.partition == PARTITION
        ]
        everything = [*sent, *asked]
        hand.background.clear()
        return [
            (sender, NodeId(str(who)), message) for who, message in everything if who in self.hands
        ]


def differing(pair: Pair) -> set[bytes]:
    """One key only n1 has, one only n5 has, one each has another version of, one both have."""
    a, b, c, d = keys_of(N1, N5, N2, count=4)
    for node, key, actor in (
        (N1, a, 1),
        (N5, b, 2),
        (N1, c, 3),
        (N5, c, 4),
        (N1, d, 5),
        (N5, d, 5),
    ):
        pair.hands[node].keep(key, record_of(version(actor, 0)))
    return {a, b, c, d}


def test_an_exchange_cut_after_any_message_loses_nothing_and_the_next_one_heals() -> None:
    """The link breaks after the first message, the second, and so on; never does it count as done
    on a side that lacks something, and the next exchange brings the rest.
    """
    whole = Pair()
    differing(whole)
    count = whole.exchange(10_000)
    assert count > 8

    for steps in range(count):
        pair = Pair()
        keys = differing(pair)
        pair.exchange(steps)
        one_side, other = pair.hands[N1], pair.hands[N5]
        same = all(one_side.holds(key) == other.holds(key) for key in keys)
        assert same or not (finished(one_side) or finished(other, N1)), (
            f"cut after {steps} messages"
        )
        assert all(one_side.holds(key) or other.holds(key) for key in keys)

        pair.exchange(10_000)
        assert all(one_side.holds(key) == other.holds(key) != () for key in keys), (
            f"cut after {steps} messages"
        )
        assert finished(one_side)
        assert finished(other, N1)
        assert pair.exchange(10_000) == 3, "then it is quiet: asked, answered, done"


class Broken(DictStore):
    """A disk on which the keys of no leaf can be told."""

    def leaf(self, leaf: int) -> list[tuple[bytes, Held | None]]:
        raise Unreadable


def test_a_leaf_whose_keys_cannot_be_read_ends_the_exchange_and_stops_no_node() -> None:
    """On the side that begins, on the other side, and under the scrubber."""
    hand = Hand(FIVE, store=Broken(), settings=Settings(scrub_interval_ms=1_000))
    hand.keep(KEY, record_of(version(1, 0)))
    told = hand.say(
        N5,
        m.CompareKeys(
            rid=1, step=1, epoch=1, partition=PARTITION, spans=((leaf_of(KEY), 1),), dots=()
        ),
    )
    assert one(N5, told, m.ReplicaRefused).reason == "unreadable"
    ask = begun(hand)
    with pytest.raises(StopIteration):
        down_to_keys(hand, ask, [leaf_of(KEY)])
    assert hand.node.exchanges.totals.failed == 1
    hand.wait(60_000)
    assert hand.counters["unreadable_leaves"] > 0


def test_the_end_of_one_exchange_does_not_hide_the_other_one() -> None:
    """n5 ends its own while n2 is under way. It must wait if it begins again: two at once would
    send everything twice.
    """
    hand = Hand(FIVE)
    root = m.SpanHash(ROOT.start, ROOT.size, b"x")

    def asks(peer: NodeId, rid: int, step: int = 1) -> m.TreeCompared | m.ReplicaRefused:
        ask = m.CompareTree(rid=rid, step=step, epoch=1, partition=PARTITION, spans=(root,))
        return one(peer, hand.say(peer, ask), m.TreeCompared | m.ReplicaRefused)

    asks(N5, 7)
    hand.wait(config.EXCHANGE_BUSY_MS + 100)
    asks(N2, 8)
    hand.say(N5, m.ExchangeDone(7, 1, PARTITION))
    assert asks(N5, 9) == m.ReplicaRefused(9, BUSY)


def test_an_exchange_whose_beginning_this_boot_has_not_seen_proves_nothing() -> None:
    """The roots were compared with what this node held before it lost its disk. The other side goes
    on with the one branch that differed then, and is done.
    """
    hand = Hand(FIVE)
    branch = m.SpanHash(*ROOT.parts()[0], b"")
    hand.say(N5, m.CompareTree(rid=7, step=2, epoch=1, partition=PARTITION, spans=(branch,)))
    hand.say(N5, m.ExchangeDone(7, 1, PARTITION))
    assert not finished(hand)
