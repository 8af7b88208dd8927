"""A session whose nodes are overloaded: it sends less at a time, waits, and goes elsewhere."""

from __future__ import annotations

from kvctl.client.call import BACKOFF_S
from kvctl.client.errors import Indeterminate, Overloaded, Refused, error_of
from kvctl.client.session import BURST, Call, Session
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Written
from tests.harness.kvctl.sessions import (
    ManualSession,
    get,
    owners,
    put,
    sent,
    session,
    start,
    welcome,
)


def test_an_overloaded_node_is_asked_again_later_and_later() -> None:
    """Back off instead of hammering; give up at the deadline."""
    s = session()
    call = start(s, put(s), seconds=0.1)
    pauses = []
    while call.outcome is None:
        address, ask = sent(s)
        s.receive(address, [Failed(ask.rid, 1, Error.OVERLOADED, "busy")])  # type: ignore[union-attr]
        asked = s.now
        while call.outcome is None and not s.has_mail:
            s.tick(round(s.now + 0.005, 3))
        pauses.append(round(s.now - asked, 3))

    assert pauses[0] < pauses[1]
    assert isinstance(call.outcome, Overloaded)


def flood(s: Session, count: int, seconds: float = 2.0) -> tuple[str, list[Call]]:
    """So many gets of one node, and its address."""
    return owners(b"k")[0], [start(s, get(s), seconds) for _ in range(count)]


def refuse(s: Session, address: str) -> int:
    """The node has too much to do for any of what was sent to it. How much that was."""
    asks = s.take().get(address, [])
    s.receive(address, [Failed(ask.rid, 1, Error.OVERLOADED, "busy") for ask in asks])  # type: ignore[union-attr]
    return len(asks)


def test_an_overloaded_node_is_sent_half_as_much_at_a_time_and_more_as_it_answers() -> None:
    """What is held back does not travel to be refused; all of it is sent in the end."""
    s = session()
    address, calls = flood(s, 100)
    assert refuse(s, address) == 100

    s.tick(s.now + 2 * BACKOFF_S)
    sent_now = s.take()[address]
    assert len(sent_now) == 50
    assert s.in_flight == 100
    while any(call.outcome is None for call in calls):
        s.receive(address, [Got(ask.rid, 1, b"") for ask in sent_now])  # type: ignore[union-attr]
        s.tick(s.now + 0.02)
        again = s.take().get(address, [])
        assert len(again) >= min(50, s.in_flight)
        sent_now = again
    start(s, get(s))
    assert s.has_mail, "the node takes all again, and is sent all at once"


def test_a_burst_is_sent_only_as_nodes_answer() -> None:
    """A node that may have no time for 5,000 requests gets 256, and then two for each answer."""
    s = session()
    address, calls = flood(s, 5_000)
    sizes = []
    while any(call.outcome is None for call in calls):
        asks = s.take()[address]
        sizes.append(len(asks))
        s.time += 0.01
        s.receive(address, [Got(ask.rid, 1, b"") for ask in asks])  # type: ignore[union-attr]
    assert sizes[:3] == [BURST, 2 * BURST, 4 * BURST]
    assert sum(sizes) == 5_000


def test_a_node_with_nothing_to_do_is_asked_beside_a_burst_for_another_one() -> None:
    """It had room for as many as it had in flight, which was none, until their deadline."""
    s = session()
    address, _ = flood(s, BURST)
    s.take()
    key = next(key for key in (b"%d" % i for i in range(99)) if owners(key)[0] != address)
    start(s, get(s, key))
    s.tick(s.now + 0.01)
    assert sent(s)[0] == owners(key)[0]


def test_what_waits_for_a_silent_node_goes_to_the_next() -> None:
    """It was never sent: nothing keeps it from any other owner."""
    s = session()
    address, _ = flood(s, BURST + 100)
    s.take()
    s.tick(s.now + 1.0)
    out = s.take()
    assert address not in out
    assert sum(map(len, out.values())) + s.in_flight >= BURST + 100


def test_clients_that_were_refused_together_do_not_come_back_together() -> None:
    """Each rests for a time of its own."""
    rests = set()
    for number in range(20):
        s = ManualSession(number)
        s.tick(10.0)
        s.receive("127.0.0.1:1", [welcome()])
        address, _ = flood(s, 1)
        s.take()
        s.receive(address, [Failed(s.next_rid() - 1, 1, Error.OVERLOADED, "busy")])
        while not s.has_mail:
            s.tick(round(s.now + 0.001, 3))
        rests.add(round(s.now - 10.0, 3))
    assert len(rests) > 10
    assert BACKOFF_S <= min(rests) <= max(rests) <= 2 * BACKOFF_S + 0.001


def test_what_waited_for_an_overloaded_node_until_its_deadline_was_not_applied() -> None:
    """It says so, unless a try before may have been."""
    s = session()
    plain, repeated = start(s, put(s), 0.1), start(s, put(s), 0.1)
    repeated.in_doubt = True
    address = owners(b"k")[0]
    refuse(s, address)
    s.tick(s.now + 0.2)
    for call, kind, applied in ((plain, Overloaded, "no"), (repeated, Indeterminate, "maybe")):
        assert isinstance(call.outcome, kind)
        assert call.outcome.applied == applied


def test_a_refusal_after_an_attempt_that_may_have_been_applied_says_unknown() -> None:
    """A script that tries again after "refused" would otherwise write twice."""
    for error, refusal in ((Error.REFUSED, Refused), (Error.OVERLOADED, Overloaded)):
        for maybe, kind in ((False, refusal), (True, Indeterminate)):
            told = error_of(Failed(1, 1, error, "the deadline has passed", maybe_applied=maybe))
            assert type(told) is kind
            assert told.applied == ("maybe" if maybe else "no")


def number_after_a_wait(s: Session, call: Call) -> tuple[int, int]:
    """The number of a write as it was sent, and as it is sent again after the node had too much to
    do.
    """
    s.take()
    before = call.ask
    s.receive(
        call.address,
        [Failed(before.rid, 1, Error.OVERLOADED, "busy", maybe_applied=before.retry)],
    )  # type: ignore[union-attr]
    assert call.outcome is None
    s.tick(s.now + 2 * BACKOFF_S)
    _, after = sent(s)
    return before.number, after.number  # type: ignore[union-attr]


def test_a_write_that_waited_and_left_no_trace_is_a_write_of_now() -> None:
    """It covers what came while it waited, as any first attempt does."""
    s = session()
    before, after = number_after_a_wait(s, start(s, put(s)))
    assert after >> 16 == (before >> 16) + round(2 * BACKOFF_S * 1000)


def test_a_write_that_was_sent_twice_keeps_its_number_and_is_tried_again() -> None:
    """The other attempt may have been made; by the name that is known, so there is no harm in a
    third.
    """
    s = session()
    call = start(s, put(s))
    s.lost(sent(s)[0])
    before, after = number_after_a_wait(s, call)
    assert before == after


def test_a_write_that_waited_does_not_overtake_a_later_one_of_its_client() -> None:
    """The one that was asked for last is to stand."""
    s = session()
    call = start(s, put(s))
    later = start(s, put(s))
    s.receive(later.address, [Written(later.ask.rid, 1, 2, 2, 1, 1, {})])
    before, after = number_after_a_wait(s, call)
    assert before == after


def test_what_waits_for_an_overloaded_node_goes_elsewhere_when_that_is_lost() -> None:
    """It was never sent, or refused: no trace, so any owner may have it."""
    s = session()
    address, calls = flood(s, 10)
    refuse(s, address)
    s.lost(address)
    out = s.take()
    assert address not in out
    assert sum(isinstance(ask, Get) for box in out.values() for ask in box) == len(calls)


def test_a_write_that_a_forwarder_may_have_made_keeps_its_name() -> None:
    """The node had passed it to one owner, lost that one, and found the next one overloaded. Under a
    new number it would be made again, over whatever others have written since.
    """
    s = session()
    start(s, put(s))
    address, before = sent(s)
    assert isinstance(before, Put)
    s.receive(address, [Failed(before.rid, 1, Error.OVERLOADED, "busy", maybe_applied=True)])
    s.tick(s.now + 2 * BACKOFF_S)
    _, after = sent(s)
    assert isinstance(after, Put)
    assert (after.number, after.retry) == (before.number, True)
