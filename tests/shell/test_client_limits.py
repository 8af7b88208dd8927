"""Stalled subscribers and leaked connections cost a node no more than its limits say."""

from __future__ import annotations

import errno
import socket
import tracemalloc
from contextlib import ExitStack
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest

from kvnode import config
from kvnode.protocol.events import FILES_RUNNING_OUT, SLOW_SUBSCRIBERS_CLOSED
from tests.conftest import eventually
from tests.harness.events import says
from tests.harness.fronts.redis_server import pack_command
from tests.harness.shell.served import ServedNode
from tools.live.procs import Cluster, free_ports

PAYLOAD = Random(1).randbytes(1_000_000)


def subscribe(node: ServedNode, channel: bytes) -> socket.socket:
    client = node.connect()
    node.write(client, b"SUBSCRIBE %b\r\n" % channel)
    node.read(client, b":1\r\n")
    return client


def publish(node: ServedNode, channel: bytes, payload: bytes) -> None:
    node.ask(pack_command([b"PUBLISH", channel, payload]).removesuffix(b"\r\n"))


def test_stalled_subscribers_share_a_message_and_get_all_of_it_in_order() -> None:
    with ServedNode() as node:
        subscribers = [subscribe(node, b"c") for _ in range(60)]
        tracemalloc.start()
        node.callback(tracemalloc.stop)

        publish(node, b"c", PAYLOAD)
        node.until(lambda: sum(bool(guest.out) for guest in node.doors.clients.values()) == 60)

        assert tracemalloc.get_traced_memory()[1] < 15 * len(PAYLOAD)
        tracemalloc.stop()
        expected = pack_command([b"message", b"c", PAYLOAD]) + pack_command([b"pong", b"end"])
        for subscriber in subscribers[:3]:
            node.write(subscriber, b"PING end\r\n")
            assert node.read(subscriber, b"end\r\n") == expected
        for subscriber in subscribers:
            subscriber.close()
        node.until(lambda: not (node.doors.clients or node.doors.kept_bytes))


def test_beyond_the_total_the_subscribers_that_are_furthest_behind_go(monkeypatch) -> None:
    monkeypatch.setattr(config, "PIPELINE_BYTES_MAX", 3_000_000)
    with ServedNode() as node:
        modest = subscribe(node, b"small")
        publish(node, b"small", PAYLOAD[:300_000] + b"end")
        for number in range(8):
            subscribe(node, b"%d" % number)
            publish(node, b"%d" % number, PAYLOAD[number:])
            assert sum(guest.unsent for guest in node.doors.clients.values()) <= 3_000_000

        assert node.read(modest, b"end\r\n").endswith(PAYLOAD[:300_000] + b"end\r\n")
        declared, fields = node.doors.warnings[0]
        assert declared is SLOW_SUBSCRIBERS_CLOSED and ("limit_mb", 2) in fields


def test_a_port_rests_while_the_process_has_no_descriptor() -> None:
    with ServedNode() as node:
        node.turn()
        host, port = node.doors.views()[0].address.split(":")
        with patch.object(socket.socket, "accept", side_effect=OSError(errno.EMFILE, "")) as accept:
            node.enter_context(socket.create_connection((host, int(port))))
            node.until(lambda: accept.called)
            node.turn()
            assert accept.call_count == 1
        assert node.doors.counters()["connections_refused"] == 1
        assert node.ask(b"PING") == b"+PONG"


def test_leaked_connections_leave_room_for_kvctl_and_the_lua_process(tmp_path: Path) -> None:
    (port,) = free_ports(1)
    nodes = Cluster(tmp_path, 1, "-n", "1", "--redis", f"127.0.0.1:{port}")
    with ExitStack() as stack:
        stack.callback(nodes.close)
        nodes.start("n1", wrap=("sh", "-c", 'ulimit -n 160; exec "$@"', "sh"))
        nodes.wait_up()

        leaked = [
            stack.enter_context(socket.create_connection(("127.0.0.1", port), 30))
            for _ in range(200)
        ]

        assert leaked[-1].recv(100) == b"-ERR max number of clients reached\r\n"
        nodes.wait_up()
        leaked[0].sendall(b'EVAL "return 7" 0\r\n')
        assert leaked[0].recv(100) == b":7\r\n"
        assert eventually(lambda: says(nodes.log("n1"), FILES_RUNNING_OUT))


@pytest.mark.parametrize("sets", [1, 40], ids=["within the socket", "beyond the socket"])
def test_a_write_that_lay_in_a_real_socket_during_a_stall_is_refused_after_a_close(sets) -> None:
    with ServedNode() as node:
        with node.connect() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
            client.sendall(b"SET k %b\r\n" % (b"x" * 5_000) * sets)
        node.now += config.FRONT_TIMEOUT_MS
        node.until(lambda: not node.doors.clients)
        assert node.ask(b"EXISTS k") == b":0"
        assert node.doors.counters()["connections_abandoned"] == 1


def test_so_is_one_that_has_waited_for_a_descriptor() -> None:
    with ServedNode() as node:
        node.turn()
        host, port = node.doors.views()[0].address.split(":")
        with patch.object(socket.socket, "accept", side_effect=OSError(errno.EMFILE, "")) as accept:
            with socket.create_connection((host, int(port))) as client:
                client.sendall(b"SET k late\r\n")
            node.until(lambda: accept.called)
            overdue_at = node.now + config.FRONT_TIMEOUT_MS
            node.until(lambda: node.now > overdue_at)
        node.until(lambda: node.doors.counters()["connections_abandoned"])
        node.until(lambda: not node.doors.clients)
        assert node.ask(b"EXISTS k") == b":0"
