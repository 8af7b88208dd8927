"""Names and connections, with a name server that the test plays."""

from __future__ import annotations

import asyncio
import math
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest
import zmq
from msgspec.structs import replace

from kvctl import AsyncClient, Client
from kvnode import config
from kvnode.net.dialer import Dialer, new_dealer
from kvnode.net.resolver import Resolver, look_up
from kvnode.protocol.messages import ReplicaRead
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NodeId
from kvnode.shell.transport import Transport
from tests.conftest import eventually
from tests.harness.core.hand import N1, N2, N3, ring_of
from tests.harness.kvctl.smallnode import SmallNode
from tools.live.procs import free_ports

SAID = ReplicaRead(1, b"")


class NameServer:
    """Answers for the names that it has, and keeps every other question waiting."""

    def __init__(self) -> None:
        self.names: dict[str, str] = {}
        self.asked: list[str] = []
        self.over = threading.Event()

    def getaddrinfo(self, host: str, *_: object, **__: object) -> list[tuple[object, ...]]:
        self.asked.append(host)
        if host not in self.names:
            self.over.wait()
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (self.names[host], 0))]


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> Iterator[NameServer]:
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    monkeypatch.setattr("kvnode.net.resolver._answers", {})
    yield server
    server.over.set()


@pytest.fixture
def member() -> Iterator[Callable[[NodeId, str, Ring], Transport]]:
    """Makes the transport of a member that listens on a host."""
    with ExitStack() as stack:

        def make(name: NodeId, host: str, ring: Ring) -> Transport:
            address = next(m.address for m in ring.members if m.id == name)
            made = Transport(name, 1, f"{host}:{address.rpartition(':')[2]}", address)
            stack.enter_context(closing(made)).join_ring(ring)
            return made

        yield make


def by_name() -> Ring:
    """n1.test, n2.test and n3.test, all on one port."""
    ring, (port,) = ring_of(), free_ports(1)
    members = tuple(replace(m, address=f"{m.id}.test:{port}") for m in ring.members)
    return replace(ring, members=members)


def finish_look_ups() -> None:
    for thread in threading.enumerate():
        if thread.name == "resolver":
            thread.join()


def arrives(sender: Transport, to: NodeId, receiver: Transport) -> bool:
    sender.tend(time.monotonic())
    sender.send([(to, [SAID])])
    return any(got == (N1, [SAID]) for got in receiver.receive())


def test_a_silent_name_server_holds_up_only_the_member_that_it_is_asked_for(
    dns: NameServer, member: Callable[..., Transport]
) -> None:
    """It is asked once for that one, and never again for a member that is connected."""
    dns.names = {"n1.test": "127.0.0.1", "n2.test": "127.0.0.2"}
    ring = by_name()
    n2 = member(N2, "127.0.0.2", replace(ring, members=ring.members[:2]))
    n1 = member(N1, "127.0.0.1", ring)
    assert eventually(lambda: arrives(n1, N2, n2))
    assert n1.send([(N3, [SAID])]) == [N3]

    dns.names.clear()
    for seconds in range(1, 100):
        n1.tend(time.monotonic() + seconds)
    assert eventually(lambda: arrives(n1, N2, n2))
    assert eventually(lambda: "n3.test" in dns.asked)
    assert dns.asked.count("n3.test") == 1


def test_the_wrong_receiver_says_so_and_the_sender_resolves_again(
    dns: NameServer, member: Callable[..., Transport]
) -> None:
    """n2 and n3 have swapped their numbers, and the name server is late."""
    dns.names = {"n1.test": "127.0.0.1", "n2.test": "127.0.0.3", "n3.test": "127.0.0.3"}
    ring = by_name()
    n1, n2, n3 = (member(name, f"127.0.0.{name[1]}", ring) for name in (N1, N2, N3))

    def told() -> bool:
        assert not arrives(n1, N2, n3)
        return bool(n1.strangers.views())

    assert eventually(told)
    (stranger,) = n1.strangers.views()
    assert (stranger.node, stranger.who) == (N2, f"n3 of cluster {ring.label}")
    assert n1.send([(N2, [SAID])]) == [N2] and not n1.connected(N2)

    dns.names["n2.test"] = "127.0.0.2"
    assert eventually(lambda: arrives(n1, N2, n2))


def test_a_stranger_is_forgotten_as_soon_as_the_name_is_corrected(dns, member, monkeypatch) -> None:
    """It never expires here, and a new dial of the same number does not clear it."""
    monkeypatch.setattr(config, "STRANGER_S", math.inf)
    dns.names = {"n1.test": "127.0.0.1", "n2.test": "127.0.0.3", "n3.test": "127.0.0.3"}
    ring = by_name()
    n1, n2, n3 = (member(name, f"127.0.0.{name[1]}", ring) for name in (N1, N2, N3))

    def tend() -> Transport:
        n3.receive()
        n1.tend(time.monotonic())
        return n1

    assert eventually(lambda: tend().connected(N2))
    assert n1.tell({N2: [SAID]}) == []
    assert eventually(lambda: tend().strangers.views())
    later = time.monotonic() + config.DIAL_ANEW_S
    n1.tend(later)
    assert n1.send([(N2, [SAID])]) == [N2] and n1.strangers.views()

    # The corrected answer comes between the turns of the two sockets that dial n2.
    finish_look_ups()
    answers = iter([n3.bound])

    def refresh(resolver: Resolver, now: float) -> None:
        if resolver.address == n2.address:
            resolver.numbers = (next(answers, n2.bound),)

    monkeypatch.setattr(Resolver, "refresh", refresh)
    n1.tend(later + 1)
    assert n1.strangers.views()
    n1.tend(later + 2)
    assert not n1.strangers.views()
    assert eventually(lambda: arrives(n1, N2, n2))


def test_a_name_that_leads_nowhere_is_asked_for_less_and_less_often(dns: NameServer) -> None:
    """Its last number is kept meanwhile."""
    dns.names = {"n2.test": "127.0.0.2"}
    dns.over.set()
    resolver = Resolver("n2.test:7000")
    for tenth in range(100):
        resolver.refresh(tenth / 10)
        finish_look_ups()
        dns.names.clear()
    assert len(dns.asked) == 8
    assert (resolver.numbers, resolver.problem) == (("127.0.0.2:7000",), "no answer")


@pytest.mark.parametrize("endpoint", ["n1.test", "127.0.0.1"])
def test_a_client_first_needs_a_member_when_the_name_server_is_silent(
    dns: NameServer, endpoint: str
) -> None:
    """It has learnt the number as it connected, whether or not that name is one of its endpoints."""
    dns.names = {"n1.test": "127.0.0.1"}
    with (
        SmallNode("n1.test") as node,
        Client(node.address.replace("127.0.0.1", endpoint), 20) as kv,
    ):
        finish_look_ups()
        assert dns.asked == ["n1.test"]
        dns.names.clear()
        kv.put("k", b"v")
        with kv._pool.take(20):  # as another thread does, so that the next call connects anew
            assert kv.get("k").value == b"v"


def test_so_does_an_asynchronous_client(dns: NameServer) -> None:
    async def write(address: str) -> None:
        async with AsyncClient(address, 20) as kv:
            finish_look_ups()
            dns.names.clear()
            await kv.put("k", b"v")

    dns.names = {"n1.test": "127.0.0.1"}
    with SmallNode("n1.test") as node:
        asyncio.run(write(node.address))
        assert node.values == {b"k": b"v"}


def test_an_earlier_answer_is_taken_only_when_a_new_one_is_late(dns: NameServer) -> None:
    """The name may stand for another machine by now."""
    dns.names = {"n2.test": "127.0.0.2"}
    look_up("n2.test:7000")
    dns.names.clear()
    resolver = Resolver("n2.test:7000")
    resolver.refresh(0.0)
    resolver.refresh(config.RESOLVE_S / 2)
    assert resolver.numbers == ()
    resolver.refresh(config.RESOLVE_S)
    assert resolver.numbers == ("127.0.0.2:7000",)


def test_a_socket_without_a_connection_tries_the_next_number_of_its_host() -> None:
    """And each dial has a timeout, or the kernel would wait up to a minute after a long cut."""
    dead, alive = (f"127.0.0.1:{port}" for port in free_ports(2))
    resolver = Resolver(dead)
    resolver.numbers = dead, alive
    with zmq.Context() as context, context.socket(zmq.ROUTER) as peer, new_dealer(context) as ours:
        peer.bind(f"tcp://{alive}")
        Dialer(ours, resolver, 0.0).failing(config.DIAL_ANEW_S)
        assert ours.poll(30_000, zmq.POLLOUT)
        assert ours.getsockopt(zmq.CONNECT_TIMEOUT) == config.CONNECT_MS
