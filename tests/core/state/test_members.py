"""Whom an inquiry asks, which answers count, and when it ends."""

import pytest

from kvnode.core.state.members import NO_ANSWER, UNREACHABLE, WHOLE_RING, Inquiry, Wait
from kvnode.core.state.ringchange import RingChange
from kvnode.protocol.messages import ReadReplica, ReplicaRead, ReplicaSame
from tests.harness.sim.doors import started

DEADLINE_MS = 1_000


class Asked:
    """An inquiry of n1 to n2 and n3, whose answers and time the test supplies."""

    def __init__(self, slow=(), **options):
        self.local = started().node("n1").local
        self.members = self.local.members
        self.sent, self.ended = [], []
        for node in slow:
            self.local.peers.ranking.overtaken(node, self.local.now)
        self.inquiry = Inquiry(
            nodes=["n2", "n3"],
            question=lambda rid, _: ReadReplica(rid, 1, b"k", b""),
            kind=ReplicaRead,
            then=self.ended.append,
            deadline=self.local.now + DEADLINE_MS,
            send=lambda node, _: self.sent.append(node),
            **options,
        )
        self.members.ask(self.inquiry)

    def answer(self, node, record=b""):
        self.members.on_answer(node, ReplicaRead(self.inquiry.rid, record))

    def advance(self, ms):
        self.local.now += ms
        self.members.on_tick(self.local.now)


def any_answer(inquiry):
    return inquiry.answers


def test_without_a_rule_all_are_waited_for_until_the_deadline():
    asked = Asked()
    asked.answer("n2")
    asked.advance(DEADLINE_MS / 2)
    assert not asked.ended
    asked.advance(DEADLINE_MS)
    asked.answer("n3")
    assert len(asked.ended) == 1 and asked.inquiry.missing == {"n3": NO_ANSWER}


def test_only_the_first_fitting_answer_of_an_asked_member_counts():
    asked = Asked()
    asked.answer("n2", b"first")
    asked.answer("n2", b"second")
    asked.answer("n4")
    asked.members.on_answer("n3", ReplicaSame(asked.inquiry.rid))
    assert not asked.ended
    assert asked.inquiry.answers == {"n2": ReplicaRead(asked.inquiry.rid, b"first")}


def test_a_lost_member_is_not_waited_for():
    asked = Asked()
    asked.answer("n2")
    asked.members.on_peer_lost("n3")
    assert asked.ended and asked.inquiry.missing == {"n3": UNREACHABLE}


@pytest.mark.parametrize(
    ("partition", "moved"), [(7, True), (WHOLE_RING, True), (8, False), (None, False)]
)
def test_an_inquiry_ends_when_its_owners_change(partition, moved):
    asked = Asked(partition=partition)
    asked.members.on_ring(RingChange(asked.local.routes, frozenset({7})))
    assert bool(asked.ended) == asked.inquiry.moved == moved


def test_a_member_that_misses_the_grace_is_ranked_as_slow():
    asked = Asked(enough=any_answer, wait=Wait.BRIEFLY)
    asked.answer("n3")
    assert not asked.ended
    asked.advance(asked.local.peers.read_delay.ms)
    assert asked.ended and asked.local.peers.ranked(("n2", "n3")) == ("n3", "n2")


def test_a_slow_member_gets_no_grace():
    asked = Asked(slow=["n2"], enough=any_answer, wait=Wait.BRIEFLY)
    asked.answer("n3")
    assert asked.ended


def test_the_best_member_is_asked_first_and_the_next_if_it_is_late():
    asked = Asked(slow=["n2"], enough=any_answer, wait=Wait.ONE_BY_ONE)
    assert asked.sent == ["n3"]
    asked.advance(asked.local.peers.read_delay.ms)
    assert asked.sent == ["n3", "n2"]
    asked.answer("n2")
    assert asked.ended
