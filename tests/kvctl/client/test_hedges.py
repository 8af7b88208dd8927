"""What a session sends while its first node is late, and what it makes of two answers."""

from random import Random

import pytest
from msgspec.structs import replace

from kvctl.client.errors import Conflict, Unavailable
from kvnode import config
from kvnode.protocol.messages import Condition, Error, Failed, Got, Hello, Put, Written
from kvnode.protocol.requests import can_be_fenced
from kvnode.protocol.types import EVENTUAL, STRONG
from tests.harness.kvctl.sessions import RING, get, owners, put, sent, session, start, welcome

FIRST, SECOND, THIRD = owners(b"k")


@pytest.fixture
def s():
    made = session(met=0)
    for member in RING.members:
        made.ask_time(member.address)
        (hello,) = made.take()[member.address]
        made.receive(member.address, [welcome(rid=hello.rid)])
    return made


def hedge(s):
    s.time = max(s.time, s.hedges.due_at)
    s.hedge()


def hedged(s, request):
    call = start(s, request)
    _, first = sent(s)
    hedge(s)
    address, second = sent(s)
    assert address == SECOND
    return call, first, second


def conflict(put):
    return [Failed(put.rid, 1, Error.CONFLICT, "the key exists", maybe_applied=put.retry)]


def written(put, **more):
    return [Written(put.rid, 1, 2, 2, 5, 6, {}, **more)]


def lock(s):
    return replace(put(s, STRONG), condition=Condition.ABSENT)


def test_a_first_attempt_is_late_before_its_hedge_leaves(s):
    began = s.now
    _, first, second = hedged(s, put(s))
    assert 0 < first.hedge_at < welcome().wall_ms + (s.now - began) * 1000
    assert (second.author, second.number, second.retry) == (first.author, first.number, True)


def test_an_overtaken_node_is_asked_last_until_it_has_answered_and_time_has_passed(s):
    call, _, second = hedged(s, get(s))
    s.receive(SECOND, [Got(second.rid, 1, b"")])
    assert isinstance(call.outcome, Got)
    s.tick(s.now + 60)
    (hello,) = s.take()[FIRST]
    assert isinstance(hello, Hello)
    start(s, get(s))
    assert sent(s)[0] == SECOND
    s.receive(FIRST, [welcome(rid=hello.rid)])
    s.tick(s.now + 60)
    start(s, get(s))
    assert sent(s)[0] == FIRST


def test_the_conflict_of_a_hedge_waits_for_the_first_attempt(s):
    call, first, second = hedged(s, lock(s))
    s.receive(SECOND, conflict(second))
    assert call.outcome is None
    s.receive(FIRST, written(first))
    assert isinstance(call.outcome, Written)


@pytest.mark.parametrize("order", [1, -1])
def test_two_conflicts_are_a_plain_conflict(s, order):
    call, first, second = hedged(s, lock(s))
    for address, attempt in ((FIRST, first), (SECOND, second))[::order]:
        assert call.outcome is None
        s.receive(address, conflict(attempt))
    assert isinstance(call.outcome, Conflict) and call.outcome.applied == "no"


@pytest.mark.parametrize("lost", [FIRST, SECOND])
def test_a_conflict_beside_a_lost_attempt_may_have_been_applied(s, lost):
    call, first, second = hedged(s, lock(s))
    s.lost(lost)
    s.receive(*((SECOND, conflict(second)) if lost == FIRST else (FIRST, conflict(first))))
    assert call.outcome.applied == "maybe"


def test_a_hedge_at_a_paused_node_is_ruled_out_by_a_third_attempt(s):
    call, first, _ = hedged(s, lock(s))
    s.receive(FIRST, conflict(first))
    s.time += 0.25
    s.hedge()
    address, third = sent(s)
    s.receive(address, [replace(conflict(third)[0], final=True)])
    assert isinstance(call.outcome, Conflict) and call.outcome.applied == "no"


def test_a_probed_write_returns_to_a_slow_node_if_no_other_answers(s):
    s.time += 1
    start(s, replace(put(s), condition=Condition.ABSENT))
    (probe,) = s.take()[FIRST]
    for other in (SECOND, THIRD):
        hedge(s)
        assert [type(request) for request in s.take()[other]] == [Hello]
    s.receive(FIRST, [welcome(rid=probe.rid)])
    hedge(s)
    address, request = sent(s)
    assert (address, request.retry) == (FIRST, False)


@pytest.mark.parametrize(("idle_s", "probed"), [(0, False), (0.01, True)])
def test_a_write_that_follows_its_read_at_once_is_not_probed(s, idle_s, probed):
    s.time += 1
    start(s, get(s))
    s.receive(FIRST, [Got(sent(s)[1].rid, 1, b"")])
    s.time += idle_s
    start(s, replace(put(s), condition=Condition.MATCH))
    (request,) = s.take()[FIRST]
    assert isinstance(request, Hello) == probed


def test_the_hedge_of_a_conditional_put_does_not_wait_for_a_lost_node(s):
    s.lost(SECOND)
    s.time += 2
    start(s, lock(s))
    s.take()
    hedge(s)
    asked = {address: type(messages[-1]) for address, messages in s.take().items()}
    assert asked == {SECOND: Hello, THIRD: Put}


def test_a_refused_hedge_goes_on_to_the_third_owner(s):
    _, _, second = hedged(s, get(s))
    s.receive(SECOND, [Failed(second.rid, 1, Error.REFUSED, "no")])
    s.time += 1
    s.hedge()
    assert sent(s)[0] == THIRD


def test_a_write_that_has_left_versions_is_acknowledged_after_its_second_round(s):
    call = start(s, put(s))
    _, first = sent(s)
    s.receive(FIRST, written(first, unreplaced=b"c1.x"))
    _, again = sent(s)
    assert call.outcome is None
    assert (again.replaces, again.author, again.number) == (b"c1.x", first.author, first.number)


def test_hedges_end_with_their_budget(s, monkeypatch):
    monkeypatch.setattr(config, "HEDGES_SAVED", 10)
    for _ in range(100):
        start(s, get(s))
    s.take()
    hedge(s)
    assert (len(s.take()[SECOND]), s.hedges.wanted) == (10, 100)


def test_a_starting_cluster_is_asked_until_the_deadline(s):
    call, began = start(s, put(s, STRONG)), s.now
    while call.outcome is None:
        for address, requests in s.take().items():
            s.receive(
                address,
                [Failed(r.rid, 1, Error.UNAVAILABLE, "no", starting=True) for r in requests],
            )
        s.tick(s.now + 0.02)
    assert s.now - began > 1 and isinstance(call.outcome, Unavailable)


def beside_a_paused_owner(s, request, rng):
    """The outcome of a request whose first owner is silent, while the others answer after random delays."""
    s.time += 1
    call, replies = start(s, request, 12), []
    while call.outcome is None:
        for address, messages in s.take().items():
            if address != FIRST:
                replies += [
                    (s.now + rng.choice((0, 0.02, 0.15, 0.4)), address, each) for each in messages
                ]
        s.tick(s.now + 0.005)
        for due in [each for each in replies if each[0] <= s.now]:
            replies.remove(due)
            _, address, message = due
            greeting = [welcome(rid=message.rid)]
            s.receive(address, greeting if isinstance(message, Hello) else fenced_conflict(message))
        s.hedge()
    return call.outcome


def fenced_conflict(put):
    return [replace(conflict(put)[0], final=put.retry and can_be_fenced(put))]


@pytest.mark.parametrize("seed", range(60))
@pytest.mark.parametrize("mode", [EVENTUAL, STRONG])
def test_a_conflict_is_certain_beside_a_paused_owner_and_slow_ones(s, mode, seed):
    request = replace(put(s, mode), condition=Condition.ABSENT)
    outcome = beside_a_paused_owner(s, request, Random(seed))
    assert isinstance(outcome, Conflict)
