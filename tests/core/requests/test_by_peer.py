"""In a large cluster a turn's requests share their messages, and each ends as it would alone."""

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.protocol import messages as m
from kvnode.protocol.requests import JOINT_PROTOCOL
from kvnode.protocol.types import EVENTUAL, QUORUM, STRONG
from tests.harness.core.hand import CLIENT, N2, N3, get, one, put, ring_of, to, values, version
from tests.harness.core.trio import keep_register, newest

RING = ring_of("n1 n2 n3 n4 n5 n6", q=64)


def node_and_keys(count=120):
    hand = newest(ring=RING)
    keys = [b"%d" % number for number in range(count)]
    return hand, [key for key in keys if hand.local.routes.settled_peers(key)]


def for_each(keys, request):
    return [replace(request, key=key, rid=int(key), timeout_ms=2_000) for key in keys]


def answered(sent):
    return {b"%d" % reply.rid: reply for reply in to(CLIENT, sent)}


@pytest.mark.parametrize("mode", [EVENTUAL, QUORUM, STRONG])
def test_one_digest_read_answers_all_keys_but_the_one_that_differs(mode):
    hand, keys = node_and_keys()
    for key in keys:
        own = version(7, -60_000, value=key)
        if mode == STRONG:
            keep_register(hand, key, value=own)
        else:
            hand.keep(key, (own,))
    question = one(N2, hand.hear(CLIENT, *for_each(keys, get(mode=mode))), m.ReadBatch)
    assert len(set(map(hand.local.routes.settled_peers, question.keys))) > 1
    answer = m.ReadBatchAnswer(question.rid, [len(question.keys) - 1])
    assert hand.hear(N3, answer) == []
    sent = hand.hear(N2, answer) + hand.wait(config.TICK_MS)
    shown = {key: values(got.record) for key, got in answered(sent).items()}
    assert shown == {key: [key] for key in question.keys[:-1]}


def test_what_is_special_about_an_own_copy_stays_with_its_key():
    hand, keys = node_and_keys()
    hand.local.protocol = JOINT_PROTOCOL - 1
    absent, damaged = keys[::3], keys[1::3]
    for key in set(keys) - set(absent):
        keep_register(hand, key)
    hand.store.damaged_registers.update(damaged)
    foreign = [key for n in range(20) if (key := b"%d" % n) not in keys]
    sent = hand.hear(CLIENT, *for_each(foreign + keys, get(mode=STRONG, follow=True)))
    (question,) = [message for message in to(N2, sent) if type(message) is m.ReadBatch]
    assert {question.keys[p] for p in question.vacant} == {*absent, *damaged} & {*question.keys}
    assert {*damaged}.isdisjoint(question.keys)
    assert {*damaged} == {message.key for _, message in sent if type(message) is m.ReadRegister}


def test_one_batch_acknowledges_all_puts_but_the_one_that_is_refused():
    hand, keys = node_and_keys()
    hand.local.protocol = JOINT_PROTOCOL - 1
    puts = [replace(request, follow=request.rid % 2 == 1) for request in for_each(keys, put())]
    orders = to(N2, hand.say(CLIENT, *puts))
    sent_keys = sorted(key for order in orders for key in order.keys)
    assert sent_keys == sorted(key for key in keys if N2 in hand.local.routes.settled_peers(key))
    order = max(orders, key=lambda order: len(order.keys))
    assert order.follow == [place for place, key in enumerate(order.keys) if int(key) % 2]
    count = len(order.keys)
    sent = hand.say(N2, m.BatchAnswer(order.rid, count, [count - 1], ["unreadable"]))
    assert answered(sent).keys() == {*order.keys[:-1]} != set()


@pytest.mark.parametrize("request_", [get(), put()])
def test_no_message_has_more_keys_than_a_peer_takes(request_):
    hand, keys = node_and_keys(4_000)
    sizes = [len(each.keys) for each in to(N2, hand.hear(CLIENT, *for_each(keys, request_)))]
    assert max(sizes) <= config.BATCH_KEYS_MAX < sum(sizes)
