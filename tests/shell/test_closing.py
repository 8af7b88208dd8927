"""A node that ends a connection first delivers the replies that it owes, on real sockets."""

from __future__ import annotations

import socket
from functools import partial

import pytest

from kvnode import config
from kvnode.fronts.dynamodb.connection import HttpConnection, HttpDoor
from kvnode.fronts.memcached.connection import MemcachedConnection
from tests.harness.shell.served import ServedNode

IN_THE_KERNEL, BEYOND_THE_KERNEL = 60_000, 600_000
"""Sizes of replies that the client's socket cannot hold."""


@pytest.fixture
def node():
    with ServedNode() as served:
        yield served


def echo(size):
    return b"*2\r\n$4\r\nECHO\r\n$%d\r\n%b\r\n" % (size, b"x" * size)


def kill_all(node):
    for client in list(node.doors.clients.values()):
        node.doors.dismiss(client.desk.connection.number)


def pass_time(node, ms):
    node.now += ms
    node.turn()


def closing_client(node, size=IN_THE_KERNEL):
    client = node.connect()
    node.write(client, echo(size))
    kill_all(node)
    node.until(lambda: not node.doors.clients)
    return client


@pytest.mark.parametrize(
    ("ending", "last_reply"), [(b"QUIT\r\n", b"+OK\r\n"), (b"*1\r\nPING\r\n", b"'P'\r\n")]
)
def test_a_client_that_sends_more_after_the_end_gets_its_replies(node, ending, last_reply):
    client = node.connect()
    node.write(client, echo(IN_THE_KERNEL) + b"INCR n\r\n" + ending)
    node.until(lambda: not node.doors.clients)
    pass_time(node, config.CLOSING_MS_MAX // 2)

    client.send(b"INCR n\r\n")

    replies = node.read(client)
    assert b"x\r\n:1\r\n" in replies and replies.endswith(last_reply)
    assert node.ask(b"INCR n") == b":2"


def test_so_does_a_memcached_client(node):
    local = node.hand.node.local
    node.use_port("memcached", partial(MemcachedConnection, limit=10_000, caches=local.caches))
    client = node.connect()
    node.write(client, b"set k 0 0 6000\r\n%b\r\n%bquit\r\n" % (b"x" * 6_000, b"get k\r\n" * 10))
    node.until(lambda: not node.doors.clients)

    client.send(b"get k\r\n")

    assert node.read(client).count(b"x\r\nEND\r\n") == 10


def test_so_does_an_http_client(node):
    node.use_port("dynamodb", partial(HttpConnection, door=HttpDoor(b"n1")))
    client, check = node.connect(), b"GET / HTTP/1.1\r\nHost: %b\r\n" % (b"x" * 6_000)
    for _ in range(9):
        node.write(client, check + b"\r\n")
    node.write(client, check + b"Connection: close\r\n\r\n")
    node.until(lambda: not node.doors.clients)

    client.send(check + b"\r\n")

    assert node.read(client).count(b"x" * 6_000) == 10


def test_a_half_close_behind_a_blocking_pop_loses_no_earlier_reply(node):
    client, waiter = node.connect(), node.connect()
    node.write(client, echo(BEYOND_THE_KERNEL) + b"INCR n\r\nBLPOP q 0\r\n")
    client.shutdown(socket.SHUT_WR)
    node.write(waiter, b"BLPOP q 0\r\n")
    node.until(lambda: len(node.doors.clients) == 1)

    assert node.ask(b"RPUSH q job") == b":1"
    assert node.read(waiter, b"job\r\n")
    assert node.read(client).endswith(b"x\r\n:1\r\n")


@pytest.mark.parametrize("before", [b"", echo(BEYOND_THE_KERNEL)], ids=["alone", "pipelined"])
@pytest.mark.parametrize("turns", range(4))
def test_a_killed_connection_gets_the_job_that_it_has_popped(node, before, turns):
    node.ask(b"RPUSH q the-job")
    client = node.connect()
    node.write(client, before + b"LPOP q\r\n")
    for _ in range(turns):
        node.turn()

    kill_all(node)

    assert node.doors.visitors == []
    assert node.read(client).count(b"the-job") + int(node.ask(b"LLEN q")[1:]) == 1


@pytest.mark.parametrize("size", [IN_THE_KERNEL, BEYOND_THE_KERNEL])
def test_a_client_that_does_not_read_is_waited_for_only_so_long(node, size):
    closing_client(node, size)
    pass_time(node, config.CLOSING_MS_MAX - 1_000)
    assert not node.doors.drained

    pass_time(node, 1_000)

    assert node.doors.drained
    node.turn()
    assert node.doors.kept_bytes == 0


def test_the_socket_is_closed_soon_after_the_replies_have_arrived(node):
    client = closing_client(node)
    began = node.now
    node.read(client)

    node.until(lambda: node.doors.drained)

    assert node.now - began < config.CLOSING_MS_MAX


def test_a_client_that_is_closed_for_not_reading_is_not_waited_for(node):
    node.write(node.connect(), echo(BEYOND_THE_KERNEL))

    pass_time(node, config.UNSENT_MS_MAX + 1)

    assert node.doors.drained


def test_a_closing_connection_counts_towards_the_limit_of_connections(node, monkeypatch):
    monkeypatch.setattr(config, "GUESTS_MAX", 1)
    client = closing_client(node)
    assert node.read(node.connect()).startswith(b"-ERR max number of clients")

    client.close()
    node.until(lambda: node.doors.drained)

    assert node.ask(b"PING") == b"+PONG"


def test_its_replies_are_the_first_to_go_when_unread_ones_take_too_much_memory(node, monkeypatch):
    closing_client(node, BEYOND_THE_KERNEL)
    assert node.doors.kept_bytes > BEYOND_THE_KERNEL // 2

    monkeypatch.setattr(config, "PIPELINE_BYTES_MAX", BEYOND_THE_KERNEL // 2)
    node.turn()

    assert node.doors.drained
