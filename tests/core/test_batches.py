"""Writes that share a batch end as they would have one by one, whatever goes wrong."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.registers.effect import effect_of
from kvnode.core.state.floors import FLOOR
from kvnode.core.state.modes import has_stray
from kvnode.core.state.routes import Routes
from kvnode.core.values.consensus import decode_register, encode_register
from kvnode.protocol import messages as m
from kvnode.protocol.types import AUTHOR_BIT, EVENTUAL, NO_BALLOT, STRONG, Ballot
from tests.harness.core.hand import (
    CLIENT,
    N1,
    N2,
    N3,
    WALL,
    Hand,
    blob,
    one,
    put,
    to,
    values,
    version,
)
from tests.harness.core.trio import KEYS, LATE, NOW, OLD, Cluster, keep_register


def accept_is_outbid(cluster, *names):
    """Another node is promised `b` between the two phases."""

    def meddle(message):
        if isinstance(message, m.Accept | m.AcceptBatch):
            cluster.meddle = lambda message: None
            for name in names:
                keep_register(cluster.hands[name], b"b", promised=LATE)

    cluster.meddle = meddle


def newer_value(cluster):
    for name in (N2, N3):
        keep_register(cluster.hands[name], b"b", NOW, NOW, version(9, 0, value=b"70"))


TROUBLES = {
    "none": lambda c: None,
    "one owner is mute": lambda c: c.mute.add(N3),
    "two owners are mute": lambda c: c.mute.update((N2, N3)),
    "one owner is gone": lambda c: c.gone.add(N2),
    "two owners are gone": lambda c: c.gone.update((N2, N3)),
    "an owner may not vote": lambda c: c.hands[N2].local.standing.voteless.update(range(16)),
    "the others have a newer register": newer_value,
    "an owner has promised more": lambda c: keep_register(c.hands[N2], b"b", promised=LATE),
    "one Accept is outbid": lambda c: accept_is_outbid(c, N2),
    "two Accepts are outbid": lambda c: accept_is_outbid(c, N2, N3),
    "the others have a version": lambda c: [c.hands[n].keep(b"c", (OLD,)) for n in (N2, N3)],
}


@pytest.mark.parametrize("mode", [EVENTUAL, STRONG])
@pytest.mark.parametrize("trouble", TROUBLES)
def test_a_batch_ends_as_its_writes_would_one_by_one(trouble, mode):
    """Three puts, or three INCR, of which `a` and `b` have a value: replies and disks are equal."""
    write = put(follow=True) if mode == EVENTUAL else put(value=None, mode=mode, function=b"INCR")
    requests = [replace(write, rid=rid, key=key) for rid, key in enumerate(KEYS, 1)]
    outcomes = []
    for batches in (False, True):
        cluster = Cluster(batches=batches)
        for hand in cluster.hands.values():
            for key in KEYS[:2] if mode == STRONG else ():
                keep_register(hand, key)
        TROUBLES[trouble](cluster)
        outcomes.append(cluster.outcome(requests))
        counters = cluster.hands[N1].counters
        assert ("batched_puts" in counters or "batched_rounds" in counters) == batches
    assert outcomes[1] == outcomes[0]
    if trouble == "none":
        assert cluster.kinds <= {m.WriteBatch, m.PrepareBatch, m.AcceptBatch, m.BatchAnswer}


def acquire(rid, key):
    return replace(put(key, None, mode=STRONG, function=b"SET", args=(b"40", b"EX", b"9")), rid=rid)


def written_elsewhere(cluster):
    """The other two owners choose another value of `b`, and n1 does not hear of it."""
    later = Ballot(LATE.time, 8)
    for name in (N2, N3):
        keep_register(cluster.hands[name], b"b", later, later, version(8, 50, value=b"70"))


SECOND_TROUBLES = TROUBLES | {"the others have a newer register": written_elsewhere}
del SECOND_TROUBLES["an owner has promised more"]  # that would take n2's value away
del SECOND_TROUBLES["one Accept is outbid"], SECOND_TROUBLES["two Accepts are outbid"]


@pytest.mark.parametrize("trouble", SECOND_TROUBLES)
def test_a_batch_under_prepared_ballots_ends_as_its_writes_would_one_by_one(trouble):
    """Three new keys with a time to live, and then an INCR of each."""
    write = put(value=None, mode=STRONG, function=b"INCR")
    outcomes = []
    for batches in (False, True):
        cluster = Cluster(batches=batches)
        cluster.carry(N1, cluster.hands[N1].hear(CLIENT, *map(acquire, (7, 8, 9), KEYS)))
        cluster.replies, cluster.kinds = [], set()
        SECOND_TROUBLES[trouble](cluster)
        outcomes.append(cluster.outcome([replace(write, rid=n, key=k) for n, k in enumerate(KEYS)]))
        assert cluster.hands[N1].counters["strong_prepared"] == 3
    assert outcomes[1] == outcomes[0]
    if trouble == "none":
        assert cluster.kinds == {m.AcceptBatch, m.BatchAnswer}


def test_a_batch_that_one_owner_refuses_does_not_wait_for_a_mute_one():
    outcomes = []
    for batches in (False, True):
        cluster = Cluster(batches=batches)
        cluster.carry(N1, cluster.hands[N1].hear(CLIENT, acquire(7, b"b")))
        cluster.replies = []
        cluster.mute.add(N3)
        keep_register(cluster.hands[N2], b"b", promised=LATE)
        outcomes.append(cluster.outcome([put(b"b", None, mode=STRONG, function=b"INCR")]))
    assert outcomes[1] == outcomes[0]
    assert unpack_reply(outcomes[1][0][1]) == 41


DELETES = {
    "a delete": put(b"a", None, mode=STRONG),
    "DEL": put(b"a", None, mode=STRONG, function=b"DEL"),
    "GETDEL": put(b"a", None, mode=STRONG, function=b"GETDEL"),
}


def written_then(batches, ms):
    """`a` is written, which prepares a ballot, and so much time passes."""
    cluster = Cluster(batches=batches)
    cluster.carry(N1, cluster.hands[N1].hear(CLIENT, acquire(7, b"a")))
    for _ in range(ms // 20):
        for name, hand in cluster.hands.items():
            cluster.carry(name, hand.wait(20))
    cluster.replies, cluster.kinds = [], set()
    return cluster


@pytest.mark.parametrize("batches", [False, True])
@pytest.mark.parametrize("delete", DELETES)
def test_a_delete_hides_a_stray_that_is_newer_than_the_prepared_ballot(delete, batches):
    cluster = written_then(batches, config.PREPARED_DELETE_MS + 40)
    cluster.carry(N1, cluster.hands[N1].hear(CLIENT, DELETES[delete]))
    assert [type(reply) for reply in cluster.replies] == [m.Written]
    assert (m.PrepareBatch if batches else m.Prepare) in cluster.kinds
    for hand in cluster.hands.values():
        hand.keep(b"a", (version(7, config.PREPARED_DELETE_MS),))
        assert has_stray(hand.local, b"a")
        assert values(decode_register(hand.store.register(b"a")).value) == [None]


@pytest.mark.parametrize("batches", [False, True])
@pytest.mark.parametrize(
    ("function", "ms"), [(b"DEL", 100), (b"INCR", config.PREPARED_DELETE_MS + 40)]
)
def test_a_prompt_delete_and_any_other_write_take_one_trip(function, ms, batches):
    cluster = written_then(batches, ms)
    cluster.carry(
        N1, cluster.hands[N1].hear(CLIENT, put(b"a", None, mode=STRONG, function=function))
    )
    assert [type(reply) for reply in cluster.replies] == [m.Written]
    assert not cluster.kinds & {m.Prepare, m.PrepareBatch}


def test_an_owner_promises_the_next_ballot_for_the_keys_that_the_batch_names():
    hand = Hand()
    order = replace(ORDERS["accept"], keys=KEYS[:2], ballots=[NOW] * 2, records=[blob(OLD)] * 2)
    hand.say(N2, replace(order, ahead=[1]))
    assert [decode_register(hand.store.register(key)).promised for key in KEYS[:2]] == [NOW, LATE]


def test_a_batch_prepares_no_ballot_for_a_key_that_another_node_wrote_last():
    hand = batching()
    keep_register(hand, b"a")
    ahead = []
    for _ in range(2):
        asked = one(N2, hand.say(CLIENT, put(b"a", mode=STRONG)), m.PrepareBatch)
        order = one(N2, hand.say(N2, m.BatchAnswer(asked.rid, 1, [])), m.AcceptBatch)
        assert one(CLIENT, hand.say(N2, m.BatchAnswer(order.rid, 1, [])), m.Written)
        ahead.append(order.ahead)
    assert ahead == [[], [0]]


@pytest.mark.parametrize(("author", "ahead"), [(0, []), (AUTHOR_BIT | 5, [0])])
def test_a_batch_prepares_a_ballot_for_a_new_key_if_a_native_client_writes_it(author, ahead):
    hand = batching()
    write = put(b"a", mode=STRONG, author=author, number=NOW.time if author else 0)
    asked = one(N2, hand.say(CLIENT, write), m.PrepareBatch)
    assert one(N2, hand.say(N2, m.BatchAnswer(asked.rid, 1, [])), m.AcceptBatch).ahead == ahead


def test_a_batch_leaves_under_the_ring_in_which_its_ballots_were_promised():
    cluster = Cluster(batches=True)
    hand = cluster.hands[N1]
    cluster.carry(N1, hand.hear(CLIENT, acquire(7, b"a")))
    hand.node.begin(hand.now, hand.wall, hand.local.outbox.durable)
    hand.node.receive(CLIENT, [put(b"a", mode=STRONG)])
    hand.local.routes = Routes(replace(hand.local.routes.ring, epoch=2), N1)
    hand.node._proposer.on_ring([])
    sent = hand.local.outbox.take().sends[N2]
    assert [order.epoch for order in sent if type(order) is m.AcceptBatch] == [1]


def test_a_bug_in_one_write_of_a_batch_costs_only_that_write(monkeypatch):
    def effect(asks, *rest):
        if asks[0].key == b"b":
            raise ValueError("planted")
        return effect_of(asks, *rest)

    monkeypatch.setattr("kvnode.core.registers.proposal.effect_of", effect)
    cluster, bugs = Cluster(batches=True), []
    cluster.hands[N1].node._on_bug = lambda *bug: bugs.append(bug)
    monkeypatch.setattr(cluster.hands[N1].node, "check_invariants", lambda: None)
    requests = [replace(put(key, mode=STRONG), rid=rid) for rid, key in enumerate(KEYS, 1)]
    replies, _ = cluster.outcome(requests)
    assert replies == {1: b"", 2: (m.Error.UNAVAILABLE, False), 3: b""}
    assert bugs and not cluster.hands[N1].node._proposer.load


def test_a_batch_waits_for_slow_commits_until_its_deadline():
    """Each of two commits takes 450 ms of the 1,000 that the write has."""
    hand = batching()
    hand.node._proposer.batches._silent = lambda _: False
    sent = hand.say(CLIENT, put(mode=STRONG))
    for kind in (m.PrepareBatch, m.AcceptBatch):
        order = one(N2, sent, kind)
        assert hand.wait(450) == []
        sent = hand.say(N2, m.BatchAnswer(order.rid, 1, []))
    assert one(CLIENT, sent, m.Written).acked == 2


def batching():
    hand = Hand()
    hand.local.batch_from = 0
    return hand


def test_a_batch_of_puts_is_acknowledged_by_w_durable_copies():
    """An owner that answers twice is one vote, and this node's own counts after its commit."""
    hand = batching()
    order = one(N2, hand.hear(CLIENT, put(b"a"), put(b"b")), m.WriteBatch)
    answer = m.BatchAnswer(order.rid, 2, [])
    assert hand.hear(N2, answer, answer) == []
    assert [written.acked for written in to(CLIENT, hand.commit())] == [2, 2]


def test_an_answer_that_comes_after_a_split_counts_for_each_put():
    hand = batching()
    order = one(N2, hand.hear(CLIENT, put(b"a"), put(b"b")), m.WriteBatch)
    hand.lose(N3)
    assert to(CLIENT, hand.commit()) == []
    sent = hand.hear(N2, m.BatchAnswer(order.rid, 2, [1]))
    assert one(CLIENT, sent, m.Written).acked == 2
    assert one(N2, sent, m.WriteReplica).key == b"b"


ORDERS = {
    "write": m.WriteBatch(5, 1, WALL + 900, [b"a"], [blob(OLD)]),
    "prepare": m.PrepareBatch(5, 1, WALL + 900, NOW, [b"a"], [NO_BALLOT], [0]),
    "accept": m.AcceptBatch(5, 1, WALL + 900, [b"a"], [NOW], [blob(OLD)], LATE, []),
}


@pytest.mark.parametrize("kind", ORDERS)
def test_an_owner_answers_after_its_commit_and_only_in_time_under_the_same_ring(kind):
    hand, order = Hand(), ORDERS[kind]
    for wrong in (replace(order, epoch=2), replace(order, deadline=WALL - 1)):
        assert one(N2, hand.say(N2, wrong), m.BatchAnswer).skipped == [0]
    assert Cluster.held(hand, b"a") == ([], []) and not hand.store.register(b"a")
    assert hand.hear(N2, order) == []
    assert one(N2, hand.commit(), m.BatchAnswer) == m.BatchAnswer(5, 1, [])


@pytest.mark.parametrize("kind", ["prepare", "accept"])
@pytest.mark.parametrize("why", ["outbid", "floor", "voteless", "damaged"])
def test_an_owner_casts_no_vote_in_a_batch_that_it_would_not_cast_alone(kind, why):
    hand = Hand()
    partition = hand.local.routes.partition(b"a")
    if why == "outbid":
        keep_register(hand, b"a", LATE, NO_BALLOT, None)
    elif why == "floor":
        hand.store.facts[f"{FLOOR}{partition}"] = encode_register(LATE)
    elif why == "voteless":
        hand.local.standing.voteless.add(partition)
    else:
        hand.store.damaged_registers.add(b"a")
    before = dict(hand.store.kept_registers)
    hand.node.begin(hand.now, hand.wall, 0)
    hand.node.receive(N2, [ORDERS[kind]])
    assert hand.local.outbox.take().aside is None
    assert hand.store.kept_registers == before


def test_a_recent_promise_for_a_missing_key_is_left_to_a_single_round():
    """Only that learns of it, and ends what the other round may have left half done."""
    hand = Hand()
    keep_register(hand, b"a", Ballot(NOW.time - 1, 9), NO_BALLOT, None)
    assert one(N2, hand.say(N2, ORDERS["prepare"]), m.BatchAnswer).skipped == [0]


def test_the_expiry_of_a_key_and_a_write_of_it_never_share_a_ballot():
    hand = batching()
    keep_register(hand, b"a", value=version(7, -60_000, expires_at=WALL - 1))
    hand.node.begin(hand.now, hand.wall, 0)
    hand.node._proposer.expire(b"a")
    sent = to(N2, hand.hear(CLIENT, replace(put(b"a", mode=STRONG), timeout_ms=0)))
    [single], [batch] = ([s for s in sent if type(s) is k] for k in (m.Prepare, m.PrepareBatch))
    assert batch.keys == [b"a"] and single.ballot != batch.ballot


@pytest.mark.parametrize(
    "order",
    [
        replace(ORDERS["write"], records=[]),
        replace(ORDERS["accept"], keys=[]),
        replace(ORDERS["accept"], keys=[b"a"] * 2, ballots=[LATE, NOW], records=[blob(OLD)] * 2),
        replace(ORDERS["accept"], next=Ballot(1 << 62, 1)),
        replace(ORDERS["prepare"], vacant=[1]),
        replace(ORDERS["prepare"], ballot=Ballot(1 << 62, 1)),
    ],
)
def test_a_batch_that_makes_no_sense_is_dropped(order):
    hand = Hand()
    assert hand.say(N2, order) == []
    assert hand.counters["nonsense"] == 1
