"""docs/internals/strong.md "Writes in one round trip", rule by rule. n1 is real, the peers are played."""

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.state.floors import raise_floor
from kvnode.core.state.modes import strong_value
from kvnode.core.values.consensus import decode_register, pack_ballot
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import KeyVote, Verdict, checksum_of
from kvnode.protocol.ring import Move, Partition
from kvnode.protocol.types import NO_BALLOT, STRONG, Ballot
from tests.harness.core.hand import CLIENT, N1, N2, N3, blob, one, put, ring_of, to, values, version
from tests.harness.core.trio import (
    EARLY,
    LATE,
    NOW,
    OLD,
    Cluster,
    accept,
    keep_register,
    newest,
    prepare,
    verdicts,
)
from tests.harness.core.voting import register_in, vote_outbid, vote_promised, vote_yes

INCR = put(b"a", None, mode=STRONG, function=b"INCR")


def proposer(**options):
    """A node that has a durable ceiling and has seen all peers vote. Its `a` is 40."""
    hand = newest(**options)
    hand.say(N2, prepare(keys=[next(k for k in keys_of(hand) if k != b"a")]))
    for peer in hand.local.routes.others:
        hand.say(peer, vote_yes(hand.node._proposer.batches._rids.next()))
    keep_register(hand, b"a")
    return hand


def keys_of(hand):
    return [key for key in (b"%d" % n for n in range(200)) if hand.local.routes.holds_all([key])]


def proposed(hand, request=INCR):
    return one(N2, hand.hear(CLIENT, request), m.ProposeRegisters)


def held(hand):
    return values(decode_register(hand.local.outbox.register(b"a")).value)


def reply_in(sent):
    return unpack_reply(one(CLIENT, sent, m.Written).reply)


def propose(base):
    request, bases = accept(), [pack_ballot(base)]
    checksum = checksum_of(request.keys + request.registers + bases)
    return m.ProposeRegisters(
        5, 1, request.deadline, [b"a"], [1], request.registers, checksum, bases
    )


def test_two_peers_choose_a_value_and_the_next_write_builds_on_it_before_the_own_sync():
    hand = proposer()
    first = proposed(hand)
    assert first.bases == [pack_ballot(EARLY)]
    assert hand.hear(N2, vote_yes(first.rid)) == []
    assert reply_in(hand.hear(N3, vote_yes(first.rid))) == 41
    assert values(register_in(proposed(hand)).value) == [b"42"]


def test_one_peer_and_the_own_sync_choose_a_value():
    hand = proposer()
    yes = vote_yes(proposed(hand).rid)
    assert hand.hear(N2, yes, yes) + hand.wait(1) == []
    assert reply_in(hand.commit()) == 41


def test_the_proposer_keeps_its_promise_also_after_a_restart():
    hand = proposer()
    ballot = register_in(proposed(hand)).accepted
    lower = accept(Ballot(ballot.time, ballot.by - 1))
    assert verdicts(newest(store=hand.store, seed=2), lower) == {0: Verdict.OUTBID}
    assert verdicts(hand, lower) == {0: Verdict.OUTBID}


def after_a_pause():
    hand = proposer()
    hand.wait(config.CEILING_STEP_MS + 1)
    hand.commit()
    hand.local.majority_ahead = 0
    return hand


def test_after_a_pause_the_ceiling_is_synced_first():
    hand = after_a_pause()
    assert hand.hear(CLIENT, INCR) == []
    assert one(N2, hand.commit(), m.ProposeRegisters)


def test_a_proposer_whose_disk_stalls_writes_without_it():
    hand = after_a_pause()
    hand.hear(CLIENT, INCR)
    sent = hand.wait(config.CEILING_WAIT_MS)
    for kind in (m.PrepareRegisters, m.AcceptRegisters):
        yes = vote_yes(one(N2, sent, kind).rid)
        sent = hand.hear(N2, yes) + hand.hear(N3, yes)
    assert reply_in(sent) == 41


def test_the_proposer_accepts_only_the_keys_that_a_peer_has_accepted():
    hand = proposer()
    request = one(N2, hand.say(CLIENT, INCR, replace(INCR, key=b"b")), m.ProposeRegisters)
    hand.say(N2, vote_outbid(request.rid, NOW))
    assert held(hand) == [b"40"] and hand.store.register(b"b")


@pytest.mark.parametrize("why", ["higher promise", "lost votes", "damage"])
def test_the_late_acceptance_of_the_proposer_is_a_vote_like_any_other(why):
    hand = proposer()
    request, before = proposed(hand), hand.store.kept_registers[b"a"]
    TWO_TRIPS.get(why, lambda hand: hand.say(N3, prepare(LATE)))(hand)
    assert not to(CLIENT, hand.say(N2, vote_yes(request.rid)))
    assert hand.store.kept_registers[b"a"] == before


def test_a_prepare_behind_a_vote_does_not_outbid_the_confirmed_value():
    hand = proposer()
    assert reply_in(hand.say(N2, vote_yes(proposed(hand).rid), prepare(LATE))) == 41


def refuses_a_key(hand):
    request = proposed(hand, replace(INCR, key=b"b"))
    hand.say(N3, m.Votes(request.rid, [KeyVote(0, Verdict.REFUSED, reason="recovering")]))


def has_a_version(hand):
    keep_register(hand, b"a", value=version(7, -60_000, value=None))
    hand.keep(b"a", (version(8, -5),))


TWO_TRIPS = {
    "no short paths": lambda hand: setattr(hand.local, "short_paths", False),
    "lost votes": lambda hand: hand.local.standing.voteless.update(range(16)),
    "damage": lambda hand: hand.store.damaged_registers.add(b"a"),
    "a base that is not durable": lambda hand: hand.hear(N3, accept()),
    "a live version": has_a_version,
    "a lost peer": lambda hand: hand.lose(N3),
    "a peer that refuses": refuses_a_key,
    "a promise far ahead": lambda hand: keep_register(
        hand, b"a", Ballot(NOW.time + (9_000 << 16), 9)
    ),
}


@pytest.mark.parametrize("why", TWO_TRIPS)
def test_a_write_begins_with_a_prepare(why):
    hand = proposer()
    TWO_TRIPS[why](hand)
    assert one(N2, hand.hear(CLIENT, INCR), m.PrepareRegisters)


@pytest.mark.parametrize("moving", [False, True])
def test_one_peer_is_no_majority_of_four_owners_or_during_a_move(moving):
    ring = ring_of("n1 n2 n3 n4", n=4)
    if moving:
        moves = tuple(Move(Partition(p), (0, 1, 3)) for p in range(ring.q))
        ring = replace(ring, n=3, owners=((0, 1, 2),) * ring.q, moves=moves)
    assert one(N2, proposer(ring=ring).hear(CLIENT, INCR), m.PrepareRegisters)


def test_a_delete_of_a_key_that_is_missing_here_asks_a_majority_and_stores_nothing():
    hand = proposer()
    sent = hand.say(CLIENT, replace(INCR, key=b"none", function=b"DEL"))
    assert reply_in(hand.say(N2, vote_yes(one(N2, sent, m.PrepareRegisters).rid))) == 0


@pytest.mark.parametrize(("ticks", "accepts"), [(-1, False), (0, True), (1, True)])
def test_a_peer_accepts_unless_it_has_a_later_value_than_the_base(ticks, accepts):
    hand = newest()
    keep_register(hand, b"a")
    assert hand.hear(N2, propose(Ballot(EARLY.time + ticks, EARLY.by))) == []
    assert (one(N2, hand.commit(), m.Votes).votes == []) == accepts
    assert decode_register(hand.store.register(b"a")).accepted == (NOW if accepts else EARLY)


@pytest.mark.parametrize("why", ["promise", "floor", "version"])
def test_a_peer_without_a_value_refuses_what_a_prepare_would_have_stopped(why):
    hand = newest()
    if why == "promise":
        hand.say(N3, prepare(LATE))
    elif why == "floor":
        raise_floor(hand.local.outbox, hand.local.routes.partition(b"a"), LATE)
    else:
        hand.keep(b"a", (OLD,))
    assert verdicts(hand, propose(NO_BALLOT)) == {0: Verdict.OUTBID}


@pytest.mark.parametrize("bases", [[], [pack_ballot(LATE)]])
def test_a_proposal_whose_bases_were_damaged_is_dropped(bases):
    hand = newest()
    assert hand.say(N2, replace(propose(EARLY), bases=bases)) == []
    assert hand.counters["malformed_messages"] == 1


@pytest.mark.parametrize("made", [False, True])
def test_a_refused_write_is_made_once(made):
    """n2 has a later value. n3 may have accepted the proposal, though its vote is lost."""
    hand = proposer()
    first = proposed(hand)
    hand.say(N2, vote_outbid(first.rid, EARLY))
    again = one(N3, hand.wait(50) + hand.commit(), m.PrepareRegisters)
    later = version(8, -5, value=b"70")
    found = Ballot(later.time, 8), blob(later)
    if made:
        found = register_in(first).accepted, register_in(first).value
    second = one(N3, hand.say(N3, vote_promised(again.rid, *found)), m.AcceptRegisters)
    assert reply_in(hand.say(N3, vote_yes(second.rid))) == (41 if made else 71)


def test_a_version_that_only_the_peers_have_is_not_passed_by():
    """The proposal to n3 is delayed, so the round that builds on the version has to end it."""
    cluster = Cluster()
    cluster.carry(N1, cluster.hands[N1].hear(CLIENT, replace(INCR, key=b"warm")))
    cluster.replies, cluster.kinds = [], set()
    cluster.hands[N2].keep(b"a", (replace(OLD, value=b"40"),))
    cluster.mute.add(N3)
    cluster.outcome([INCR])
    assert {m.ProposeRegisters, m.PrepareRegisters, m.AcceptRegisters} <= cluster.kinds
    assert strong_value(cluster.hands[N2].local, b"a")[0].value == b"41"


def test_a_plain_set_of_a_key_that_is_eventual_only_on_the_peers_ends_its_proposal():
    cluster = Cluster()
    cluster.carry(N1, cluster.hands[N1].hear(CLIENT, replace(INCR, key=b"warm")))
    cluster.replies, cluster.kinds = [], set()
    cluster.hands[N2].keep(b"a", (OLD,))
    cluster.mute.add(N3)
    cluster.outcome([replace(INCR, function=b"SET", args=(b"new",), follow=True)])
    assert {m.ProposeRegisters, m.AcceptRegisters, m.WriteBatch} <= cluster.kinds
    assert not strong_value(cluster.hands[N2].local, b"a")


def test_each_peer_gets_one_message_with_its_keys_and_votes_only_for_those():
    hand = proposer(ring=ring_of("n1 n2 n3 n4 n5 n6", q=64))
    keys, routes = keys_of(hand)[1:], hand.local.routes
    sent = hand.hear(CLIENT, *(replace(INCR, key=key, rid=int(key)) for key in keys))
    for peer in routes.others:
        shared = [key for key in keys if peer in routes.settled_peers(key)]
        assert one(peer, sent, m.ProposeRegisters).keys == shared
    request = one(N2, sent, m.ProposeRegisters)
    written = to(CLIENT, hand.say(N2, vote_outbid(request.rid, LATE)))
    assert [b"%d" % reply.rid for reply in written] == request.keys[1:]
