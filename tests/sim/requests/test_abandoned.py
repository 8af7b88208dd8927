"""A write that has waited for long does not run once its client has closed."""

import json

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.fronts.common.connection import ABANDONED
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask, send

LONG_MS, SHORT_MS = config.FRONT_TIMEOUT_MS + 500, 500
REFUSED = ErrorReply(ABANDONED.text)


@pytest.fixture
def world():
    world = World(1, nodes=3, settings=Settings(request_memory_bytes=8 << 20))
    assert ask(world, "n2", "SET k first") == [b"OK"]
    return world


def connected(world):
    wire = world.node("n1").door.connect()
    replies = send(wire, "PING")
    world.run_until(lambda: replies)
    return wire


def value(world, key="k"):
    world.run(3_000)
    return ask(world, "n2", f"GET {key}")[0]


def set_commits(world, tenths):
    for name in world.nodes:
        world.disk(name).commit = tenths


def stall(world, ms, act):
    world.pause("n1")
    result = act()
    world.run(ms)
    world.resume("n1")
    return result


@pytest.mark.parametrize("accepted", [True, False])
def test_after_a_stall_the_first_write_and_all_behind_it_are_refused(world, accepted):
    wire = connected(world) if accepted else None

    def script():
        own = wire or world.node("n1").door.connect()
        replies = send(own, "GET k", "PING", "SET k late", "PUBLISH news late", "TTL k")
        own.hang_up()
        return replies

    replies = stall(world, LONG_MS, script)

    assert value(world) == b"first"
    assert replies == [b"first", b"PONG", REFUSED, REFUSED, REFUSED]


@pytest.mark.parametrize(("ms", "closes"), [(SHORT_MS, True), (LONG_MS, False)])
def test_a_write_runs_unless_it_is_both_overdue_and_given_up(world, ms, closes):
    wire = connected(world)

    def client():
        send(wire, "SET k second")
        if closes:
            wire.hang_up()

    stall(world, ms, client)
    assert value(world) == b"second"


def test_a_script_that_comes_right_after_a_stall_is_carried_out(world):
    wire = connected(world)
    stall(world, LONG_MS, lambda: None)
    world.run(20)
    for key, each in (("old", wire), ("new", world.node("n1").door.connect())):
        send(each, f"SET {key} done")
        each.hang_up()
    assert value(world, "old") == value(world, "new") == b"done"


def test_a_long_pipeline_goes_on_after_its_close_while_it_is_answered(world):
    set_commits(world, (2_000, 2_000))
    wire, began = connected(world), world.now_ms
    replies = send(wire, *["MULTI", "INCR n", "EXEC"] * 20)
    wire.hang_up()
    world.run_until(lambda: len(replies) == 60)
    assert world.now_ms - began > LONG_MS
    assert replies[-1] == [20]


def test_a_close_is_found_behind_more_bytes_than_a_socket_holds(world):
    wire = connected(world)

    def client():
        wire.send([(b"SET", b"k", bytes(5_000))] * 200, lambda _: None)
        wire.leave()

    stall(world, LONG_MS, client)
    assert value(world) == b"first"


def test_after_a_stall_the_closes_of_many_long_pipelines_are_all_found(world):
    """Together they are larger than the room that there is for reading ahead at other times."""
    wires = [connected(world) for _ in range(4)]

    def clients():
        for wire in wires:
            wire.send([(b"SET", b"k", bytes(5_000))] * 400, lambda _: None)
            wire.leave()

    stall(world, LONG_MS, clients)
    assert value(world) == b"first"


def test_without_room_to_read_ahead_the_close_is_still_found_before_a_large_write(
    world, monkeypatch
):
    monkeypatch.setattr(config, "ABANDONED_WRITE_MS", 0)  # a stall gives no further room
    world.node("n1").door.ports._withholding._read_ahead_room = 0
    wire = connected(world)

    def client():
        wire.send([(b"MSET", *[b"k", bytes(5_000)] * 200)], lambda _: None)
        wire.leave()

    stall(world, LONG_MS, client)
    assert value(world) == b"first"


def test_a_client_that_is_still_there_has_all_of_that_carried_out(world):
    wire, replies = connected(world), []
    commands = [(b"SET", b"k", bytes(5_000))] * 200 + [(b"SET", b"k", b"last")]
    stall(world, LONG_MS, lambda: wire.send(commands, replies.append))
    assert value(world) == b"last"
    assert replies == [b"OK"] * 201


def test_writes_do_not_go_on_behind_one_that_took_its_whole_deadline(world):
    wire = connected(world)
    usual = world.disk("n1").commit
    set_commits(world, (10 * LONG_MS, 10 * LONG_MS))
    replies = send(wire, "SET other 1", "MULTI", "SET k late", "EXEC")
    wire.hang_up()
    world.run(LONG_MS)
    set_commits(world, usual)
    assert value(world) == b"first"
    assert replies[-1] == REFUSED


@pytest.mark.parametrize("mode", ["strong", "eventual"])
@pytest.mark.parametrize("tenths", range(0, 60, 4))
def test_no_moment_of_a_stall_lets_an_old_pipeline_replace_a_new_write(world, mode, tenths):
    wire = connected(world)
    send(wire, f"KV.MODE {mode}", "SET j old", "GET other", "SET j old")
    world.run(tenths / 10)
    world.pause("n1")
    wire.leave()
    world.run(config.ABANDONED_WRITE_MS)
    assert ask(world, "n2", f"KV.MODE {mode}", "SET j new") == [b"OK", b"OK"]
    world.resume("n1")
    assert value(world, "j") == b"new"


@pytest.mark.parametrize(
    ("pool", "commands"),
    [
        ("input", [(b"MSET", *[b"k", bytes(5_000)] * 60)]),
        ("values", [(b"SET", b"k", bytes(9_000))]),
        ("transactions", [(b"MULTI",), (b"SET", b"k", bytes(9_000)), (b"EXEC",)]),
        ("transactions", [(b"MSET", b"k", bytes(9_000), b"other", bytes(9_000))]),
    ],
)
@pytest.mark.parametrize("closes", [True, False])
def test_after_a_wait_for_memory_a_write_runs_only_for_a_client_that_is_there(
    world, pool, commands, closes
):
    wire, pool = connected(world), getattr(world.node("n1").local.memory, pool)
    assert pool.take("somebody", pool.capacity)
    wire.send(commands, lambda _: None)
    world.run(LONG_MS)
    assert pool.waiting
    if closes:
        wire.leave()
    world.run(SHORT_MS)
    pool.release("somebody")
    assert (value(world) == b"first") == closes


def test_the_memcached_port_refuses_it_too(world):
    def client():
        wire = world.node("n1").door.connect_memcached()
        wire.send([(b"SET", b"k", b"late")], lambda _: None)
        wire.leave()

    stall(world, LONG_MS, client)
    assert value(world) == b"first"


TABLE = {
    "TableName": "orders",
    "BillingMode": "PAY_PER_REQUEST",
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
}


def post(world, operation, body, wire=None, *, closes=False):
    wire, replies, text = wire or world.node("n1").door.connect_http(), [], json.dumps(body)
    head = f"X-Amz-Target: DynamoDB_20120810.{operation}\r\nContent-Length: {len(text)}"
    wire.post(f"POST / HTTP/1.1\r\n{head}\r\n\r\n{text}".encode(), replies.append)
    if closes:
        wire.hang_up()
    return replies


def tables(world):
    world.run(3_000)
    listed = post(world, "ListTables", {})
    world.run_until(lambda: listed)
    return json.loads(listed[0])["TableNames"]


def test_the_dynamodb_port_refuses_it_too(world):
    refused = stall(world, LONG_MS, lambda: post(world, "CreateTable", TABLE, closes=True))

    assert tables(world) == []
    assert b"its client has left" in refused[0]


@pytest.mark.parametrize("is_connected", [True, False])
@pytest.mark.parametrize(("stall_ms", "made"), [(LONG_MS, ["orders"]), (6_000, [])])
def test_a_dynamodb_write_that_may_outlast_the_receipt_of_its_retry_needs_no_close(
    world, monkeypatch, is_connected, stall_ms, made
):
    monkeypatch.setattr(config, "RECEIPT_MS", 10_000)
    wire = world.node("n1").door.connect_http() if is_connected else None
    world.run(10)

    replies = stall(world, stall_ms, lambda: post(world, "CreateTable", TABLE, wire))

    assert tables(world) == made
    assert (b"ThrottlingException" in replies[0]) == (not made)


def test_a_dynamodb_connection_that_was_idle_during_a_long_stall_goes_on(world, monkeypatch):
    monkeypatch.setattr(config, "RECEIPT_MS", 10_000)
    wire = world.node("n1").door.connect_http()
    world.run(10)
    stall(world, 6_000, list)
    world.run(3_000)

    post(world, "CreateTable", TABLE, wire)

    assert tables(world) == ["orders"]


def test_a_pop_takes_nothing_for_a_client_whose_close_is_behind_unread_bytes():
    world = World(1, nodes=3)
    wire = connected(world)
    wire.send([(b"BLPOP", b"jobs", b"0"), *[(b"SET", b"k", bytes(5_000))] * 1_000], lambda _: None)
    wire.leave()
    world.run(LONG_MS)
    assert ask(world, "n2", "RPUSH jobs job") == [1]
    assert value(world) is None
    assert ask(world, "n2", "LLEN jobs") == [1]


def test_the_waits_of_a_large_write_for_its_turns_to_be_read_add_up(world, monkeypatch):
    """Each turn reads one socket, and the node never stalls for long."""
    monkeypatch.setattr(config, "TURN_FRAMES_MAX", 1)
    monkeypatch.setattr(config, "READ_BYTES", 1_000)
    busy, wire = connected(world), connected(world)
    busy.send([(b"ECHO", bytes(100_000))], lambda _: None, whole=True)
    world.run(3)
    wire.send([(b"MSET", *[b"k", bytes(5_000)] * 12)], lambda _: None, whole=True)
    wire.leave()
    world.run(3)
    for _ in range(100):
        stall(world, 200, lambda: None)
        world.run(0.5)
    assert value(world) == b"first"


def test_a_write_that_was_due_for_the_next_turn_does_not_outlast_a_stall(world, monkeypatch):
    """It does not even enter the node, whose own rule would stop it only later."""
    wire, ports = connected(world), world.node("n1").door.ports
    wire.send([(b"GET", b"other"), (b"SET", b"k", b"late")], lambda _: None, whole=True)
    world.run_until(lambda: ports.ready)
    entered, receive = [], ports.receive

    def noting(now, wall):
        requests = list(receive(now, wall))
        entered.extend(requests)
        return requests

    monkeypatch.setattr(ports, "receive", noting)
    stall(world, LONG_MS, wire.leave)
    assert value(world) == b"first"
    assert entered == []
