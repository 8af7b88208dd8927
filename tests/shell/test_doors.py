"""The front doors: who uses them, who does not read, and what happens without descriptors."""

from __future__ import annotations

import resource
import selectors
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import hiredis
import psutil
import pytest

from kvnode import config
from kvnode.core.functions.packing import pack_reply
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.memcached.tally import Tally
from kvnode.fronts.ports.clients import IN, SHARED
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol.messages import Error, Failed, Get, Got, Transact, Written
from kvnode.shell.doors import Doors
from kvnode.shell.serve import told_door
from tests.conftest import eventually
from tests.harness.core.hand import Hand, blob, ring_of, version
from tests.harness.fronts.redis_server import pack_command
from tools.live.procs import free_ports

FILES = 160


def turn(doors: Doors, now: float = 0) -> None:
    """A turn of a node in which every key has a value of 1,000 bytes, and every function answers 1."""
    for name, messages in list(doors.receive(now, 0)):
        steps = [
            [b"v" * 1000 if s.function == b"GET" else 1 for s in ask.with_steps().steps]
            if isinstance(ask, Transact)
            else None
            for ask in messages
        ]
        replies = [pack_reply(1 if each is None else tuple(each)) for each in steps]
        answers = [
            Got(ask.rid, 1, blob(version(1, 1, value=b"v" * 1000)), register=True)
            if isinstance(ask, Get)
            else Written(ask.rid, 1, 2, 2, 1, 1, {}, reply=reply)
            for ask, reply in zip(messages, replies, strict=True)
        ]
        doors.hear(name, answers)
    assert (doors.cut_deaf(now), doors.bugs) == ([], [])


def kept(doors: Doors) -> int:
    """The bytes that the doors keep for their clients."""
    return sum(len(guest.out) + len(guest.backlog) for guest in doors.clients.values())


def write_all(doors: Doors, client: socket.socket, data: bytes, ms: float = 0) -> int:
    """Send without reading, in turns of so many milliseconds. Returns the most that was kept."""
    rest, now, most, deadline = memoryview(data), 0.0, 0, time.monotonic() + 100
    while rest:
        assert time.monotonic() < deadline, "the node listens no more"
        with suppress(BlockingIOError):
            rest = rest[client.send(rest) :]
        # Time passes only while the node is deaf: how long the kernel takes must not matter.
        now += ms * any(not guest.events & IN for guest in doors.clients.values())
        turn(doors, now)
        most = max(most, kept(doors))
    return most


def read_all(doors: Doors, client: socket.socket) -> list[object]:
    """The replies until the node hangs up."""
    reader, replies, deadline = hiredis.Reader(), [], time.monotonic() + 100
    while time.monotonic() < deadline:
        turn(doors)
        with suppress(BlockingIOError):
            if not (data := client.recv(1 << 16)):
                return replies
            reader.feed(data)
            replies += iter(reader.gets, False)
    raise AssertionError("the node does not hang up")


def new_doors(tell=lambda connection, ask: None) -> Doors:
    """The ports of a node that takes no turn: the test answers in its place."""
    return Doors(Hand(ring_of("n1", n=1)).node.local, Random(1), tell)


@pytest.fixture
def visited() -> Iterator[tuple[Doors, socket.socket]]:
    """A Redis door and its client, between which the kernel holds little."""
    doors = new_doors()
    doors.open("redis", "127.0.0.1", 0, RedisConnection)
    (listener,) = doors.tcp.listeners.values()
    with closing(doors), socket.socket() as client:
        for each in (listener, client):
            each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 200_000)
            each.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 200_000)
        client.connect(listener.getsockname())
        client.setblocking(False)
        yield doors, client


@pytest.mark.parametrize("key_bytes", [100, 1000])
def test_a_client_may_write_a_long_pipeline_before_it_reads(visited, key_bytes: int) -> None:
    """It costs the node about its commands or its replies, whichever are less."""
    doors, client = visited
    data = pack_command([b"GET", b"k" * key_bytes]) * 20_000

    most = write_all(doors, client, data + pack_command([b"INCR", b"last"]))
    client.shutdown(socket.SHUT_WR)

    assert read_all(doors, client) == [b"v" * 1000] * 20_000 + [1]
    assert most < len(data) + 2 * config.UNSENT_BYTES_MAX


def test_each_command_beyond_the_limit_gets_an_error_that_says_why(visited, monkeypatch) -> None:
    """A client that lost its connection instead would send the first ones again."""
    monkeypatch.setattr(config, "PIPELINE_BYTES_MAX", 5_000_000)
    doors, client = visited

    most = write_all(doors, client, pack_command([b"GET", b"k" * 1000]) * 20_000, ms=100)
    replies = read_all(doors, client)

    served = replies.count(b"v" * 1000)
    assert 1_000 < served < 5_000 < len(replies) == 20_000
    assert all("pipeline is too long" in str(reply) for reply in replies[served:])
    assert most < 6_000_000


def asked_next(doors: Doors) -> tuple[bytes, list]:
    """The next messages for the node, and the name of their sender."""
    found: list = []
    assert eventually(lambda: bool(found.extend(doors.receive(0, 0)) or found))
    (only,) = found
    return only


@pytest.mark.parametrize("overloaded", [False, True])
def test_what_follows_a_lone_command_waits_for_it(visited, overloaded: bool) -> None:
    """Also the end of the connection. If the node has no room, it is asked again under its own name."""
    doors, client = visited
    client.sendall(pack_command([b"INCR", b"a"]))
    name, (first,) = asked_next(doors)
    client.sendall(b"PING\r\nGET b\r\n")
    client.shutdown(socket.SHUT_WR)
    (guest,) = doors.clients.values()
    early: list = []
    assert eventually(lambda: bool(early.extend(doors.receive(0, 0)) or guest.backlog))
    assert early == []
    assert (name, first.key) == (SHARED, b"a")

    if overloaded:
        doors.hear(name, [Failed(first.rid, 1, Error.OVERLOADED, "too much")])
        name, (first,) = asked_next(doors)
        assert (name, first.key) == (guest.name, b"a")
    doors.hear(name, [Written(first.rid, 1, 2, 2, 1, 1, {}, reply=pack_reply(7))])

    assert read_all(doors, client) == [7, b"PONG", b"v" * 1000]
    assert doors.totals["total_commands_processed"] == 3


def asked_by(doors: Doors, client: socket.socket, *lines: bytes):
    """Send commands at once. Returns under which name the doors ask the node for them, and what."""
    client.sendall(b"".join(pack_command(line.split()) for line in lines))
    asked = []
    assert eventually(lambda: asked.extend(doors.receive(0, 0)) or asked)
    ((name, (message,)),) = asked
    return name, message


def test_a_pipeline_of_gets_is_one_list_and_is_read_in_parts_if_that_fails(visited) -> None:
    doors, client = visited
    name, ask = asked_by(doors, client, b"GET a", b"GET b", b"GET a")
    assert (name, ask.steps, ask.gets) == (SHARED, (), [b"a", b"b", b"a"])
    doors.hear(name, [Written(ask.rid, 1, 0, 0, 0, 0, {}, reply=pack_reply((b"1", None, b"1")))])
    name, ask = asked_by(doors, client, b"GET c", b"GET d")
    doors.hear(name, [Failed(ask.rid, 1, Error.UNAVAILABLE, "no owner")])
    client.shutdown(socket.SHUT_WR)

    assert read_all(doors, client) == [b"1", None, b"1", b"v" * 1000, b"v" * 1000]
    counted = "total_commands_processed", "keyspace_hits", "keyspace_misses"
    assert [doors.totals[name] for name in counted] == [5, 4, 1]


@pytest.mark.parametrize(
    "state", ["SELECT 1", "MULTI", "KV.MODE eventual", "CLIENT REPLY OFF", "CLIENT REPLY SKIP"]
)
def test_gets_are_no_list_where_the_connection_gives_them_another_meaning(state) -> None:
    connection = RedisConnection(1)
    connection.receive(pack_command(state.encode().split()))
    connection.take()

    connection.receive_alone(pack_command([b"GET", b"k"]) * 2)
    assert connection.counts["get"] == 2
    assert connection.lone is None


def test_a_client_that_does_not_read_is_named_and_disconnected() -> None:
    """Until then it counts as a connection, and its commands are counted."""
    (port,) = free_ports(1)
    doors = new_doors()
    doors.open("redis", "127.0.0.1", port, RedisConnection)
    with socket.create_connection(("127.0.0.1", port), 10) as client:
        client.setblocking(False)
        write_all(doors, client, pack_command([b"ECHO", bytes(60_000)]) * 300)
        doors.on_turn(config.COMMANDS_LATELY_MS, 0)
        (view,) = doors.views()
        assert (view.protocol, view.address, view.connections) == (
            "redis",
            f"127.0.0.1:{port}",
            1,
        )
        assert view.per_s == view.commands > 0

        assert doors.cut_deaf(config.UNSENT_MS_MAX) == []
        host, own = client.getsockname()
        assert doors.cut_deaf(config.UNSENT_MS_MAX + 1) == [f"the redis client at {host}:{own}"]
        assert doors.views()[0].connections == 0
    doors.close()


@pytest.mark.parametrize("selector", [selectors.DefaultSelector, selectors.SelectSelector])
def test_commands_that_were_received_are_carried_out_after_their_client_has_gone(
    selector: type[selectors.BaseSelector], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first reply finds the connection reset. The commands behind it wait for their key."""
    monkeypatch.setattr(selectors, "DefaultSelector", selector)
    (port,) = free_ports(1)
    doors = new_doors()
    doors.open("memcached", "127.0.0.1", port, lambda n: MemcachedConnection(n, Tally()))
    with socket.create_connection(("127.0.0.1", port), 10) as client:
        client.sendall(b"set n 0 0 1\r\n0\r\n" + b"gats 0 n\r\n" + b"incr n 1 noreply\r\n" * 49)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    done: list[object] = []

    def served() -> bool:
        for name, messages in list(doors.receive(0, 0)):
            for ask in messages:
                steps = ask.steps if isinstance(ask, Transact) else ()
                done.extend(steps or [ask])
                reply = pack_reply((1,) * len(steps) or None)
                doors.hear(name, [Written(ask.rid, 1, 2, 2, 1, 1, {}, reply=reply)])
        return bool(done) and not doors.clients

    assert eventually(served)
    assert (len(done), doors.bugs) == (51, [])
    doors.close()


@pytest.mark.parametrize(
    ("host", "dialled"),
    [("[::1]", "::1"), ("[::]", "::1"), ("[::]", "127.0.0.1"), ("localhost", "127.0.0.1")],
)
def test_a_door_listens_on_either_family_and_probes_silent_clients(host: str, dialled: str) -> None:
    """Without keepalive the connections of a host that vanished would stay for ever."""
    if ":" in host and not socket.has_dualstack_ipv6():
        pytest.skip("this machine has no IPv6")
    (port,) = free_ports(1)
    doors = new_doors()
    doors.open("redis", host, port, RedisConnection)
    with socket.create_connection((dialled, port), 10) as client:
        client.sendall(b"PING\r\n")
        assert eventually(lambda: not list(doors.receive(0, 0)) and doors.views()[0].commands == 1)
        assert client.recv(100) == b"+PONG\r\n"
        (guest,) = doors.clients.values()
        assert guest.socket.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    doors.close()


def test_a_bug_in_a_front_door_costs_one_connection() -> None:
    """It stopped the node, and the client's next try the next node."""
    (port,) = free_ports(1)
    doors = new_doors(lambda connection, ask: 1 // 0)
    doors.open("redis", "127.0.0.1", port, RedisConnection)
    with socket.create_connection(("127.0.0.1", port), 10) as client:
        client.sendall(b"TIME\r\n")
        assert eventually(lambda: not list(doors.receive(0, 0)) and bool(doors.bugs))
        assert client.recv(1) == b""
    doors.close()


def test_a_door_that_only_this_machine_can_reach_is_not_told_to_others() -> None:
    """A cluster client on another machine would knock at its own."""
    assert told_door("10.0.0.1:7001", "127.0.0.1:8001") == ""
    assert told_door("10.0.0.1:7001", "10.0.0.1:8001") == "10.0.0.1:8001"
    assert told_door("127.0.0.1:7001", "127.0.0.1:8001") == "127.0.0.1:8001"
    assert told_door("127.0.0.1:7001", "") == ""


def test_a_node_without_descriptors_turns_clients_away_and_rests(tmp_path: Path) -> None:
    """It still serves those who are in, and uses no more of the processor than before."""
    port, door = free_ports(2)
    command = [
        sys.executable,
        "-m",
        "kvnode",
        "run",
        "--name",
        "n1",
        "--engine",
        "memory",
        "-n",
        "1",
    ]
    command += ["--listen", f"127.0.0.1:{port}", "--bootstrap", f"n1=127.0.0.1:{port}"]
    command += ["--redis", f"127.0.0.1:{door}", "--log-file", str(tmp_path / "log")]
    limit = (FILES, FILES)
    with subprocess.Popen(
        command, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, limit)
    ) as node:
        clients: list[socket.socket] = []
        try:
            assert eventually(lambda: answers(door, clients), 30)
            for _ in range(FILES):
                clients.append(socket.create_connection(("127.0.0.1", door), 10))
            assert eventually(lambda: closed(clients[-1]), 10)

            clients[0].sendall(b"PING\r\n")
            assert clients[0].recv(100) == b"+PONG\r\n"
            process = psutil.Process(node.pid)
            before, began = sum(process.cpu_times()[:2]), time.monotonic()
            assert eventually(lambda: time.monotonic() - began > 1.0)
            assert sum(process.cpu_times()[:2]) - before < 0.5 * (time.monotonic() - began)
        finally:
            for client in clients:
                client.close()
            node.kill()


def answers(port: int, clients: list[socket.socket]) -> bool:
    """Whether somebody listens there. The connection is kept."""
    try:
        clients.append(socket.create_connection(("127.0.0.1", port), 1))
    except OSError:
        return False
    return True


def closed(client: socket.socket) -> bool:
    """Whether the other side has hung up."""
    client.settimeout(0.2)
    try:
        return client.recv(1) == b""
    except TimeoutError:
        return False
    except ConnectionResetError:
        return True
