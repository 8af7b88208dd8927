"""Damaged records, and floods of hints, said to one node by hand.

Each ends in a refusal, or in nothing; never in an assertion, or a bad record on disk. The first is
the example.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.versions import held_of
from kvnode.protocol import messages as m
from kvnode.protocol import refusals
from kvnode.protocol.types import NodeId, Version, decode_record, encode_record
from tests.harness.cases import later
from tests.harness.core.hand import (
    CLIENT,
    N1,
    N2,
    N3,
    N4,
    N5,
    WALL,
    Hand,
    blob,
    get,
    one,
    put,
    to,
    values,
    version,
)
from tests.harness.sim.stories import FIVE, keys_of

LATER = WALL + 3_600_000
MALFORMED = (
    b"",
    b"\xc1",
    b"\xff" * 20,
    blob(version(1, 0))[:-1],
    blob(version(1, 0)) + b"\0",
    b"\xdd\xff\xff\xff\xff",
)
KEY = keys_of(N1, N5, N2)[0]


# ---- records -----------------------------------------------------------------------------------


@pytest.mark.parametrize("record", MALFORMED)
def test_a_malformed_record_is_refused_wherever_it_comes_from(record: bytes) -> None:
    """As a write, as a hint, as an answer of a read: counted, and not kept."""
    hand = Hand(FIVE)
    other = keys_of(N2, N4, N3)[0]
    read = next(x for _, x in hand.say(CLIENT, get(KEY, r=2)) if isinstance(x, m.ReadReplica))
    sent = hand.hear(N2, m.WriteReplica(rid=1, epoch=1, key=KEY, record=record, deadline=LATER))
    assert one(N2, sent, m.ReplicaRefused).reason == refusals.MALFORMED
    sent = hand.hear(
        N2, m.KeepHint(rid=2, epoch=1, owner=N4, key=other, record=record, deadline=LATER)
    )
    assert one(N2, sent, m.ReplicaRefused).reason == refusals.MALFORMED

    for peer in (N2, N5):
        hand.say(peer, m.ReplicaRead(read.rid, record or b"\0"))
    assert hand.counters["malformed_records"] >= 3
    assert not hand.store.records
    assert not hand.store.kept


def test_a_hint_that_would_grow_too_large_stays_where_it_is(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Two hints of one key, for two owners, have more versions together than a record may. A timer
    and a new ring merge hints, and neither may end the node.
    """
    monkeypatch.setattr(config, "SIBLINGS_CAP", 3)
    kept = Hand(FIVE).node.hints.kept
    assert kept.keep(N2, KEY, held_of((version(1, 1), version(2, 1)), 0))
    assert kept.keep(N5, KEY, held_of((version(3, 1), version(4, 1)), 0))

    assert not kept.pass_on(N2, KEY, (N5,))
    assert kept.owners_of(KEY) == (N2, N5)


@pytest.mark.parametrize("cap", [64, *later(config.SIBLINGS_CAP)])
def test_a_merge_never_makes_a_record_that_cannot_be_read_back(
    cap: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two halves of the most versions a decoder takes, and one more: refused, or pruned, or kept
    readable.
    """
    monkeypatch.setattr(config, "SIBLINGS_CAP", cap)
    half = cap // 2 + 1
    first, second = (
        tuple(Version(actor + at, 1 << 40, {}, b"v") for actor in range(half)) for at in (1, 10_000)
    )
    hand = Hand()
    for record in (first, second):
        hand.say(
            N2,
            m.WriteReplica(rid=1, epoch=1, key=b"k", record=encode_record(record), deadline=LATER),
        )
    assert 0 < len(decode_record(hand.store.records[b"k"].blob)) <= cap


def test_versions_that_bury_each_other_stop_no_node() -> None:
    """Forged: each of three covers the others' dots, so none is left. The node goes on: reads,
    takes the next write, deletes, and scans.
    """
    hand = Hand()
    dots = {1: 5 << 16, 2: 5 << 16, 3: 5 << 16}
    circle = [Version(actor, time, dots, b"v") for actor, time in dots.items()]
    hand.say(
        N2,
        m.WriteReplica(
            rid=1, epoch=1, key=b"k", record=encode_record(tuple(circle[:2])), deadline=LATER
        ),
    )
    hand.say(
        N2,
        m.WriteReplica(
            rid=2, epoch=1, key=b"k", record=encode_record(tuple(circle[2:])), deadline=LATER
        ),
    )
    assert hand.holds(b"k") == ()
    assert values(one(CLIENT, hand.say(CLIENT, get(b"k", r=1)), m.Got).record) == []
    hand.say(CLIENT, m.Scan(rid=1, after=b"", prefix=b"", limit=10, r=1, timeout_ms=1_000))
    hand.wait(config.TICK_MS)
    hand.say(
        N2, m.WriteReplica(rid=3, epoch=1, key=b"k", record=blob(version(4, 0)), deadline=LATER)
    )
    assert values(hand.holds(b"k")) == [b"v"]


# ---- hints -------------------------------------------------------------------------------------


def test_a_flood_of_hints_is_bounded_refused_by_name_and_costs_no_hint_that_was_acknowledged():
    """n2 never comes back; a thousand hints for it come to a node with room for about twenty."""
    hand = Hand(FIVE, settings=Settings(hint_bytes=8_000))
    keys = keys_of(N2, N4, N3, count=300)
    acked = []
    for rid, key in enumerate(keys, 1):
        answer = to(
            N3,
            hand.say(
                N3,
                m.KeepHint(
                    rid=rid,
                    epoch=1,
                    owner=N2,
                    key=key,
                    record=blob(version(rid, 0)),
                    deadline=LATER,
                ),
            ),
        )[0]
        if isinstance(answer, m.HintKept):
            acked.append(key)
        else:
            assert answer == m.ReplicaRefused(rid, refusals.HINTS_FULL)
    assert 15 < len(acked) < 30
    assert hand.node.hints.kept.bytes <= 8_000
    assert {key for _, key in hand.store.kept} == set(acked)
    assert hand.counters["hints_missed"] == len(keys) - len(acked)


def test_a_flood_of_hints_for_one_key_is_bounded_too() -> None:
    """Each is a sibling of the last: the one record they merge into grows without end."""
    hand = Hand(FIVE, settings=Settings(hint_bytes=8_000))
    key = keys_of(N2, N4, N3)[0]
    for actor in range(1, 300):
        hand.say(
            N3,
            m.KeepHint(
                rid=actor,
                epoch=1,
                owner=N2,
                key=key,
                record=blob(version(actor, actor, value=b"v" * 100)),
                deadline=LATER,
            ),
        )
    assert hand.node.hints.kept.bytes <= 8_000


@pytest.mark.parametrize("owner", ["n1", "n9", ""])
def test_a_hint_for_this_node_itself_or_for_a_stranger_is_refused(owner: str) -> None:
    """There is nobody to bring it to."""
    hand = Hand(FIVE)
    sent = hand.say(
        N3,
        m.KeepHint(
            rid=1, epoch=1, owner=NodeId(owner), key=KEY, record=blob(version(1, 0)), deadline=LATER
        ),
    )
    assert one(N3, sent, m.ReplicaRefused).reason == refusals.HINT_FOR_NOBODY
    assert not hand.store.kept


def test_a_hint_after_its_deadline_is_refused() -> None:
    """Held up on its way for so long that the delete which covers it may be gone."""
    hand = Hand(FIVE)
    sent = hand.say(
        N3,
        m.KeepHint(
            rid=1,
            epoch=1,
            owner=N2,
            key=keys_of(N2, N4, N3)[0],
            record=blob(version(1, 0)),
            deadline=WALL - 1,
        ),
    )
    assert "deadline" in one(N3, sent, m.ReplicaRefused).reason


def test_an_owner_that_kept_a_hint_for_another_one_has_its_content_before_it_drops_it() -> None:
    """Acknowledged hints go only after an owner holds them: this node is an owner, and holds
    nothing yet.
    """
    hand = Hand(FIVE, settings=Settings(hint_age_ms=1_000))
    hand.say(
        N2,
        m.KeepHint(rid=1, epoch=1, owner=N5, key=KEY, record=blob(version(1, 0)), deadline=LATER),
    )
    assert hand.store.kept
    for _ in range(5):
        hand.lose(N5)
        hand.wait(1_000)
        hand.commit()
    assert hand.store.kept or values(hand.holds(KEY)) == [b"v"]


def test_a_delivery_that_is_acknowledged_by_another_node_or_of_another_record_drops_no_hint():
    """n4 says "written" of what was sent to n2; and more came for the key while it was on its
    way.
    """
    hand = Hand(FIVE)
    key = keys_of(N2, N4, N3)[0]
    rid = one(
        N2,
        hand.say(
            N3,
            m.KeepHint(
                rid=1, epoch=1, owner=N2, key=key, record=blob(version(1, 0)), deadline=LATER
            ),
        )[:1],
        m.WriteReplica,
    ).rid
    hand.say(N4, m.ReplicaWritten([rid]), m.HintKept(rid))
    assert hand.store.kept
    hand.say(
        N3,
        m.KeepHint(rid=2, epoch=1, owner=N2, key=key, record=blob(version(2, 1)), deadline=LATER),
    )
    hand.say(N2, m.ReplicaWritten([rid]), m.ReplicaWritten([rid]))
    assert len(hand.store.kept[N2, key].held.record()) == 2

    again = one(N2, hand.wait(100), m.WriteReplica)
    hand.say(N2, m.ReplicaWritten([rid]), m.ReplicaWritten([again.rid]))
    assert not hand.store.kept


@pytest.mark.parametrize("cap", [64, *later(config.SIBLINGS_CAP)])
def test_a_hint_that_would_merge_into_more_than_a_record_can_be_is_refused(
    cap: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two readable hints for one key: the second is malformed together with the first, and stops no
    node.
    """
    hand = Hand(FIVE)
    monkeypatch.setattr(config, "SIBLINGS_CAP", cap)
    half = cap // 2 + 1
    for first in (0, half):
        record = blob(*(version(1_000 + i, i) for i in range(first, first + half)))
        sent = hand.say(
            N5, m.KeepHint(rid=1 + first, epoch=1, owner=N2, key=KEY, record=record, deadline=LATER)
        )
    assert isinstance(one(N5, sent, m.ReplicaRefused), m.ReplicaRefused)
    assert hand.counters["malformed_records"] == 1


def test_a_hint_that_cannot_grow_stops_no_node_whose_put_runs_out_of_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A timer keeps the write for the owner that did not answer."""
    monkeypatch.setattr(config, "SIBLINGS_CAP", 2)
    hand = Hand()
    full = blob(version(1, 1), version(2, 1))
    hand.say(N2, m.KeepHint(rid=2, epoch=1, owner=N3, key=KEY, record=full, deadline=LATER))
    hand.say(CLIENT, put(KEY))
    hand.wait(1_100)
    assert hand.counters["hints_missed"] == 1


def test_hints_that_cannot_be_merged_stop_no_node_that_stands_in(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The owners are lost while a get is forwarded. It is answered from one of the hints."""
    monkeypatch.setattr(config, "SIBLINGS_CAP", 1)
    hand, key = Hand(FIVE), keys_of(N2, N4, N3)[0]
    for actor, owner in enumerate((N2, N4), 1):
        record = blob(version(actor, 1))
        hand.say(
            N5, m.KeepHint(rid=2, epoch=1, owner=owner, key=key, record=record, deadline=LATER)
        )
    hand.say(CLIENT, get(key, r=1))
    assert one(CLIENT, hand.lose(N2, N4, N3) + hand.commit(), m.Got).record


def test_a_read_repair_that_does_not_fit_stops_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """One owner answers a get, and the other one never does. When a timer ends the read, this node's
    copy has got a sibling too many.
    """
    monkeypatch.setattr(config, "SIBLINGS_CAP", 1)
    hand = Hand()
    read = one(N2, hand.say(CLIENT, get(KEY, r=2)), m.ReadReplica)
    hand.wait(50)
    hand.say(N2, m.ReplicaRead(read.rid, blob(version(1, 1))))
    hand.keep(KEY, (version(2, 1),))
    hand.wait(1_100)
    hand.commit()
    assert hand.holds(KEY) == (version(2, 1),)
