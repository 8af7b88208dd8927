"""What clients are still sending counts for the node's budget of memory."""

from contextlib import suppress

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


LARGE_SET = pack_command([b"MSET", *[b"k", bytes(9_000)] * 100])


@pytest.mark.parametrize(
    "before", [LARGE_SET, b"MULTI\r\n" + SET * 100 + b"EXEC\r\n"], ids=["command", "multi"]
)
@pytest.mark.parametrize("pop", [b"BLPOP queue 0\r\n", b"XREAD BLOCK 0 STREAMS queue $\r\n"])
def test_a_worker_gives_back_the_memory_of_a_large_result_when_it_blocks(node, before, pop):
    with node.connect() as worker:
        reply(node, worker, before + pop, b"+OK\r\n")
        assert not node.pool.used
    node.until(lambda: not node.doors.clients)


def test_a_large_command_behind_a_blocking_pop_waits_in_its_socket(node):
    worker, rest = node.connect(), bytearray(b"BLPOP queue 0\r\n" + LARGE_SET)
    (client,) = node.doors.clients.values()

    def send_more():
        with suppress(BlockingIOError):
            del rest[: worker.send(rest)]

    node.until(lambda: send_more() or client.throttled)
    assert not node.pool.used

    assert node.ask(b"RPUSH queue job") == b":1"
    node.until(lambda: send_more() or not rest)
    assert node.read(worker, b"+OK\r\n").endswith(b"job\r\n+OK\r\n")


def test_a_blocked_client_that_is_not_read_is_closed_when_it_leaves(node):
    with node.connect() as worker:
        node.write(worker, b"BLPOP queue 0\r\n" + SET * 15)
        (client,) = node.doors.clients.values()
        assert client.throttled
    node.until(lambda: not node.doors.clients)


def test_a_silent_client_does_not_keep_a_command_from_exceeding_the_pool(node):
    silent = open_multi(node)
    node.now += 2 * config.INPUT_SILENT_MS
    huge = pack_command([b"MSET", *[b"k", bytes(9_000)] * 400])
    assert reply(node, node.connect(), huge) == b"+OK\r\n"
    assert reply(node, silent, b"EXEC\r\n").startswith(b"*15")


@pytest.mark.parametrize(
    "read",
    [
        pack_command([b"HMGET", b"inbox", *[bytes(9_000)] * 400]),
        b"MULTI\r\nHGETALL inbox\r\n" + SET * 400 + b"EXEC\r\n",
    ],
    ids=["command", "multi"],
)
def test_a_read_that_is_dropped_bars_the_delete_behind_it(node, read, monkeypatch):
    monkeypatch.setattr(config, "INPUT_SILENT_MS", config.FOREVER_MS)
    monkeypatch.setattr(config, "BARRIER_QUIET_MS", 1_000)
    assert node.ask(b"HSET inbox letter unread") == b":1"
    open_multi(node)
    replies = reply(node, node.connect(), read + b"DEL inbox\r\nPING\r\n", b"+PONG\r\n")
    assert b"request_memory_bytes" in replies and b"could not read the key" in replies
    assert node.ask(b"HLEN inbox") == b":1"


def test_a_transaction_that_is_too_long_bars_the_delete_behind_it(node, monkeypatch):
    monkeypatch.setattr(config, "QUEUED_MAX", 2)
    assert node.ask(b"HSET inbox letter unread") == b":1"
    data = b"MULTI\r\n" + b"HGETALL inbox\r\n" * 3 + b"EXEC\r\nDEL inbox\r\nPING\r\n"
    assert b"-EXECABORT" in reply(node, node.connect(), data, b"+PONG\r\n")
    assert node.ask(b"HLEN inbox") == b":1"
