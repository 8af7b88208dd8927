"""Absurd, late and repeated messages of anti-entropy, said to one node by hand.

None ends in an assertion, or in an exchange that counts as done and is not. The first shows the manner.
"""

from __future__ import annotations

import msgspec
import pytest

from kvnode import config
from kvnode.core.healing.exchange import PREFIX_BYTES
from kvnode.core.values.hashtree import FAN_OUT, LEAVES, Span, leaf_of
from kvnode.protocol import messages as m
from kvnode.protocol import refusals
from kvnode.protocol.refusals import BUSY
from kvnode.protocol.ring import Partition
from tests.harness.core.exchanges import (
    KEY,
    PARTITION,
    ROOT,
    agreed,
    begun,
    compared,
    down_to_keys,
    finished,
)
from tests.harness.core.hand import (
    CLIENT,
    N1,
    N2,
    N3,
    N4,
    N5,
    Hand,
    blob,
    one,
    record_of,
    to,
    version,
)
from tests.harness.sim.stories import FIVE, keys_of

# ---- exchanges: what the other side asks -------------------------------------------------------


SPANS = {
    "before": (ROOT.start - FAN_OUT, FAN_OUT),
    "after": (ROOT.start + ROOT.size, FAN_OUT),
    "too long": (ROOT.start, ROOT.size + 1),
    "across the end": (ROOT.start + ROOT.size - 8, FAN_OUT),
    "a leaf": (ROOT.start, 1),
    "all": (0, LEAVES),
    "beyond all": (LEAVES, 16),
    "beyond 64 bits": ((1 << 64) - 1, (1 << 64) - 1),
}


@pytest.mark.parametrize("name", SPANS)
def test_a_span_outside_the_partition_is_not_looked_at(name: str) -> None:
    """n5 asks for hashes of what it has no business with, or of what there is not."""
    hand = Hand(FIVE)
    start, size = SPANS[name]
    assert not hand.say(
        N5,
        m.CompareTree(
            rid=1, step=1, epoch=1, partition=PARTITION, spans=(m.SpanHash(start, size, b""),)
        ),
    )
    assert hand.counters["ignored_exchange_span"] == 1


@pytest.mark.parametrize("size", [2, 15, 17, 33, 47, 63, 65, 100, 1_000, 65_535])
def test_a_span_of_an_odd_size_stops_no_node(size: int) -> None:
    """At the end of the last partition, but of a size that no tree of ours is cut into."""
    hand = Hand(FIVE, me=N2)  # n2 and n4 own the last partition
    hand.say(
        N4,
        m.CompareTree(
            rid=1,
            step=1,
            epoch=1,
            partition=FIVE.q - 1,
            spans=(m.SpanHash(LEAVES - size, size, b"x"),),
        ),
    )


def test_an_answer_with_a_span_of_an_odd_size_stops_no_node() -> None:
    """The same, told to the side that began."""
    hand = Hand(FIVE, me=N2)
    hand.say(CLIENT, m.RunRepair(1, FIVE.q - 1))
    hand.wait(config.SLOW_TICK_MS)
    hand.commit()
    ask = next(ask for who, ask in hand.background if who == N4 and isinstance(ask, m.CompareTree))
    size = 33
    hand.say(N4, compared(ask, Span(LEAVES - size, size)))


@pytest.mark.parametrize("partition", [FIVE.q, 1 << 40, 0])
def test_a_partition_that_is_not_ours_together_is_refused(partition: int) -> None:
    """There is no such partition, or n1 does not own it."""
    hand = Hand(FIVE)
    assert N1 not in FIVE.owner_ids(Partition(0))
    for ask in (
        m.CompareTree(rid=1, step=1, epoch=1, partition=partition, spans=()),
        m.CompareKeys(rid=1, step=1, epoch=1, partition=partition, spans=(), dots=()),
    ):
        assert one(N5, hand.say(N5, ask), m.ReplicaRefused).reason == refusals.NOT_SHARED


def test_keys_of_another_partition_are_not_told() -> None:
    """n5 names leaves of a partition that it does not own, with one that it does."""
    hand = Hand(FIVE)
    secret = keys_of(N2, N1, N5)[0] if keys_of(N2, N1, N5) else KEY
    foreign = keys_of(N1, N4, N3)[0]
    hand.keep(secret, record_of(version(1, 0)))
    hand.keep(foreign, record_of(version(1, 0)))
    sent = hand.say(
        N5,
        m.CompareKeys(
            rid=1, step=1, epoch=1, partition=PARTITION, spans=((leaf_of(foreign), 1),), dots=()
        ),
    )
    assert not any(
        row.key == foreign
        for message in to(N5, sent)
        if isinstance(message, m.KeysCompared)
        for row in message.rows
    )


def test_leaves_that_are_not_there_are_empty() -> None:
    """Beyond the last leaf, and the same one a thousand times."""
    hand = Hand(FIVE)
    hand.keep(KEY, record_of(version(1, 0)))
    here = leaf_of(KEY)
    spans = ((LEAVES, 1), (1 << 63, 1), (here, 1 << 40), (here, 0), *[(here, 1)] * 1_000)
    told = [
        x
        for span in spans
        for x in to(
            N5,
            hand.say(
                N5,
                m.CompareKeys(rid=1, step=1, epoch=1, partition=PARTITION, spans=(span,), dots=()),
            ),
        )
    ]
    assert len(told) == 1_000
    told = to(
        N5,
        hand.say(
            N5, m.CompareKeys(rid=1, step=1, epoch=1, partition=PARTITION, spans=spans[4:], dots=())
        ),
    )
    assert len(msgspec.msgpack.encode(told)) < 2 * config.EXCHANGE_BYTES_TARGET


def test_an_exchange_that_was_held_up_goes_on_though_another_one_has_begun() -> None:
    """Its throttle kept it for longer than its partition is kept for it; a new one is told to
    wait.
    """
    hand = Hand(FIVE)
    root = m.SpanHash(ROOT.start, ROOT.size, b"x")
    one(
        N5,
        hand.say(N5, m.CompareTree(rid=7, step=1, epoch=1, partition=PARTITION, spans=(root,))),
        m.TreeCompared,
    )
    assert (
        one(
            N2,
            hand.say(N2, m.CompareTree(rid=8, step=1, epoch=1, partition=PARTITION, spans=(root,))),
            m.ReplicaRefused,
        ).reason
        == BUSY
    )
    hand.wait(config.EXCHANGE_BUSY_MS + 100)
    one(
        N2,
        hand.say(N2, m.CompareTree(rid=9, step=1, epoch=1, partition=PARTITION, spans=(root,))),
        m.TreeCompared,
    )
    one(
        N5,
        hand.say(N5, m.CompareTree(rid=7, step=2, epoch=1, partition=PARTITION, spans=(root,))),
        m.TreeCompared,
    )


def test_an_end_of_an_exchange_that_never_began_counts_for_nothing() -> None:
    """n5 says it is done, before, instead of and after an exchange; only one of them was."""
    hand = Hand(FIVE)
    hand.say(N5, m.ExchangeDone(7, 1, PARTITION), m.ExchangeDone(7, 1, 1 << 40))
    assert not finished(hand)
    hand.say(
        N5,
        m.CompareTree(
            rid=7,
            step=1,
            epoch=1,
            partition=PARTITION,
            spans=(m.SpanHash(ROOT.start, ROOT.size, bytes(16)),),
        ),
    )
    hand.say(N5, m.ExchangeDone(8, 1, PARTITION))
    assert not finished(hand)
    hand.say(N5, m.ExchangeDone(7, 1, PARTITION))
    assert finished(hand)


def test_an_end_of_an_exchange_with_the_number_nought_stops_no_node() -> None:
    """A request id is any number from 0 on."""
    hand = Hand(FIVE)
    hand.say(N5, m.ExchangeDone(0, 1, PARTITION))
    assert not finished(hand)


# ---- exchanges: what the other side answers ----------------------------------------------------


def test_an_exchange_with_a_record_that_cannot_be_taken_in_is_not_done() -> None:
    """What the other side held when it began, we do not hold: reaping and recovery must not count
    on it.
    """
    hand = Hand(FIVE)
    ask = down_to_keys(hand, begun(hand), [leaf_of(KEY)])
    hand.say(N5, m.KeysCompared(ask.rid, ask.step, (m.Row(KEY, b"\xc1"),), ()))
    hand.commit()
    assert not finished(hand)


@pytest.mark.parametrize("length", [0, 7, 8 * FAN_OUT - 1, 8 * FAN_OUT + 8, 256])
def test_an_answer_with_hashes_of_a_wrong_length_ends_the_exchange_and_the_next_one_works(
    length: int,
) -> None:
    """Sixteen parts of eight bytes each, no more and no less."""
    hand = Hand(FIVE)
    ask = begun(hand)
    hand.say(
        N5, m.TreeCompared(ask.rid, ask.step, (m.Branches(ROOT.start, ROOT.size, b"x" * length),))
    )
    assert hand.node.exchanges.totals.failed == 1
    assert not finished(hand)

    hand.say(N5, agreed(begun(hand)))
    hand.commit()
    assert finished(hand)


@pytest.mark.parametrize("name", SPANS)
def test_an_answer_about_a_span_outside_the_partition_ends_the_exchange(name: str) -> None:
    """What was not asked, or is not there."""
    if name == "a leaf":
        return  # within the partition: harmless, see the test of odd answers
    hand = Hand(FIVE)
    hand.say(N5, compared(begun(hand), Span(*SPANS[name])))
    assert hand.node.exchanges.totals.failed == 1


def test_answers_to_exchanges_that_never_began_are_ignored() -> None:
    """Whatever id they name: made up, of a request of another kind, or of an exchange with another
    peer.
    """
    hand = Hand(FIVE)
    ask = begun(hand, N5)
    for rid in (0, 1, ask.rid + 100, (1 << 64) - 1):
        hand.say(
            N5,
            m.TreeCompared(rid, ask.step, ()),
            m.KeysCompared(rid, ask.step, (m.Row(KEY, blob(version(1, 0))),), (KEY,)),
        )
    hand.say(
        N4,
        m.TreeCompared(ask.rid, ask.step, ()),
        m.KeysCompared(ask.rid, ask.step, (m.Row(KEY, blob(version(1, 0))),), ()),
    )
    assert not finished(hand)
    assert not hand.store.records
    assert hand.counters["ignored_exchange"] == 10


def test_rows_of_another_partition_are_not_taken_in() -> None:
    """n5 slips in a record of a key that this partition does not have, and asks for one."""
    hand = Hand(FIVE)
    foreign = keys_of(N1, N4, N3)[0]
    mine = keys_of(N1, N4, N3, count=2)[1]
    hand.keep(mine, record_of(version(1, 0)))
    ask = down_to_keys(hand, begun(hand), [leaf_of(KEY)])
    sent = hand.say(
        N5, m.KeysCompared(ask.rid, ask.step, (m.Row(foreign, blob(version(1, 0))),), (mine,))
    )
    assert hand.holds(foreign) == ()
    assert not any(isinstance(message, m.WriteReplica) for message in to(N5, sent))


LEAVES_LEFT = 2 * config.EXCHANGE_LEAVES
"""As many as are compared in two messages."""


@pytest.mark.parametrize("late", ["the same answer again", "an answer to an earlier step"])
def test_an_answer_that_comes_twice_does_not_end_an_exchange_early(late: str) -> None:
    """Two messages' worth of leaves differ. The first answer comes twice, while the second is
    awaited: what only the second would have brought is not here, so the exchange must not be done.
    """
    hand = Hand(FIVE)
    ask = down_to_keys(hand, begun(hand), list(range(ROOT.start, ROOT.start + LEAVES_LEFT)))
    assert sum(size for _, size in ask.spans) < LEAVES_LEFT
    first = m.KeysCompared(ask.rid, ask.step, (), ())
    second = next(x for x in to(N5, hand.say(N5, first)) if isinstance(x, m.CompareKeys))
    hand.say(
        N5, first if late == "the same answer again" else m.TreeCompared(ask.rid, ask.step, ())
    )
    hand.commit()
    assert not finished(hand)

    hand.say(N5, m.KeysCompared(second.rid, second.step, (m.Row(KEY, blob(version(1, 0))),), ()))
    hand.commit()
    assert finished(hand)
    assert hand.holds(KEY)


def test_an_answer_to_a_question_not_yet_asked_does_not_end_an_exchange() -> None:
    """n1 waits for n5 to confirm a record. Meanwhile n5 answers what n1 would ask next: the record
    is not there yet, so the exchange must go on, and n1 too.
    """
    hand = Hand(FIVE)
    hand.keep(KEY, record_of(version(1, 0)))
    ask = down_to_keys(hand, begun(hand), [leaf_of(KEY)])
    sent = hand.say(N5, m.KeysCompared(ask.rid, ask.step, (), (KEY,)))
    record = one(N5, sent, m.WriteReplica)
    for ahead in (1, 2):
        hand.say(N5, m.TreeCompared(ask.rid, ask.step + ahead, ()))
        hand.commit()
    assert not finished(hand)

    hand.say(N5, m.ReplicaWritten([record.rid]))
    hand.commit()
    assert finished(hand)


def test_an_answer_of_the_wrong_kind_counts_for_nothing() -> None:
    """n1 asks for hashes of the tree, and n5 answers with keys, as if it had been asked for those."""
    hand = Hand(FIVE)
    hand.keep(KEY, record_of(version(1, 0)))
    ask = begun(hand)
    sent = hand.say(N5, m.KeysCompared(ask.rid, ask.step, (), (KEY,)))
    assert not to(N5, sent)
    assert not finished(hand)

    hand.say(N5, agreed(ask))
    hand.commit()
    assert finished(hand)


def test_answers_that_were_not_asked_for_do_not_pile_up() -> None:
    """n5 answers one question a hundred times: the exchange remembers what there is to compare
    once.
    """
    hand = Hand(FIVE)
    ask = begun(hand)
    for _ in range(100):
        hand.say(N5, compared(ask, ROOT))
    exchange = next(iter(hand.node.rounds.view().active))
    assert exchange.nodes_compared <= 2 * FAN_OUT


def test_an_exchange_whose_other_side_always_wants_it_again_ends() -> None:
    """n5 has nothing new, and says each time that there is more. It is given up, and begun again
    later.
    """
    hand = Hand(FIVE)
    ask = down_to_keys(hand, begun(hand), [leaf_of(KEY)])
    for _ in range(config.EXCHANGE_REPEATS_MAX):
        ask = one(
            N5,
            hand.say(
                N5, m.KeysCompared(rid=ask.rid, step=ask.step, rows=(), wanted=(), again=True)
            ),
            m.CompareKeys,
        )
    hand.say(N5, m.KeysCompared(rid=ask.rid, step=ask.step, rows=(), wanted=(), again=True))
    assert hand.node.exchanges.totals.failed == 1
    assert not finished(hand)


@pytest.mark.parametrize("times", [1, 2])
def test_an_answer_about_a_span_that_was_not_asked_for_ends_the_exchange(times: int) -> None:
    """n5 answers with the root each time, or with one span twice: there would be ever more to
    compare.
    """
    hand = Hand(FIVE)
    ask = begun(hand)
    branches = m.Branches(ROOT.start, ROOT.size, b"x" * PREFIX_BYTES * FAN_OUT)
    hand.background.clear()
    hand.say(N5, m.TreeCompared(ask.rid, ask.step, (branches,) * times))
    if times == 1:
        ask = next(
            said for who, said in hand.background if who == N5 and isinstance(said, m.CompareTree)
        )
        hand.say(N5, m.TreeCompared(ask.rid, ask.step, (branches,)))
    assert hand.node.exchanges.totals.failed == 1
