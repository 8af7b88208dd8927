"""A clean stop, turn by turn: what has begun is answered, and nothing else begins."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kvnode import config
from kvnode.core.admission.stopping import Stopping
from kvnode.fronts.ports.clients import MARK
from kvnode.protocol import messages as m
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import STRONG
from tests.harness.core.hand import CLIENT, Hand, get, one, put, ring_of
from tests.harness.shell.served import ServedNode


@pytest.fixture
def node() -> Iterator[ServedNode]:
    with ServedNode() as served:
        yield served


def stored(node: ServedNode, key: bytes) -> bytes:
    """The record of a key, once the stop is over."""
    node.until(lambda: node.driver.drained and node.doors.drained)
    node.hand.node.admission.stopping = None
    node.turn(get(key, mode=STRONG))
    node.until(lambda: node.native_replies)
    return node.native_replies.pop().record or b""


@pytest.mark.parametrize("turns", range(8))
@pytest.mark.parametrize(
    "command",
    [b"BLPOP q 0", b"LPOP q", b"BLMOVE q r LEFT LEFT 0", b"MULTI\r\nLPOP q\r\nINCR n\r\nEXEC"],
)
def test_a_job_is_delivered_or_stays_whenever_the_stop_comes(node, command, turns) -> None:
    node.ask(b"RPUSH q the-job")
    worker = node.connect()
    node.write(worker, command + b"\r\n")
    for _ in range(turns):
        node.turn()

    node.stop()

    assert (node.read(worker) + stored(node, b"q")).count(b"the-job") == 1


def test_a_waiter_is_disconnected_without_the_job_that_is_being_pushed(node) -> None:
    waiter, producer = node.connect(), node.connect()
    node.write(waiter, b"BLPOP q 0\r\n")
    node.write(producer, b"RPUSH q the-job\r\n")

    node.stop()
    producer.send(b"DEL q\r\n")

    assert (node.read(waiter), node.read(producer)) == (b"", b":1\r\n")
    assert b"the-job" in stored(node, b"q")


@pytest.mark.parametrize(("disk_ms", "replies"), [(0, 2), (config.STOP_PIPELINE_MS, 1)])
def test_an_accepted_pipeline_goes_on_only_while_there_is_time(node, disk_ms, replies) -> None:
    client = node.connect()
    node.write(client, b"SET a first\r\nSET b second\r\n")

    node.stop()
    node.now += disk_ms

    assert node.read(client) == b"+OK\r\n" * replies
    assert (b"second" in stored(node, b"b")) == (replies == 2)


def test_a_client_that_goes_on_writing_gets_the_replies_that_the_kernel_holds(node) -> None:
    client = node.connect()
    node.write(client, b"ECHO %b\r\nINCR n\r\n" % (b"x" * 60_000))
    node.stop()
    node.until(lambda: not node.doors.clients)

    client.send(b"INCR n\r\n")

    assert node.read(client).endswith(b"x\r\n:1\r\n")


def test_no_pop_begins_for_closed_connections_that_are_not_read_yet(node, monkeypatch) -> None:
    node.ask(b"RPUSH q a b c")
    workers = [node.connect() for _ in range(20)]
    monkeypatch.setattr(config, "TURN_FRAMES_MAX", 2)
    for worker in workers:
        worker.send(b"BLPOP q 1\r\n")
        worker.close()

    node.until(lambda: not node.doors.clients)

    assert node.ask(b"LLEN q") == b":3"


STEPS = KeyStep(b"a", b"INCR", ()), KeyStep(b"b", b"INCR", ())


@pytest.mark.parametrize("write", [put(), put(mode=STRONG), m.Transact(1, STEPS, 1_000)])
def test_a_native_write_is_answered_and_the_next_one_refused(node, write) -> None:
    node.commits = False
    node.turn(write)
    node.stop()

    node.turn(put(b"late", retry=True))

    refusal = node.native_replies.pop()
    assert (refusal.error, refusal.maybe_applied) == (m.Error.REFUSED, False)
    assert not node.driver.drained
    node.commits = True
    node.until(lambda: node.driver.drained)
    assert [type(reply) for reply in node.native_replies] == [m.Written]
    assert not node.hand.holds(b"late")


def stopping(hand: Hand) -> Hand:
    hand.node.admission.stopping = Stopping(hand.local, MARK)
    return hand


def test_a_stopping_node_votes() -> None:
    coordinator, voter = Hand(), stopping(Hand(me="n2"))
    sent = coordinator.say(CLIENT, put(mode=STRONG))
    while requests := [message for to, message in sent if to == "n2"]:
        sent = coordinator.say("n2", *[vote for _, vote in voter.say("n1", *requests)])
    one(CLIENT, sent, m.Written)


def test_a_forwarded_pop_goes_to_each_next_owner_as_a_first_attempt() -> None:
    ring = ring_of("n1 n2 n3 n4")
    routes = Hand(ring).local.routes
    owners = routes.owners[routes.partition(b"k")]
    (outsider,) = {member.id for member in ring.members} - set(owners)
    forwarder = Hand(ring, outsider)
    forwarder.local.peers.full.add(owners[2])  # so that it is forwarded

    sent = forwarder.say(CLIENT, put(value=None, mode=STRONG, function=b"LPOP"))
    for owner in owners:
        request = one(owner, sent, m.Put)
        assert not request.retry
        refusal = one(outsider, stopping(Hand(ring, owner)).say(outsider, request), m.Failed)
        sent = forwarder.say(owner, refusal)

    assert not one(CLIENT, sent, m.Failed).maybe_applied
