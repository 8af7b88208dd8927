"""The short ways for plain writes give what the long ways give."""

from __future__ import annotations

from random import Random

import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from kvnode import config
from kvnode.core.registers.batches import RoundBatches
from kvnode.core.state.modes import strong_here
from kvnode.core.values.clock import HybridClock
from kvnode.core.values.consensus import EMPTY, decode_register, encode_register, hole_of
from kvnode.core.values.versions import Minter, held_of, merge_held
from kvnode.protocol import messages as m
from kvnode.protocol.types import (
    ALL,
    AUTHOR_BIT,
    EVENTUAL,
    NO_BALLOT,
    QUORUM,
    STRONG,
    TIME_MAX,
    Intent,
    decode_record,
)
from tests.harness.core.hand import CLIENT, N1, N2, N3, WALL, Hand, context, get, put, to, version
from tests.harness.core.trio import LATE, NOW, OLD, Cluster, keep_register

AUTHOR = AUTHOR_BIT | 5
NAME = {"author": AUTHOR, "number": NOW.time + 1, "deadline": WALL + 1_000}
REQUESTS = {
    "plain": {},
    "named": NAME,
    "follows": NAME | {"follow": True},
    "forced": {"follow": True, "force": True},
    "empty": {"value": b""},
    "delete": {"value": None},
    "w": {"w": ALL},
    "quorum": {"mode": QUORUM},
    "context": {"context": context(b"a", version(3, -70_000))},
    "if absent": {"condition": m.Condition.ABSENT},
    "siblings": {"siblings": True},
    "story": {"story": True},
    "retry": NAME | {"retry": True},
    "ttl": {"ttl_ms": 5_000},
    "expiry": {"expires_at": WALL + 5_000},
    "flags": {"meta": 7 << 8},
    "no kind": {"meta": 255},
    "too large": {"value": b"x" * 10_240},
    "function": {"value": None, "function": b"INCR"},
    "function that deletes": {"value": None, "function": b"DEL"},
    "function and value": {"function": b"INCR"},
    "function and ttl": {"value": None, "function": b"INCR", "ttl_ms": 5},
    "late": NAME | {"deadline": WALL + 100},
    "overdue": {"deadline": WALL - 1},
    "named long ago": NAME | {"number": (WALL - 3_600_000) << 16, "deadline": 0},
    "named ahead": NAME | {"number": (WALL + 3_600_000) << 16},
}


def everywhere(act):
    return lambda cluster: [act(hand) for hand in cluster.hands.values()]


def asked_first(*requests):
    return lambda cluster: cluster.carry(N1, cluster.hands[N1].hear(CLIENT, *requests))


def prepared(cluster, **more):
    asked_first(put(b"a", b"40", mode=STRONG, **NAME | {"number": NOW.time} | more))(cluster)


def prepared_and(act):
    return lambda cluster: (prepared(cluster), act(cluster))


def damaged(hand):
    hand.store.damaged.add(b"a")
    hand.store.kept_registers[b"a"] = hole_of(encode_register(EMPTY))


def silent(cluster):
    proposer = cluster.hands[N1].node._proposer
    proposer._silent = proposer.batches._silent = lambda node: node != N1
    cluster.mute.update((N2, N3))


LOCKED = replace(OLD, intent=Intent(1, 1, b"a", WALL + 900))
EITHER_MODE = {
    "new": lambda c: None,
    "version": everywhere(lambda hand: hand.keep(b"a", (OLD,))),
    "register": everywhere(lambda hand: keep_register(hand, b"a")),
    "damaged": lambda c: damaged(c.hands[N1]),
    "refuses": lambda c: c.hands[N1].local.standing.refuse("test", "it refuses"),
    "cut off": lambda c: c.hands[N1].lose(N2, N3),
}
OF_RECORDS = {
    "later version": everywhere(lambda hand: hand.keep(b"a", (version(7, 0),))),
    "own version": asked_first(put(b"a")),
    "made already": asked_first(put(b"a", **NAME)),
    "siblings": everywhere(lambda hand: hand.keep(b"a", (OLD, version(8, -50_000)))),
}
OF_REGISTERS = {
    "promised more": everywhere(lambda hand: keep_register(hand, b"a", promised=LATE)),
    "locked": everywhere(lambda hand: keep_register(hand, b"a", value=LOCKED)),
    "prepared": prepared,
    "prepared by this write": lambda c: prepared(c, **NAME),
    "prepared and overtaken": prepared_and(
        everywhere(lambda h: keep_register(h, b"a", LATE, LATE))
    ),
    "prepared and outbid": prepared_and(
        lambda c: [keep_register(c.hands[name], b"a", LATE, LATE) for name in (N2, N3)]
    ),
    "prepared and silence": prepared_and(silent),
    "another node's round": lambda c: c.hands[N1].node._proposer.open_prepares.note(b"a", N2, 1),
    "no vote": lambda c: c.hands[N1].local.standing.voteless.update(range(16)),
}
STATES = EITHER_MODE | OF_RECORDS | OF_REGISTERS


def outcome(state, requests):
    """What the client is told, which kinds of message it takes, and what the disks hold."""
    cluster = Cluster(batches=True)
    STATES[state](cluster)
    cluster.replies, cluster.kinds = [], set()
    cluster.carry(N1, cluster.hands[N1].hear(CLIENT, *requests))
    told = [to_builtins(r) if type(r) is m.Failed else (r.rid, r.w) for r in cluster.replies]
    held = []
    for hand in cluster.hands.values():
        value = decode_register(hand.store.register(b"a").removeprefix(hole_of(b""))).value
        versions = decode_record(value) if value else ()
        held.append((hand.holds(b"a"), [(v.value, v.expires_at, v.meta) for v in versions]))
    return told, cluster.kinds, held


@pytest.mark.parametrize(
    ("state", "mode"),
    [(state, EVENTUAL) for state in EITHER_MODE | OF_RECORDS]
    + [(state, STRONG) for state in EITHER_MODE | OF_REGISTERS],
)
def test_a_write_ends_the_same_without_the_short_ways(state, mode, monkeypatch):
    first = put(b"a", b"1", mode=mode)
    second = replace(first, rid=2, value=b"2")
    cases = {name: [replace(first, **more)] for name, more in REQUESTS.items()}
    cases["twice"] = [first, second]
    short = {name: outcome(state, requests) for name, requests in cases.items()}
    monkeypatch.setattr("kvnode.core.requests.writer.is_plain", lambda *_: False)
    monkeypatch.setattr("kvnode.core.registers.intake.is_plain", lambda *_: False)
    monkeypatch.setattr(RoundBatches, "_acknowledge", lambda _, batch, chosen: chosen)
    for name, requests in cases.items():
        assert short[name] == outcome(state, requests), name


@pytest.mark.parametrize(
    ("mode", "state"), [(EVENTUAL, "own version"), (STRONG, "register"), (STRONG, "prepared")]
)
def test_a_plain_write_takes_the_short_way(mode, state, monkeypatch):
    cluster = Cluster(batches=True)
    STATES[state](cluster)
    cluster.replies = []
    for long_way in ("values.versions.Minter.mint", "registers.proposer.Proposer._write"):
        monkeypatch.delattr(f"kvnode.core.{long_way}")
    monkeypatch.delattr("kvnode.core.registers.proposer.Proposer._written")
    cluster.carry(N1, cluster.hands[N1].hear(CLIENT, put(b"a", mode=mode, **NAME)))
    assert [(type(r), r.acked, r.register) for r in cluster.replies] == [
        (m.Written, 2, mode == STRONG)
    ]


def test_the_answer_of_a_batch_names_the_version_that_was_chosen():
    cluster = Cluster(batches=True)
    asked_first(put(b"a", mode=STRONG), replace(put(b"b", mode=STRONG), rid=2))(cluster)
    [written] = [reply for reply in cluster.replies if reply.rid == 1]
    [chosen] = decode_record(decode_register(cluster.hands[N2].store.register(b"a")).value)
    assert (written.actor, written.time) == (chosen.actor, chosen.time)
    assert cluster.hands[N1].local.latency.total == 2


def test_writes_that_leave_a_batch_count_their_own_votes():
    """Nobody has answered when the deadline of `a` ends the batch. Then two owners promise for
    different keys.
    """
    hand = Hand()
    hand.local.batch_from = 0
    hand.node._proposer._silent = hand.node._proposer.batches._silent = lambda _: False
    hurried = replace(put(b"a", mode=STRONG), timeout_ms=600)
    hand.hear(CLIENT, hurried, put(b"b", mode=STRONG), put(b"c", mode=STRONG))
    asked = {order.key: order.rid for order in to(N2, hand.wait(600)) if type(order) is m.Prepare}
    assert hand.hear(N2, m.Promised(asked[b"b"], NO_BALLOT, b"")) == []
    assert hand.hear(N3, m.Promised(asked[b"c"], NO_BALLOT, b"")) == []


def test_a_get_sees_a_register_that_is_not_durable_yet():
    hand = Hand()
    hand.node.begin(hand.now, hand.wall, 0)
    order = m.AcceptBatch(5, 1, WALL + 900, [b"a"], [NOW], [held_of((OLD,)).blob], NO_BALLOT, [])
    hand.node.receive(N2, [order])
    assert strong_here(hand.local, b"a") and not strong_here(hand.local, b"b")
    assert to(N2, hand.hear(CLIENT, get(b"b")))
    assert strong_here(hand.local, b"a") and not hand.store.register(b"a")


def minter(seed):
    clock = HybridClock()
    clock.wall = WALL
    return Minter(clock, Random(seed))


@pytest.mark.parametrize("seed", range(20))
def test_overwrite_makes_what_mint_makes(seed):
    """One key, written blindly here and by other nodes, by few authors who repeat themselves."""
    rng, held, short = Random(seed), None, 0
    for step in range(60):
        author = rng.choice([0, *range(AUTHOR_BIT, AUTHOR_BIT + 3)])
        number = NOW.time + step - rng.choice([0, 0, 0, 5]) if author else 0
        value = rng.randbytes(rng.randrange(3))
        minted = minter(step).mint(held, None, value, 0, None, author, number)
        overwritten = minter(step).overwrite(held, value, author, number)
        assert overwritten in (None, minted) and not (overwritten and minted.repeated)
        short += bool(overwritten)
        held = minted.held
        if rng.random() < 0.15:
            seen = rng.choice([None, {}])
            theirs = minter(-step - 1).mint(held_of(held.record()), seen, b"other")
            held = merge_held(held, theirs.held.blob)
    assert 0 < short < 60


def test_overwrite_leaves_siblings_a_long_past_and_the_end_of_the_clock_to_mint():
    assert minter(1).overwrite(held_of((OLD, version(8, 0))), b"v", 0, 0) is None
    long = version(7, 0, dict.fromkeys(range(8, 8 * config.CLOCK_ENTRIES_FREE + 8, 8), 1))
    assert minter(1).overwrite(held_of((long,)), b"v", 0, 0) is None
    last = replace(OLD, time=TIME_MAX)
    assert minter(1).overwrite(held_of((last,), last.actor), b"v", 0, 0) is None


def test_overwrite_dates_a_version_after_its_actors_last_whatever_its_author_is_called():
    ahead = version(8, 30_000)
    made = minter(1).overwrite(held_of((ahead,), 8), b"v", 8, ahead.time + 1)
    assert made.version.time > ahead.time
