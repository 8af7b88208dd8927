"""Clients that ask for more than fits into a turn, and those beside them: real sockets."""

from __future__ import annotations

import time
from collections.abc import Iterator
from random import Random
from threading import Thread

import pytest
import zmq

from kvnode import config
from kvnode.config import Settings
from kvnode.core.node import Node
from kvnode.core.state.local import Local
from kvnode.fronts.protocols import FUNCTIONS, SERVICES
from kvnode.protocol.codec import Decoder
from kvnode.protocol.messages import Get, Message
from kvnode.protocol.types import EVENTUAL, NodeId
from kvnode.shell.faulty import Injector
from kvnode.shell.loop import Loop
from kvnode.shell.memory import MemoryEngine
from kvnode.shell.vitals import ProcessVitals
from tests.conftest import eventually
from tests.harness.core.hand import ring_of
from tests.harness.shell.wire import Wire

MANY = 4_000


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request is refused when it has waited for half a second, and on a busy machine a test takes
    longer than that to read what it was told. Here a minute counts as late.
    """
    monkeypatch.setattr(config, "WAITING_MS", 60_000)


@pytest.fixture
def wire() -> Iterator[Wire]:
    made = Wire()
    yield made
    made.close()


def gets(count: int, first: int = 0) -> list[Message]:
    return [
        Get(rid=first + number, key=b"key", r=0, mode=EVENTUAL, timeout_ms=1_000)
        for number in range(count)
    ]


def rids(wire: Wire, name: bytes) -> list[int]:
    """The requests of a client that the node acts on in its next turn."""
    return [
        getattr(ask, "rid", -1)
        for client, asks in wire.transport.receive()
        if client == name
        for ask in asks
    ]


def ask(wire: Wire, socket: zmq.Socket[bytes], asks: list[Message]) -> None:
    """Ask, and wait until it is at the node's door."""
    wire.ask(socket, *asks)
    assert wire.transport.router.poll(5_000)


def test_who_asks_for_one_thing_does_not_wait_for_who_asks_for_thousands(wire: Wire) -> None:
    """It is served in the turn in which it is heard, before the next part of what the other one
    wants.
    """
    greedy, greedy_name = wire.client()
    modest, modest_name = wire.client()
    ask(wire, greedy, gets(MANY))
    assert len(rids(wire, greedy_name)) == config.TURN_REQUESTS_MIN

    ask(wire, modest, gets(1))
    served = {client: len(asks) for client, asks in wire.transport.receive()}

    assert served == {greedy_name: config.TURN_REQUESTS, modest_name: 1}
    assert next(iter(served)) == modest_name


def test_each_client_is_served_in_the_order_it_asked_and_nothing_is_left_out(wire: Wire) -> None:
    """Over many turns, and with more said while it waits."""
    socket, name = wire.client()
    ask(wire, socket, gets(MANY))
    served = rids(wire, name)
    ask(wire, socket, gets(MANY, MANY))

    while wire.transport.sharing.queues:
        served += rids(wire, name)

    assert served == list(range(2 * MANY))


def test_what_fits_into_a_turn_is_not_touched(wire: Wire) -> None:
    """Nobody waits in good times."""
    socket, name = wire.client()
    ask(wire, socket, gets(config.TURN_REQUESTS))
    assert len(rids(wire, name)) == config.TURN_REQUESTS
    assert not wire.transport.sharing.queues


def test_turns_are_shorter_where_answers_are_long(wire: Wire) -> None:
    """Others wait for the answers of a turn, not for its requests."""
    socket, name = wire.client()
    ask(wire, socket, gets(MANY))
    assert len(rids(wire, name)) == config.TURN_REQUESTS_MIN
    assert len(rids(wire, name)) == config.TURN_REQUESTS
    wire.tell(name, 4 * config.TURN_BYTES_MAX)

    def all_read() -> bool:
        """As far as the node looks: a small rest counts until it sends more."""
        while socket.poll(0):
            socket.recv()
        left = wire.transport.unread.left_by(name, time.monotonic_ns() / 1e6)
        return left is not None and left <= config.UNREAD_LOOK_BYTES

    assert eventually(all_read)
    assert len(rids(wire, name)) == config.TURN_REQUESTS_MIN


def test_in_a_crowd_a_client_gets_more_only_as_it_is_answered(
    wire: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A hundred that never read had all their requests under way before the first answer left."""
    monkeypatch.setattr(config, "CROWD", 0)
    monkeypatch.setattr(config, "HELPING_MS", 30_000)
    socket, name = wire.client()
    ask(wire, socket, gets(MANY))
    assert rids(wire, name) == [0]
    assert rids(wire, name) == []
    sharing = wire.transport.sharing
    assert sharing.patience > 0

    wire.tell(name, 1)
    assert sharing.patience == 0
    assert rids(wire, name) == [1, 2]
    assert sharing.share([], sharing.queues[name].until), "an answer may never come"


def test_what_waits_is_served_though_nothing_more_comes(wire: Wire) -> None:
    """A whole node: its loop takes the next turn by itself."""
    ring = ring_of("n1", n=1)
    engine, rng = MemoryEngine("n1"), Random(1)
    local = Local(NodeId("n1"), 1, ring, engine, rng, Settings(), "none", functions=FUNCTIONS)
    vitals = ProcessVitals(engine, wire.transport.counters)
    node = Node(local, vitals, services=SERVICES, as_member=ring.members[0], founded=True)
    loop = Loop(node, Injector(local, engine, wire.transport, rng), lambda _: None)
    socket, _ = wire.client()
    running = Thread(target=loop.run)
    running.start()
    try:
        wire.ask(socket, *gets(MANY))
        answers = 0
        while answers < MANY:
            assert socket.poll(5_000), answers
            read = Decoder(Message).read(socket.recv())
            assert read is not None
            answers += len(read.messages)
    finally:
        loop.stop()
        running.join()


def test_nothing_is_done_for_who_does_not_read_until_it_does(wire: Wire) -> None:
    """Its requests wait, and cost nothing; once it has read they are served."""
    socket, name = wire.client()
    told = wire.tell(name, 4 * config.TURN_BYTES_MAX)
    ask(wire, socket, gets(MANY))
    assert rids(wire, name) == []
    assert wire.transport.sharing.patience > 0

    for _ in range(told):
        assert socket.poll(5_000)
        socket.recv()
    assert eventually(lambda: len(rids(wire, name)) == config.TURN_REQUESTS)


def test_who_never_reads_is_disconnected_also_while_it_waits(wire: Wire) -> None:
    """Nothing more is sent to it, so that is when it must be seen."""
    socket, name = wire.client()
    unread = wire.transport.unread
    unread.lines[name].look_at = 1 << 40
    wire.tell(name, 4 * config.TURN_BYTES_MAX)
    assert not unread.timed
    ask(wire, socket, gets(MANY))
    assert rids(wire, name) == []

    assert unread.watch(unread.lines[name].moved_at + config.UNREAD_MS_MAX + 1) == 1
    assert eventually(lambda: not rids(wire, name) and not wire.transport.sharing.queues)


def test_what_waited_too_long_is_refused_and_the_rest_goes_on(wire: Wire) -> None:
    """It could not be answered in time; what comes next can."""
    socket, name = wire.client()
    ask(wire, socket, gets(MANY))
    assert rids(wire, name)
    sharing = wire.transport.sharing

    late = sharing.queues[name].came + config.WAITING_MS + 1
    assert sharing.share([], late) == []
    ((refused, asks),) = sharing.take_refused()
    assert (refused, len(asks)) == (name, MANY - config.TURN_REQUESTS_MIN)

    while sharing.queues:
        assert sharing.share([], late) == []
    ask(wire, socket, gets(1))
    assert rids(wire, name) == [0]


def test_what_waits_is_bounded_in_bytes(wire: Wire, monkeypatch: pytest.MonkeyPatch) -> None:
    """Who has no room left is refused at the door."""
    socket, name = wire.client()
    ask(wire, socket, gets(MANY))
    assert rids(wire, name)
    monkeypatch.setattr(config, "WAITING_BYTES_MAX", 1_000)

    ask(wire, socket, gets(MANY))
    wire.transport.receive()

    ((refused, asks),) = wire.transport.sharing.take_refused()
    assert (refused, len(asks)) == (name, MANY)
