"""What a node takes on when it is late, or holds too much already: the pure rule, driven by
hand.
"""

from __future__ import annotations

from unittest.mock import patch

from kvnode import config
from kvnode.protocol import messages as m
from tests.harness.core.hand import CLIENT, N2, N3, Hand, get, put, to
from tests.harness.core.voting import (
    put_stored,
)


def taken(hand: Hand, *asks: m.Message, by: bytes = CLIENT) -> int:
    """How many of these requests are taken on; the others are refused, and told that they left no
    trace.
    """
    failed = [told for told in to(by, hand.hear(by, *asks)) if isinstance(told, m.Failed)]
    assert all((told.error, told.maybe_applied) == (m.Error.OVERLOADED, False) for told in failed)
    return len(asks) - len(failed)


def late(hand: Hand, ms: int) -> None:
    """Messages have waited for this node for so long, and still do."""
    hand.local.waiting_since = hand.now - ms
    hand.wait(config.TICK_MS)


def puts(count: int) -> list[m.Put]:
    return [put(b"k%d" % i) for i in range(count)]


def test_a_node_that_is_late_takes_on_less_but_always_something() -> None:
    """Its inbox has not been empty for 100 ms: what comes now would be answered when nobody
    listens.
    """
    hand = Hand()
    assert taken(hand, *puts(1_000)) == 1_000
    late(hand, config.INBOX_MS // 2)
    assert taken(hand, *puts(1_000)) == 1_000

    late(hand, 2 * config.INBOX_MS)
    assert taken(hand, *puts(10)) == 0, "2,000 are unanswered, three quarters of that is the room"
    hand.commit()
    hand.node._writer.batches.split()
    for peer in (N2, N3):
        hand.hear(peer, *(put_stored(rid) for rid in list(hand.node._writer.ledger.quorums)))
    late(hand, 2 * config.INBOX_MS)
    assert taken(hand, *puts(10_000)) > config.PENDING_MIN - 1
    assert [event.kind for event in hand.local.events.after(0)].count("overloaded") == 1


def test_a_node_that_keeps_up_again_takes_all_on_again() -> None:
    """Half as much more each 100 ms, up to the limit there always is."""
    hand = Hand()
    late(hand, 2 * config.INBOX_MS)
    assert taken(hand, *(get(b"k%d" % i) for i in range(1_000))) == config.PENDING_MIN

    hand.local.waiting_since = 0
    for _ in range(20):
        hand.wait(config.INBOX_MS)
    assert taken(hand, *(get(b"k%d" % i, 1) for i in range(5_000))) == 5_000
    assert [event.kind for event in hand.local.events.after(0)].count("relieved") == 1


def test_who_asks_for_much_does_not_keep_out_who_asks_for_little() -> None:
    """Where there is no room a client that has less than its share in flight is let in all the
    same.
    """
    hand = Hand()
    late(hand, 2 * config.INBOX_MS)
    for _ in range(5):
        taken(hand, *puts(1_000), by=b"greedy")
        hand.wait(config.TICK_MS)
    assert taken(hand, *puts(1_000), by=b"greedy") == 0
    assert taken(hand, *puts(10), by=b"modest") == 10


def test_writes_that_hold_too_much_keep_no_read_out() -> None:
    """A disk that stands still delays acknowledgements: gets need none, and are answered."""
    hand = Hand()
    with patch.object(config, "PENDING_BYTES_MAX", 100_000):
        assert taken(hand, *(put(b"k%d" % i, bytes(9_000)) for i in range(12))) == 12
        hand.wait(config.TICK_MS)
        assert taken(hand, put(b"one more")) == 0
        assert taken(hand, get(b"k1")) == 1

        hand.commit()
        hand.node._writer.batches.split()
        for peer in (N2, N3):
            hand.hear(peer, *(put_stored(rid) for rid in list(hand.node._writer.ledger.quorums)))
        hand.wait(config.TICK_MS)
        assert taken(hand, put(b"one more")) == 1


def test_what_is_answered_takes_up_no_room() -> None:
    """Two of three owners have it, the third is silent: the request is over for its client."""
    hand = Hand()
    assert taken(hand, *puts(500)) == 500
    hand.commit()
    hand.node._writer.batches.split()
    hand.hear(N2, *(put_stored(rid) for rid in list(hand.node._writer.ledger.quorums)))
    late(hand, 2 * config.INBOX_MS)
    assert taken(hand, *(put(b"n%d" % i) for i in range(500))) == config.PENDING_MIN
