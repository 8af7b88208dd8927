"""The client's session, driven by hand: where requests go, and what is tried again."""

from __future__ import annotations

import pytest

from kvctl.client import requests
from kvctl.client.errors import Indeterminate, NoEndpoint, Unavailable
from kvctl.client.session import Call, Session
from kvnode.core.placement.founding import found, parse_members
from kvnode.protocol import causes
from kvnode.protocol.messages import (
    CommitPlan,
    Committed,
    Error,
    Failed,
    Get,
    Got,
    Hello,
    Put,
    Written,
)
from kvnode.protocol.types import EVENTUAL, QUORUM, STRONG
from tests.harness.kvctl.sessions import (
    RING,
    ManualSession,
    get,
    nameless,
    owners,
    put,
    sent,
    session,
    start,
    welcome,
)


def test_a_key_goes_straight_to_its_first_owner() -> None:
    """No proxy: the client knows the ring."""
    s = session()

    for i in range(50):
        key = b"key-%d" % i
        start(s, get(s, key))
        address, ask = sent(s)

        assert address == owners(key)[0]
        assert isinstance(ask, Get)


def test_a_reply_ends_its_call_and_only_its_call() -> None:
    """Replies are paired by request id, in any order."""
    s = session()
    first, second = start(s, get(s)), start(s, get(s))

    s.receive("x", [Got(second.ask.rid, 1, b""), Got(999, 1, b"")])

    assert isinstance(second.outcome, Got)
    assert first.outcome is None
    assert s.in_flight == 1


def test_a_get_whose_owner_is_lost_goes_to_the_next_one() -> None:
    """Reads are safe to repeat: at the other owners, then at any member, which may reach one."""
    s = session()
    start(s, get(s))
    tried = []

    for _ in range(4):
        address, _ = sent(s)
        tried.append(address)
        s.lost(address)

    assert tried[:3] == owners(b"k")
    assert sorted(tried) == sorted(m.address for m in RING.members)


def test_a_write_that_nobody_answered_names_the_node_and_says_to_read_first() -> None:
    """Who writes again without a look may write twice: the next step is a get of that key."""
    s = session()
    call = start(s, put(s), seconds=1.0)

    while call.outcome is None:
        s.take()
        s.tick(s.now + 0.1)

    assert isinstance(call.outcome, Indeterminate)
    name = next(member.id for member in RING.members if member.address in call.outcome.message)
    assert call.outcome.message == causes.TIMEOUT(node=f"{name} ({call.address})").sentence
    assert call.outcome.about(b"k").hint == "kvctl get k, before you write it again"


def test_a_node_that_does_not_listen_yet_is_greeted_again() -> None:
    """A client that starts together with its nodes connects as soon as one of them serves."""
    s = ManualSession()
    s.greet()
    s.lost("127.0.0.1:1", s.take()["127.0.0.1:1"], used=False)

    s.tick(0.02)
    s.tick(0.04)

    assert [type(ask) for ask in s.take()["127.0.0.1:1"]] == [Hello]


def test_a_commit_that_comes_too_early_is_sent_again() -> None:
    """The operator sees nothing of the moment in which a new node lacks the last ring."""
    s = session()
    call = start(s, CommitPlan(s.next_rid(), "plan", 10_000), seconds=10)
    for _ in range(5):
        address, ask = sent(s)
        s.receive(address, [Failed(ask.rid, 1, Error.OVERLOADED, "n5 is at epoch 6 yet")])
        while not s.has_mail:
            assert call.outcome is None
            s.tick(s.now + 0.02)

    address, ask = sent(s)
    s.receive(address, [Committed(ask.rid, 2)])

    assert isinstance(call.outcome, Committed)


def test_a_strong_request_waits_under_half_a_second_for_two_silent_owners() -> None:
    """Then it ends with the refusal of the third, wherever that one stands among them."""
    for alive in owners(b"k"):
        s = session(met=1)
        s.lost("127.0.0.1:1")
        s.tick(20.0)
        call = start(s, requests.get(s, 2_000, b"k", None, "strong", False))
        silent = set(owners(b"k")) - {alive}
        while call.outcome is None:
            for address, asks in s.take().items():
                for ask in () if address in silent else asks:
                    no = Failed(ask.rid, 1, Error.UNAVAILABLE, "no majority")
                    s.receive(address, [welcome(rid=ask.rid) if isinstance(ask, Hello) else no])
            s.tick(s.now + 0.02)
        assert isinstance(call.outcome, Unavailable)
        assert s.now < 20.5


def test_while_no_node_can_be_reached_a_read_waits_until_its_deadline() -> None:
    """Nodes that restart are back in a moment: a long-lived client does not fail meanwhile."""
    s = session()
    back, never = start(s, get(s)), start(s, get(s), seconds=1.0)
    for _ in range(4):
        for address in s.take():
            s.lost(address)
    assert s.in_flight == 2
    assert not s.has_mail

    s.tick(s.now + 0.6)
    for address, asks in s.take().items():
        for ask in asks:
            if ask.rid == back.ask.rid:  # type: ignore[union-attr]
                s.receive(address, [Got(ask.rid, 1, b"")])  # type: ignore[union-attr]
    assert isinstance(back.outcome, Got)
    while never.outcome is None:
        s.tick(s.now + 0.1)
        for address, asks in s.take().items():
            s.lost(address, asks)

    assert s.now == pytest.approx(11.0, abs=0.7)
    assert never.outcome.applied == "no"  # type: ignore[union-attr]


@pytest.mark.parametrize(("mode", "value"), [(EVENTUAL, b"v"), (QUORUM, b"v"), (EVENTUAL, None)])
def test_a_write_is_sent_again_under_its_name_and_says_so(mode: int, value: bytes | None) -> None:
    """Whoever has the first attempt makes no second one, so each node may be asked once."""
    s = session()
    call = start(s, put(s, mode=mode, value=value))
    first, ask = sent(s)
    assert isinstance(ask, Put)
    assert not ask.retry

    asked = [first]
    while call.outcome is None:
        s.lost(asked[-1])
        if call.outcome is None:
            address, again = sent(s)
            asked.append(address)
            assert isinstance(again, Put)
            assert again.retry
            assert again.rid != ask.rid
            assert (again.author, again.number) == (ask.author, ask.number) != (0, 0)

    assert asked[:2] == owners(b"k")[:2]
    assert sorted(asked) == [member.address for member in RING.members]
    assert isinstance(call.outcome, Indeterminate)
    assert call.outcome.applied == "maybe"


def test_what_has_no_name_and_may_have_been_applied_is_not_repeated() -> None:
    """Nothing would tell the second attempt from another write."""
    s = session()
    call = start(s, nameless(s))
    address, _ = sent(s)

    s.lost(address)

    assert not s.has_mail
    assert isinstance(call.outcome, Indeterminate)
    assert call.outcome.applied == "maybe"


def test_a_refusal_that_left_no_trace_is_tried_at_the_next_owner() -> None:
    """A coordinator cut off from its peers does not fail the client."""
    s = session()
    call = start(s, put(s, mode=QUORUM))
    for owner in owners(b"k")[:2]:
        address, ask = sent(s)
        assert address == owner
        s.receive(address, [Failed(ask.rid, 1, Error.UNAVAILABLE, "cut off")])  # type: ignore[union-attr]

    address, ask = sent(s)
    s.receive(address, [Failed(ask.rid, 1, Error.UNAVAILABLE, "cut off")])  # type: ignore[union-attr]

    assert isinstance(call.outcome, Unavailable)


def test_a_refusal_that_may_have_left_a_trace_is_final() -> None:
    """Some owners hold the write: the client must hear of it."""
    s = session()
    call = start(s, put(s))
    address, ask = sent(s)

    s.receive(
        address,
        [
            Failed(
                rid=ask.rid,
                epoch=1,
                error=Error.UNAVAILABLE,
                message="w=2",
                hint="",
                maybe_applied=True,
                acked=1,
                need=2,
            )
        ],
    )  # type: ignore[union-attr]

    assert isinstance(call.outcome, Unavailable)
    assert (call.outcome.applied, call.outcome.acked) == ("maybe", 1)


def test_what_was_never_sent_was_not_applied() -> None:
    """A connection that is down takes nothing: even a quorum write may go elsewhere."""
    s = session()
    call = start(s, put(s, mode=QUORUM))
    for owner in owners(b"k"):
        address, ask = sent(s)
        assert address == owner
        s.lost(address, [ask])
    while call.outcome is None:
        for address, asks in s.take().items():
            s.lost(address, asks)
        s.tick(s.now + 0.1)

    assert isinstance(call.outcome, Unavailable)
    assert call.outcome.applied == "no"


def test_an_owner_known_to_be_down_is_not_the_second_opinion() -> None:
    """A refusal by one coordinator is not turned into a doubt by asking a dead one."""
    s = session()
    first, second, third = owners(b"k")
    s.lost(second)
    s.lost(third)
    call = start(s, put(s))
    address, ask = sent(s)
    assert address == first

    s.receive(first, [Failed(ask.rid, 1, Error.UNAVAILABLE, "w=3")])  # type: ignore[union-attr]

    assert isinstance(call.outcome, Unavailable)


def test_a_newer_epoch_in_a_reply_makes_the_client_learn_the_ring() -> None:
    """Once, from whoever answered."""
    s = session()
    first, second = start(s, get(s)), start(s, get(s))
    s.take()

    s.receive("127.0.0.1:2", [Got(first.ask.rid, 7, b""), Got(second.ask.rid, 7, b"")])

    out = [m for messages in s.take().values() for m in messages]
    assert len(out) == 1
    assert isinstance(out[0], Hello)


def test_a_refusal_of_a_later_epoch_teaches_the_ring_as_well() -> None:
    """Who has left the cluster may say no more than that."""
    s = session()
    call = start(s, get(s))
    s.take()

    s.receive("127.0.0.1:2", [Failed(call.ask.rid, 7, Error.CONFLICT, "no")])

    assert [type(m) for m in s.take()["127.0.0.1:2"]] == [Hello]


def test_a_question_for_the_ring_that_is_lost_is_asked_again() -> None:
    """The node that was asked may be the one that leaves."""
    s = session()
    for later in (0.0, 0.1, 0.6):
        s.time = 20.0 + later
        call = start(s, get(s))
        s.take()
        s.receive("127.0.0.1:2", [Got(call.ask.rid, 7, b"")])
        asked = [m for messages in s.take().values() for m in messages]
        assert len(asked) == (later != 0.1)


def test_requests_go_by_the_new_ring_once_it_is_known() -> None:
    """To owners that were no members before, and no more to those that have left."""
    import msgspec

    s = session()
    moved = found("test", parse_members("n2=127.0.0.1:2,n5=127.0.0.1:5,n6=127.0.0.1:6"), 3, 16)
    s.receive("127.0.0.1:2", [welcome(msgspec.structs.replace(moved, epoch=8))])

    for i in range(30):
        start(s, get(s, b"key-%d" % i))
        assert sent(s)[0] in {"127.0.0.1:2", "127.0.0.1:5", "127.0.0.1:6"}


def test_a_silent_node_costs_a_part_of_the_time_and_the_next_is_asked() -> None:
    """A paused process keeps its connection: only its silence gives it away."""
    s = session()
    call = start(s, put(s))
    silent, first = sent(s)

    s.tick(s.now + 0.7)
    second, again = sent(s)

    assert (silent, second) == tuple(owners(b"k")[:2])
    assert isinstance(again, Put)
    assert again.retry
    s.receive(second, [Written(rid=again.rid, epoch=1, acked=2, w=2, actor=5, time=6, past={})])
    assert isinstance(call.outcome, Written)
    start(s, get(s))
    assert sent(s)[0] == second, "the silent one is the last choice for a while"
    s.receive(silent, [Written(rid=first.rid, epoch=1, acked=2, w=2, actor=5, time=6, past={})])
    s.tick(s.now + 4.0)
    start(s, get(s))
    assert sent(s)[0] == silent


def test_the_answer_of_a_node_that_was_silent_for_a_while_still_counts() -> None:
    """After a restart of all nodes each stands still now and then. A read that went on to the next
    node must not need that one alone.
    """
    s = session()
    ended: list[Call] = []
    call = Call(get(s), s.now + 2.0, notify=ended.append)
    s.start(call)
    silent, first = sent(s)
    s.tick(s.now + 0.7)
    second, again = sent(s)
    assert isinstance(first, Get) and isinstance(again, Get) and first.rid != again.rid

    s.receive(silent, [Got(rid=first.rid, epoch=1, record=b"")])

    assert isinstance(call.outcome, Got)
    assert s.in_flight == 0
    s.receive(second, [Got(rid=again.rid, epoch=1, record=b"")])
    s.tick(s.now + 3.0)
    assert ended == [call], "it ends once"


@pytest.mark.parametrize("others", [1, 2])
def test_a_request_that_was_answered_while_it_waited_is_not_sent_again(others: int) -> None:
    """The other nodes have too much to do. Before the request goes out once more the first one
    answers.
    """
    s = session()
    ended: list[Call] = []
    call = Call(get(s), s.now + 2.0, notify=ended.append)
    s.start(call)
    silent, first = sent(s)
    attempts = []
    for _ in range(others):
        s.tick(s.now + 0.7)
        attempts.append(sent(s))
    for address, again in attempts:
        assert isinstance(again, Get)
        s.receive(address, [Failed(again.rid, 1, Error.OVERLOADED, "", "", maybe_applied=False)])

    s.receive(silent, [Got(rid=first.rid, epoch=1, record=b"")])
    for _ in range(300):
        s.tick(s.now + 0.01)

    assert ended == [call] and isinstance(call.outcome, Got)
    assert s.in_flight == 0 and not s.has_mail


def test_a_write_that_must_not_be_repeated_waits_for_its_node_to_the_end() -> None:
    """A little longer than the node's own deadline, then the client says that it does not know."""
    s = session()
    call = start(s, nameless(s))
    sent(s)

    s.tick(s.now + 1.0)
    s.tick(s.now + 1.1)
    assert call.outcome is None
    assert not s.has_mail
    s.tick(s.now + 1.0)

    assert isinstance(call.outcome, Indeterminate)
    assert call.outcome.applied == "maybe"


def test_without_any_answer_there_is_no_endpoint() -> None:
    """Before a ring is known, a failure is about reaching the cluster at all."""
    s = ManualSession()
    s.tick(1.0)
    call = Call(Hello(s.next_rid()), 2.0)
    s.start(call)

    s.lost("127.0.0.1:1")

    assert isinstance(call.outcome, NoEndpoint)


def test_an_older_ring_never_replaces_a_newer_one() -> None:
    """Epochs only grow."""
    import msgspec

    s = session()
    newer = msgspec.structs.replace(RING, epoch=9)

    s.receive("x", [welcome(newer)])
    s.receive("x", [welcome(RING)])

    assert s.ring is not None
    assert s.ring.epoch == 9


def test_written_ends_a_put() -> None:
    """The common case."""
    s = session()
    call = start(s, put(s))
    address, ask = sent(s)

    s.receive(address, [Written(rid=ask.rid, epoch=1, acked=2, w=2, actor=5, time=6, past={})])  # type: ignore[union-attr]

    assert isinstance(call.outcome, Written)
    assert s.in_flight == 0


def test_a_refused_put_that_was_tried_before_may_have_been_applied() -> None:
    """The second owner left no trace; the first is not known to."""
    s = session()
    call = start(s, put(s))
    first, _ = sent(s)
    s.lost(first)
    second, again = sent(s)

    s.receive(second, [Failed(again.rid, 1, Error.CONFLICT, "no")])  # type: ignore[union-attr]

    assert isinstance(call.outcome, Indeterminate)
    assert call.outcome.applied == "maybe"


# ---- mode strong: whoever is reachable ---------------------------------------------------------


def strong(s: Session) -> Get:
    return Get(rid=s.next_rid(), key=b"k", r=0, mode=STRONG, timeout_ms=2000)


def greeted(s: Session) -> dict[str, int]:
    """Who is asked for a first word now, and under which id."""
    return {a: m.rid for a, messages in s.take().items() for m in messages if isinstance(m, Hello)}


def test_a_strong_request_waits_a_moment_for_the_first_owner_and_then_goes_to_one_that_answers():
    """A new client cannot know who is gone: dialling that one would take a second, any other owner
    will do.
    """
    s = session(met=1)
    first, second, _ = owners(b"k")
    start(s, strong(s))
    asked = greeted(s)
    assert set(asked) == set(owners(b"k")) - {"127.0.0.1:1"}
    s.receive(second, [welcome(rid=asked[second])])

    s.tick(s.now + 0.05)
    assert not s.has_mail
    s.tick(s.now + 0.15)
    assert sent(s)[0] == second
    s.receive(first, [welcome(rid=asked[first])])
    start(s, strong(s))
    assert sent(s)[0] == first, "it has spoken since"


def test_a_refusal_by_the_only_owner_in_reach_ends_a_strong_request() -> None:
    """Nobody else answers: the others are not dialled until the deadline."""
    s = session(met=1)
    _, _, third = owners(b"k")
    call = start(s, strong(s))
    asked = greeted(s)
    s.receive(third, [welcome(rid=asked.get(third, 0))])
    s.tick(s.now + 0.2)
    address, ask = sent(s)
    assert address == third

    s.receive(third, [Failed(ask.rid, 1, Error.UNAVAILABLE, "no majority")])  # type: ignore[union-attr]
    for _ in range(30):
        for (
            address,
            messages,
        ) in s.take().items():  # a member that is no owner, but answers, is asked too
            for m in messages:
                if isinstance(m, Get):
                    s.receive(address, [Failed(m.rid, 1, Error.UNAVAILABLE, "no owner")])
        s.tick(s.now + 0.01)

    assert isinstance(call.outcome, Unavailable)
    assert s.now < 10.6


def test_an_if_absent_put_follows_no_other_write_of_its_client() -> None:
    """Where the node that judges the condition has missed that other write, it must stay beside
    this one.
    """
    s = session()
    first = start(s, requests.put(s, 2000, "k", b"v")).ask
    again = start(s, requests.put(s, 2000, "k", b"v", if_absent=True)).ask
    assert first.author != again.author


def test_each_write_in_mode_strong_has_an_author_of_its_own() -> None:
    """No two share an id, not even on hosts that were made from one image."""
    s = session()
    options = ({}, {}, {"if_absent": True}, {"if_match": "c1.x"})
    puts = [requests.put(s, 2000, "k", b"v", mode="strong", **more) for more in options]
    assert len({s.author.id, *(start(s, one).ask.author for one in puts)}) == 5


def test_the_first_request_after_an_idle_time_is_sent_once() -> None:
    """A request that has not left yet has met no silence."""
    s = session()
    call = Call(put(s), s.now + 62.0)
    s.start(call)
    s.tick(s.now + 60.0)
    address, ask = sent(s)
    assert (address, ask.retry) == (owners(b"k")[0], False)


def test_a_client_that_asks_only_one_node_looks_for_a_new_ring_when_that_is_lost() -> None:
    """The node may have moved to another address."""
    s, address = session(), owners(b"k")[0]
    s.start(Call(get(s), s.now + 2.0, address))
    s.take()
    s.lost(address)
    ((other, (ask,)),) = s.take().items()
    assert other != address and isinstance(ask, Hello)


def test_an_early_refusal_does_not_deny_an_attempt_that_came_after_it() -> None:
    s = session()
    call = start(s, put(s, STRONG))
    address, ask = sent(s)
    s.receive(address, [Failed(ask.rid, 1, Error.UNAVAILABLE, "no majority")])
    s.lost(sent(s)[0])
    address, ask = sent(s)
    s.receive(address, [Failed(ask.rid, 1, Error.OVERLOADED, "busy", maybe_applied=True)])
    for member in RING.members:
        s.lost(member.address)
    s.tick(s.now + 0.1)

    assert isinstance(call.outcome, Indeterminate)
    assert call.outcome.applied == "maybe"
