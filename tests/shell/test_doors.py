"""The front doors: who uses them, who does not read, and what happens without descriptors."""

from __future__ import annotations

import resource
import selectors
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path
from random import Random

import psutil
import pytest

from kvnode import config
from kvnode.core.functions.packing import pack_reply
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.memcached.tally import Tally
from kvnode.fronts.redis import RedisConnection
from kvnode.protocol.messages import Transact, Written
from kvnode.shell.doors import Doors
from kvnode.shell.serve import told_door
from tests.conftest import eventually
from tools.live.procs import free_ports

FILES = 160


def test_a_client_that_does_not_read_is_named_and_disconnected() -> None:
    """Until then it counts as a connection, and its commands are counted."""
    (port,) = free_ports(1)
    doors = Doors(Random(1), lambda connection, ask: None)
    doors.open("redis", "127.0.0.1", port, RedisConnection)
    with socket.create_connection(("127.0.0.1", port), 10) as client:
        client.settimeout(0.01)
        ask = b"*2\r\n$4\r\nECHO\r\n$60000\r\n" + b"x" * 60_000 + b"\r\n"

        def stuck() -> bool:
            """Send until the node listens no more, because nobody takes its replies."""
            try:
                client.sendall(ask)
            except TimeoutError:
                return True
            assert not list(doors.receive(0, 0))
            return False

        assert eventually(stuck, 30)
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
    doors = Doors(Random(1), lambda connection, ask: None)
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
        return bool(done) and not doors.guests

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
    doors = Doors(Random(1), lambda connection, ask: None)
    doors.open("redis", host, port, RedisConnection)
    with socket.create_connection((dialled, port), 10) as client:
        client.sendall(b"PING\r\n")
        assert eventually(lambda: not list(doors.receive(0, 0)) and doors.views()[0].commands == 1)
        assert client.recv(100) == b"+PONG\r\n"
        (guest,) = doors.guests.values()
        assert guest.socket.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    doors.close()


def test_a_bug_in_a_front_door_costs_one_connection() -> None:
    """It stopped the node, and the client's next try the next node."""
    (port,) = free_ports(1)
    doors = Doors(Random(1), lambda connection, ask: 1 // 0)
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
