"""A node reads the keys of other nodes at their owners itself (docs/internals/reads.md)."""

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.state.intake import Delivery
from kvnode.core.state.registerlog import RegisterLog
from kvnode.core.values.consensus import Register, encode_register
from kvnode.protocol import messages as m
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import EVENTUAL, QUORUM, STRONG, Ballot, Intent
from tests.harness.core.hand import CLIENT, N1, WALL, blob, get, one, ring_of, to, values
from tests.harness.core.trio import EARLY, OLD, keep_register, newest

RING = ring_of("n1 n2 n3 n4 n5", q=64)
KEYS = [b"%d" % number for number in range(40)]
LATER = Ballot(EARLY.time + 1, EARLY.by)
MODES = pytest.mark.parametrize("mode", [EVENTUAL, QUORUM, STRONG])


class Five:
    """Five nodes whose keys have themselves as values. Clients ask n1."""

    def __init__(self, mode=STRONG):
        self.mode = mode
        self.nodes = {each.id: newest(ring=RING, me=each.id) for each in RING.members}
        self.n1 = self.nodes[N1]
        for key in KEYS:
            self.store(key, self.owners(key), value=key)
        self.foreign = [key for key in KEYS if N1 not in self.owners(key)]
        self.key = self.foreign[0]
        self.first, self.second, self.third = self.owners(self.key)

    def owners(self, key):
        routes = self.n1.local.routes
        return sorted(routes.owners[routes.partition(key)])

    def store(self, key, owners, ballot=EARLY, **fields):
        version = replace(OLD, time=ballot.time, **fields)
        for hand in map(self.nodes.get, owners):
            if self.mode == STRONG:
                hand.local.outbox.any_registers = True
                keep_register(hand, key, ballot, ballot, version)
            else:
                hand.keep(key, (version,))

    def write(self, key, value):
        """Have all owners commit a new value."""
        for hand in map(self.nodes.get, self.owners(key)):
            hand.local.outbox.keep_register(key, register_of(value))
            hand.wait(0)
            hand.commit()

    def get(self, *keys, **fields):
        request = replace(get(mode=self.mode), timeout_ms=2_000, **fields)
        return self.n1.hear(CLIENT, *[replace(request, key=key, rid=int(key)) for key in keys])

    def mget(self, keys):
        steps = tuple(KeyStep(key, b"GET") for key in keys)
        return self.n1.hear(CLIENT, m.Transact(9, steps, 2_000))

    def trip(self, sent, silent=()):
        """Have peers answer what n1 has sent. Returns what n1 sends then."""
        return [
            result
            for peer, message in sent
            if peer != CLIENT and peer not in silent
            for result in self.n1.hear(peer, *to(N1, self.nodes[peer].hear(N1, message)))
        ]

    def finish(self, sent):
        """Deliver everything. Returns the client's replies, and the hops in series until the first."""
        flying = [(N1, *each) for each in sent]
        for hops in range(30):
            if replies := [message for _, peer, message in flying if peer == CLIENT]:
                return replies, hops
            flying = [
                (peer, *each)
                for sender, peer, message in flying
                for each in self.nodes[peer].say(sender, message)
            ]
        raise AssertionError("no reply")


def register_of(value):
    return encode_register(Register(LATER, LATER, blob(replace(OLD, time=LATER.time, value=value))))


def shown(sent):
    return {b"%d" % got.rid: values(got.record) for got in to(CLIENT, sent)}


@MODES
def test_all_gets_take_one_message_to_each_peer_and_one_trip(mode):
    five = Five(mode)
    sent = five.get(*KEYS)
    assert sorted(peer for peer, _ in sent) == ["n2", "n3", "n4"]
    assert shown(five.trip(sent)) == {key: [key] for key in KEYS}
    assert five.n1.local.memory.used == 0


@MODES
@pytest.mark.parametrize("stale", [0, 1])
def test_owners_that_differ_lead_to_the_full_read_without_a_second_comparison(mode, stale):
    five = Five(mode)
    five.store(five.key, {*five.owners(five.key)} - {five.owners(five.key)[stale]}, LATER)
    ((owner, forwarded),) = five.trip(five.get(five.key))
    asked = {type(message) for _, message in five.nodes[owner].hear(N1, forwarded)}
    assert asked == {m.ReadRegister if mode == STRONG else m.ReadReplica}


def test_a_late_peer_delays_only_its_keys_and_the_hedge_brings_their_records():
    five = Five()
    sent = five.get(*KEYS)
    late = one(five.first, sent, m.ReadBatch)
    needing = {*late.keys, *late.fetch.compared, *late.fetch.keys}
    five.trip(sent, [five.first])
    assert shown(five.n1.wait(config.TICK_MS)).keys() == {*KEYS} - needing != set()
    hedges = five.n1.wait(config.HEDGE_MS)
    assert shown(five.trip(hedges)) == {key: [key] for key in needing}
    assert not to(five.first, five.get(*KEYS))


@pytest.mark.parametrize("unfit", ["expired", "locked", "eventual", "promised", "voteless"])
@pytest.mark.parametrize("owner", [0, 1])
def test_an_unfit_copy_of_either_owner_is_not_shown(unfit, owner):
    five = Five()
    name = five.owners(five.key)[owner]
    hand = five.nodes[name]
    if unfit == "expired":
        five.store(five.key, five.owners(five.key), expires_at=WALL + 1)
        five.nodes[five.first].wall += 1
    elif unfit == "locked":
        five.store(five.key, five.owners(five.key), intent=Intent(1, 1, five.key))
    elif unfit == "eventual":
        five.store(five.key, five.owners(five.key), value=None)
        hand.keep(five.key, (replace(OLD, time=LATER.time),))
    elif unfit == "promised":
        keep_register(hand, five.key, LATER)
    else:
        hand.local.standing.voteless.add(hand.local.routes.partition(five.key))
    assert not to(CLIENT, five.trip(five.get(five.key, follow=True)))


@pytest.mark.parametrize("order", [1, -1])
def test_the_get_of_a_value_that_does_not_fit_is_forwarded(order):
    five, value = Five(), b"x" * 200_000
    five.store(five.key, five.owners(five.key), value=value)
    sent = five.get(five.key)
    answer = one(N1, five.nodes[five.first].hear(N1, *to(five.first, sent)), m.ReadBatchAnswer)
    assert (answer.differing, answer.fetched.records) == ([0], [b""])
    (got,), hops = five.finish(sent[::order])
    assert (values(got.record), hops) == ([value], 6)


def test_room_for_records_is_reserved_and_is_small_without_memory():
    five = Five()
    memory, keys = five.n1.local.memory, [five.key] * 50
    room = one(five.first, five.get(*keys), m.ReadBatch).fetch.room
    assert memory.small < room <= memory.steps.used
    assert memory.steps.take("others", memory.steps.room_for("others"))
    assert one(five.first, five.get(*keys), m.ReadBatch).fetch.room == memory.small


def test_an_answer_without_the_records_counts_for_nothing():
    five = Five()
    sent = five.get(five.key)
    five.trip(sent, [five.first])
    empty = m.ReadBatchAnswer(one(five.first, sent, m.ReadBatch).rid, [])
    assert [type(message) for _, message in five.n1.hear(five.first, empty)] == [m.Get]


def test_a_first_list_of_several_keys_is_read_twice():
    five = Five()
    own = [key for key in KEYS if key not in five.foreign]
    alike = [key for key in own if "n2" in five.owners(key)]
    for keys, expected in ((alike, 4), (own, 4), (KEYS, 4), ([five.key], 2)):
        five = Five()
        (reply,), hops = five.finish(five.mget(keys))
        assert (unpack_reply(reply.reply), hops) == (tuple(keys), expected)


def test_a_list_that_changes_between_its_readings_is_read_once_more():
    five = Five()
    second_reading = five.trip(five.mget(KEYS))
    five.write(five.key, b"new")
    (reply,), hops = five.finish(second_reading)
    assert unpack_reply(reply.reply) == tuple(b"new" if key == five.key else key for key in KEYS)
    assert hops == 4


def test_readings_further_apart_than_the_life_of_a_ballot_are_not_compared():
    five = Five()
    *others, (peer, last) = five.trip(five.mget(KEYS))
    five.trip(others)
    five.n1.now += config.BALLOT_LIFE_MS + 1
    assert m.Written not in map(type, to(CLIENT, five.trip([(peer, last)])))


@pytest.fixture
def warm():
    """Nodes of which n1 has read a list."""
    five = Five()
    five.finish(five.mget(KEYS))
    return five


def test_only_a_list_with_a_key_that_has_just_changed_is_read_twice(warm):
    others = [key for key in KEYS if key != warm.key]
    lists = [tuple(KeyStep(key, b"GET") for key in keys) for keys in (KEYS, others)]
    sent = warm.n1.hear(CLIENT, *[m.Transact(rid, steps, 2_000) for rid, steps in enumerate(lists)])
    warm.write(warm.key, b"new")
    sent = warm.trip(sent)
    assert unpack_reply(one(CLIENT, sent, m.Written).reply) == tuple(others)
    assert b"new" in unpack_reply(one(CLIENT, warm.trip(sent), m.Written).reply)
    assert warm.finish(warm.mget(KEYS))[1] == 2


@pytest.mark.parametrize("event", ["full", "restart", "deferred", "storing", "stored"])
def test_a_list_is_read_twice_if_the_log_of_an_owner_may_lack_a_change(warm, event):
    owner = warm.nodes[warm.first]
    outbox = owner.local.outbox
    if event == "full":
        outbox.register_log.add([b"other"] * (config.REGISTER_LOG_KEYS_MAX + 1))
    elif event == "restart":
        outbox.register_log = RegisterLog()
        outbox.register_log.position(lambda: 7)
    elif event == "deferred":
        outbox.defer_registers({warm.key: outbox.register(warm.key)})
    else:
        file = Delivery(data=b"rows", slots=(), merge=bool, wanted=lambda: True, then=bool)
        owner.local.intake.add(file)
        while event == "stored" and owner.local.intake.active:
            owner.wait(config.TICK_MS)
            owner.commit()
    assert not to(CLIENT, warm.trip(warm.mget(KEYS)))


def test_a_hedge_does_not_vouch_for_the_beginning_of_its_batch(warm):
    warm.trip(warm.mget(KEYS), [warm.first])
    hedges = warm.n1.wait(config.TICK_MS) + warm.n1.wait(config.HEDGE_MS)
    assert {message.since for _, message in hedges} == {None}
    assert {type(message) for _, message in warm.trip(hedges)} == {m.ReadBatch}
