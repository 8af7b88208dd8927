"""Promises that are kept in memory, the ceiling above them, and what a start makes of it."""

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.core.state.floors import raise_floor
from kvnode.core.state.promises import CEILING
from kvnode.core.values.consensus import NO_REGISTER, NOT_ACCEPTED, decode_register, pack_ballot
from kvnode.core.values.rowfile import decode_rows
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import Verdict
from kvnode.protocol.topology import Purpose
from kvnode.protocol.types import NO_BALLOT, STRONG, Ballot
from tests.harness.core.hand import N2, N3, WALL, Hand, ask_file, one, to
from tests.harness.core.trio import EARLY, NOW, accept, keep_register, newest, prepare, verdicts


def at(ms):
    return Ballot((WALL + ms) << 16, 9)


def promising():
    """A node with the register `a`, which has promised a ballot for it."""
    hand = newest()
    keep_register(hand, b"a")
    assert verdicts(hand, prepare(NOW, accepted=EARLY)) == {}
    return hand


def restarted():
    return newest(store=promising().store, seed=2)


def read(hand, key=b"a"):
    return one(N2, hand.say(N2, m.ReadRegister(7, 1, key)), m.RegisterRead)


def test_a_promise_waits_for_its_ceiling_and_the_next_ones_for_nothing():
    hand = newest()
    for ms in (0, 1):
        assert hand.hear(N2, prepare(at(ms), [b"%d" % ms])) == []
    assert len(to(N2, hand.commit())) == 2
    assert one(N2, hand.hear(N2, prepare(at(2))), m.Votes).votes == []
    assert hand.hear(N2, prepare(at(config.CEILING_STEP_MS), [b"above"])) == []
    assert not hand.store.kept_registers


def test_a_promise_in_memory_binds_and_is_told():
    hand = promising()
    assert verdicts(hand, accept(at(-1))) == {0: Verdict.OUTBID}
    assert read(hand).promised == NOW
    assert verdicts(hand, accept(NOW)) == {}
    assert not hand.local.promises.ballots


def test_a_promise_that_shows_an_uncommitted_value_waits_for_its_commit():
    hand = promising()
    assert hand.hear(N2, accept(NOW), prepare(at(1), accepted=NOW)) == []


def test_a_promise_that_nothing_replaces_reaches_its_row_and_then_the_ceiling_goes():
    hand = promising()
    hand.wait(config.PROMISE_MS + config.SLOW_TICK_MS)
    hand.commit()
    assert decode_register(hand.store.register(b"a")).promised == NOW
    assert hand.store.fact(CEILING)
    hand.wait(config.CEILING_IDLE_MS)
    hand.local.majority_ahead = 0
    late = prepare(at(1), [b"b"], deadline=hand.wall + 900)
    assert not to(N2, hand.hear(N2, late)), "the ceiling that is being removed covers nothing"


def test_a_node_that_was_idle_has_nothing_to_verify_after_a_start():
    hand = promising()
    for ms in (config.PROMISE_MS + config.SLOW_TICK_MS, config.CEILING_IDLE_MS):
        hand.wait(ms)
        hand.commit()
    assert read(newest(store=hand.store), b"other").promised == NO_BALLOT


def test_a_ballot_far_ahead_is_promised_in_its_row():
    hand, far = newest(), at(config.CEILING_AHEAD_MS_MAX + 1)
    assert verdicts(hand, prepare(far)) == {}
    assert decode_register(hand.store.register(b"a")).promised == far
    assert not hand.store.fact(CEILING)


@pytest.mark.parametrize("key", [b"a", b"absent"])
def test_after_a_start_every_key_has_promised_the_ceiling(key):
    hand = restarted()
    assert verdicts(hand, accept(at(-1), [key])) == {0: Verdict.OUTBID}
    assert read(hand, key).promised > NOW
    digest = pack_ballot(EARLY) if key == b"a" else b""
    question = m.ReadBatch(1, 1, STRONG, [key], [digest])
    assert one(N2, hand.hear(N2, question), m.ReadBatchAnswer).differing == [0]
    assert (
        one(N2, hand.hear(N2, replace(question, everyone=True)), m.ReadBatchAnswer).differing == []
    )


@pytest.mark.parametrize("start", [promising, restarted])
def test_a_new_owner_is_handed_the_promises_that_are_in_no_row(start):
    hand = start()
    partition = hand.local.routes.partition(b"a")
    file = one(N2, hand.say(N2, ask_file(hand, partition, Purpose.MOVE)), m.SpanFile)
    assert decode_register(decode_rows(file.data).registers[b"a"]).promised >= NOW
    assert file.floor >= NOW


def test_a_partition_is_verified_by_all_other_owners_once_old_ballots_are_dead():
    hand = restarted()
    routes, promises = hand.local.routes, hand.local.promises
    partition, late = routes.partition(b"a"), config.BALLOTS_DEAD_MS + 1
    for peer, began in ((N2, late), (N3, late - 1)):
        promises.on_alike(partition, peer, began, routes)
    assert read(hand).promised > NOW
    promises.on_ring([partition], routes)
    promises.on_alike(partition, N3, late, routes)
    assert read(hand).promised > NOW, "what an owner held before the ring changed proves nothing"
    promises.on_alike(partition, N2, late, routes)
    assert read(hand).promised == EARLY


def test_an_old_floor_stands_for_all_partitions_and_a_young_one_for_its_own():
    hand = Hand()
    hand.wait(100)
    local, keys = hand.local, [b"k", b"other"]
    own, other = local.routes.partitions(keys)
    assert own != other

    def promised():
        return local.promises.of(keys, [NO_REGISTER] * 2, local.routes)

    assert promised() == [NOT_ACCEPTED] * 2
    raise_floor(local.outbox, own, old := Ballot(local.wall - 2 * config.BALLOTS_DEAD_MS << 16, 1))
    assert promised() == [pack_ballot(old)] * 2
    raise_floor(local.outbox, own, young := Ballot(local.wall << 16, 1))
    assert promised() == [pack_ballot(young), NOT_ACCEPTED]
