"""No request of a session uses a stale time, however long its client was idle or suspended."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.client import requests
from kvctl.client.errors import Conflict, Indeterminate
from kvnode.protocol import causes
from kvnode.protocol.messages import Error, Failed, Hello, Put
from kvnode.protocol.transactions import KeyStep, Transact
from tests.harness.kvctl.sessions import owners, put, sent, session, start, welcome

WALL = welcome().wall_ms
FIRST, SECOND, _ = owners(b"k")
DAY_MS = 86_400_000


def tell_time(s, wall_ms, *, after_s=0.0, date_ms=None):
    """Answer the only message that the session sends, which must be a question for the time."""
    ((address, (hello,)),) = s.take().items()
    assert isinstance(hello, Hello)
    for _ in range(2):
        s.tick()
        s.time += after_s / 2
    s.receive(
        address, [replace(welcome(rid=hello.rid), wall_ms=wall_ms, date_ms=date_ms or wall_ms)]
    )
    return address


def times_of(request):
    return request.number >> 16, request.deadline


def test_a_write_after_some_idle_seconds_has_the_time_of_now():
    s = session()
    s.time += 7
    start(s, put(s))
    s.tick()

    address, request = sent(s)
    assert (address, request.retry) == (FIRST, False)
    assert times_of(request) == (WALL + 7_000, WALL + 9_000)


@pytest.mark.parametrize("drift_ms", [-9_000, 9_000])
def test_after_an_idle_day_the_clock_of_the_node_is_read_first(drift_ms):
    s, wall = session(), WALL + DAY_MS + drift_ms
    s.time += DAY_MS / 1000
    start(s, put(s))

    assert tell_time(s, wall) == FIRST
    assert times_of(sent(s)[1]) == (wall, wall + 2_000)


def test_so_it_is_before_a_transaction_whose_expiry_times_count_from_it():
    s = session()
    s.time += DAY_MS / 1000
    start(s, Transact(s.next_rid(), (KeyStep(b"k", b"kv:read", ()),), 2_000))

    tell_time(s, WALL + DAY_MS + 9_000)
    assert isinstance(sent(s)[1], Transact)
    assert s.wall_ms() == WALL + DAY_MS + 9_000


def test_a_busy_client_renews_the_time_without_waiting():
    s = session()
    s.time += 45
    start(s, put(s))
    start(s, put(s))

    assert list(map(type, s.take()[FIRST])) == [Hello, Put, Put]


def test_a_name_has_the_time_of_day_and_a_deadline_the_steady_clock_of_its_node():
    s = session()
    s.time += 61
    start(s, put(s))

    tell_time(s, WALL + 3_661_000, date_ms=WALL + 61_000)
    assert times_of(sent(s)[1]) == (WALL + 61_000, WALL + 3_663_000)


def test_an_answer_that_nobody_read_for_long_is_not_believed():
    s = session(met=1)
    s.ask_time(FIRST)
    (old,) = s.take()[FIRST]
    s.time += 8
    start(s, put(s))
    s.receive(FIRST, [replace(welcome(rid=old.rid), date_ms=WALL)])

    tell_time(s, WALL + 8_000)
    assert times_of(sent(s)[1]) == (WALL + 8_000, WALL + 10_000)


def test_a_distant_node_is_waited_for_once():
    s = session(met=1)
    start(s, put(s))
    tell_time(s, WALL + 200, after_s=0.4)
    assert sent(s)[0] == FIRST

    start(s, put(s))
    assert sent(s)[0] == FIRST


def test_writes_that_wait_for_the_time_are_named_in_their_order():
    s = session()
    s.time += 61
    calls = [start(s, put(s)) for _ in range(3)]

    tell_time(s, WALL + 61_000)
    assert [call.ask.number - (WALL + 61_000 << 16) for call in calls] == [0, 1, 2]


@pytest.mark.parametrize("trouble", ["silent", "lost", "refuses"])
def test_a_write_whose_node_tells_no_time_is_a_first_attempt_at_the_next(trouble):
    s = session()
    s.time += 61
    start(s, put(s))
    (hello,) = s.take()[FIRST]
    if trouble == "silent":
        s.tick(s.now + 0.7)
    elif trouble == "lost":
        s.lost(FIRST)
    else:
        s.receive(FIRST, [Failed(hello.rid, 1, Error.REFUSED, "starting")])

    assert tell_time(s, WALL + 62_000) == SECOND
    _, request = sent(s)
    assert (request.retry, request.number >> 16) == (False, WALL + 62_000)


@pytest.mark.parametrize("mode", ["eventual", "strong"])
def test_a_client_whose_clock_stood_still_learns_that_from_its_only_node(mode):
    """As in a virtual machine that was paused."""
    s = session()
    call = start(s, requests.put(s, 2_000, "k", None, mode=mode))
    call.pinned, stale = sent(s)
    s.receive(FIRST, [Failed.of(causes.AFTER_DEADLINE(), stale.rid, 1)])
    s.tick(s.now + 0.125)

    tell_time(s, WALL + DAY_MS)
    assert times_of(sent(s)[1]) == (WALL + DAY_MS, WALL + DAY_MS + 1_875)


@pytest.mark.parametrize(
    ("options", "node_is_unsure", "error", "applied"),
    [
        ({"if_absent": True}, True, Indeterminate, "maybe"),
        ({"if_absent": True}, False, Indeterminate, "maybe"),
        ({"if_match": "c1.x"}, True, Indeterminate, "maybe"),
        ({"if_match": "c1.x"}, False, Conflict, "no"),
    ],
)
def test_a_write_that_may_have_been_applied_is_no_conflict(options, node_is_unsure, error, applied):
    """`update` and `incr` repeat their change after a conflict."""
    s = session()
    call = start(s, requests.put(s, 2_000, "k", b"v", mode="strong", **options))
    s.lost(sent(s)[0])
    _, again = sent(s)

    s.receive(SECOND, [Failed(again.rid, 1, Error.CONFLICT, "no", maybe_applied=node_is_unsure)])

    assert (type(call.outcome), call.outcome.applied) == (error, applied)


def test_an_answer_that_lay_unread_serves_no_write_that_began_meanwhile():
    """An event loop was blocked between a put and a delete."""
    s = session()
    s.time += 61
    start(s, put(s), seconds=30)
    (hello,) = s.take()[FIRST]
    s.time += 7
    delete = start(s, put(s, value=None), seconds=30)
    (again,) = s.take()[FIRST]

    s.receive(FIRST, [replace(welcome(rid=hello.rid), wall_ms=WALL + 61_000)])
    assert sent(s)[1].value == b"v"
    s.receive(FIRST, [replace(welcome(rid=again.rid), wall_ms=WALL + 68_000)])
    assert times_of(delete.ask) == (WALL + 68_000, WALL + 98_000)


def test_a_corrected_name_does_not_overtake_a_later_write_of_its_client():
    s = session()
    s.lost(SECOND)
    s.time += 2
    earlier, later = start(s, put(s)), start(s, put(s))
    s.take()
    s.receive(FIRST, [Failed(earlier.ask.rid, 1, Error.UNAVAILABLE, "no")])

    assert tell_time(s, WALL + 2_900) == SECOND
    assert sent(s)[1].number < later.ask.number


def test_a_call_outlasts_a_stop_of_all_its_owners():
    s = session()
    call = start(s, requests.get(s, 2_000, "k"))
    for _ in owners(b"k"):
        address, request = sent(s)
        s.receive(address, [Failed.of(causes.STOPPING(), request.rid, 1)])
    s.tick(s.now + 0.05)

    assert call.outcome is None and sent(s)[0] == FIRST
