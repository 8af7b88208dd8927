"""What clients are still sending counts for the node's budget of memory."""

import pytest

from kvnode import config
from kvnode.fronts.memcached.connection import MemcachedConnection
from tests.harness.fronts.redis_server import pack_command
from tests.harness.shell.served import ServedNode

SET = pack_command([b"SET", b"k", bytes(9_000)])


@pytest.fixture
def node(monkeypatch):
    """It has room for the first reservations of two connections."""
    monkeypatch.setattr(config, "MEMORY_WAIT_MS", config.FOREVER_MS)
    with ServedNode() as node:
        node.pool = node.hand.node.local.memory.input
        node.pool.capacity = 2 * config.INPUT_RESERVED_BYTES_MIN
        yield node


def open_multi(node, sets=15):
    client = node.connect()
    node.write(client, b"MULTI\r\n" + SET * sets)
    node.read(client, b"+QUEUED\r\n" * sets)
    return client


def reply(node, client, data, end=b"\r\n"):
    node.write(client, data)
    return node.read(client, end)


@pytest.mark.parametrize("ending", [b"EXEC\r\n", b"DISCARD\r\n", b"RESET\r\n", b"QUIT\r\n"])
def test_a_third_large_transaction_is_read_when_the_first_has_ended(node, ending, monkeypatch):
    monkeypatch.setattr(config, "INPUT_SILENT_MS", config.FOREVER_MS)
    first, second, third = open_multi(node), open_multi(node), open_multi(node, 14)
    third.send(SET)
    node.until(lambda: node.pool.waiting)
    third.send(b"EXEC\r\n")
    assert node.ask(b"EXISTS k") == b":0"
    assert len(node.pool.waiting) == 1

    reply(node, first, ending)

    assert node.read(third, b"+OK\r\n") == b"+QUEUED\r\n*15\r\n" + b"+OK\r\n" * 15
    second.close()
    node.until(lambda: not node.pool.used)


def test_a_silent_client_loses_its_transaction_only_while_others_wait(node):
    first, second = open_multi(node, 100), open_multi(node, 100)
    node.now += 2 * config.INPUT_SILENT_MS
    node.turn()
    assert len(node.pool.held) == 2

    open_multi(node, 30)

    assert reply(node, first, b"SET later 1\r\n") == b"+QUEUED\r\n"
    assert reply(node, first, b"EXEC\r\n").startswith(b"-TRYAGAIN")
    assert reply(node, first, b"EXISTS k later\r\n") == b":0\r\n"
    assert reply(node, second, b"EXEC\r\n").startswith(b"*100")


def test_silent_clients_that_use_little_of_their_reservations_keep_their_transactions(node):
    clients = [open_multi(node, 30) for _ in range(4)]
    assert all(reply(node, client, b"EXEC\r\n").startswith(b"*30") for client in clients)


def test_a_blocked_worker_holds_nothing_for_the_commands_that_were_answered(node):
    worker = node.connect()
    for _ in range(14):
        reply(node, worker, SET + b"PING\r\n", b"+PONG\r\n")
    reply(node, worker, SET + b"BLPOP queue 0\r\n")
    assert not node.pool.used


@pytest.mark.parametrize(
    "data",
    [b"MULTI\r\n" + SET * 400 + b"EXEC\r\n", pack_command([b"MSET", *[b"k", bytes(9_000)] * 400])],
    ids=["multi", "command"],
)
def test_what_outgrows_the_pool_is_refused_whole_unless_it_is_the_oldest(node, data):
    older, client = open_multi(node), node.connect()
    assert b"request_memory_bytes" in reply(node, client, data + b"PING\r\n", b"+PONG\r\n")
    assert node.ask(b"EXISTS k") == b":0"

    reply(node, older, b"DISCARD\r\n")

    assert reply(node, client, data + b"PING\r\n", b"+PONG\r\n").endswith(b"+OK\r\n+PONG\r\n")
    assert node.ask(b"EXISTS k") == b":1"


def test_a_pipeline_of_any_length_is_only_slowed_down(node):
    open_multi(node)
    replies = reply(node, node.connect(), SET * 600 + b"PING\r\n", b"+PONG\r\n")
    assert replies == b"+OK\r\n" * 600 + b"+PONG\r\n"


def test_a_memcached_client_is_told_why_its_connection_ends():
    connection = MemcachedConnection(1)
    connection.receive(b"set k 0 0 900000\r\n" + bytes(500_000))
    assert connection.unfinished_bytes == 500_000
    connection.discard_unfinished()
    due = connection.take()
    assert due.closes and due.output.startswith(b"SERVER_ERROR out of memory")
    assert not (due.questions or connection.unfinished_bytes)
