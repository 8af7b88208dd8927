"""A node stands still after each turn of each way of committing. What its client has given up stays undone."""

import ast
import json
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

import pytest

import kvnode
from kvctl.scenarios.sessions import SimSessions
from kvnode import config
from kvnode.config import Settings
from kvnode.protocol.messages import Put, Written
from kvnode.protocol.transactions import ForwardTransaction
from kvnode.sim.cases.variations import SHORT_BALLOTS
from kvnode.sim.judge.redis import MAYBE_DONE, ErrorReply
from kvnode.sim.workloads.stalls import NEW, OLD, STALL_MS, WRITES
from tests.harness.sim.doors import ask, started

LARGE_PAIRS = Settings(max_pair_bytes=config.PAIR_BYTES_CEILING)
LIMITS = pytest.mark.parametrize("settings", [Settings(), LARGE_PAIRS], ids=["10KB", "1MB"])


class Way(NamedTuple):
    """A way of committing, and the counter of n1 which shows that it was taken."""

    commands: Callable[[bytes], list]
    counter: str
    nodes: int = 5
    key: str = "own"
    clients: int = 1
    before: Callable = lambda world, key: None
    field: str = ""
    mode: str = "strong"


def fill_hash(world, key):
    for part in range(4):
        ask(world, "n1", f"HSET {key} " + " ".join(f"f{part}:{n} {'x' * 90}" for n in range(90)))


def contend(world, key):
    for name in world.nodes:
        world.node(name).local.contention.mark(key.encode(), world.now_ms)


def many_keys(key):
    return [(b"MSET", *[w for n in range(600) for w in (b"%b%d" % (key, n), OLD)], key, OLD)]


def eventual(*words):
    return lambda key: [(b"KV.MODE", b"eventual"), (words[0], key, *words[1:])]


def write_eventual(world, key):
    ask(world, "n2", "KV.MODE eventual", f"SET {key} first")


def set_field(key):
    return [(b"HSET", key, b"f", OLD)]


WAYS = {
    "one round of a register": Way(WRITES["one command"], "strong_writes"),
    "a register of other nodes": Way(WRITES["one command"], "strong_rounds", key="foreign"),
    "one function": Way(WRITES["a pipeline on one key"], "strong_writes"),
    "functions in one round": Way(
        WRITES["a pipeline on one key"], "strong_batched_writes", clients=3
    ),
    "a swap": Way(WRITES["a script"], "scripts"),
    "swaps in two batches": Way(WRITES["a script"], "scripts", nodes=3, clients=3),
    "a swap of a foreign key": Way(WRITES["a script"], "scripts", key="foreign"),
    "a script on two keys": Way(WRITES["a script on two keys"], "transactions_committed"),
    "staged intents": Way(WRITES["a transaction"], "transactions_in_one_round", nodes=3),
    "a staged pipeline": Way(WRITES["a pipeline on many keys"], "transactions_in_one_round", 3),
    "a record": Way(WRITES["a transaction"], "transactions_by_record"),
    "a pipeline by a record": Way(WRITES["a pipeline on many keys"], "transactions_by_record"),
    "locks": Way(many_keys, "transactions_committed", nodes=3),
    "a watch": Way(WRITES["a transaction that watches"], "transactions_committed"),
    "publishing": Way(WRITES["a transaction that publishes"], "messages_published"),
    "forwarded": Way(WRITES["a transaction"], "transactions_forwarded", key="foreign tag"),
    "bundles": Way(WRITES["one command"], "commands_queued", clients=3, before=contend),
    "a large collection": Way(set_field, "paged_writes", before=fill_hash, field="f"),
    "eventual": Way(eventual(b"SET", OLD), "puts", mode="eventual"),
    "eventual, forwarded": Way(eventual(b"SET", OLD), "forwarded", key="foreign", mode="eventual"),
    "an eventual delete": Way(eventual(b"DEL"), "puts", before=write_eventual, mode="eventual"),
}


def warm_world(nodes=5, settings=LARGE_PAIRS):
    world = started(nodes=nodes, settings=settings)
    for number in range(6):
        ask(world, "n1", f"MSET warm:{number} 1 up:{number} 2")
    world.run(100)
    return world


def key_for(world, kind):
    names = (f"{{k{n}}}" if "tag" in kind else f"k{n}" for n in count())
    return next(key for key in names if ("n1" in world.owners(key)) == (kind == "own"))


def stalls_after(world, turn, send):
    """Let n1 have so many turns with what `send` sends, and pause it."""
    turns = count(1)
    world.run(20)
    world.pause("n1")  # so that all bytes arrive for one turn
    send()
    world.run(5)
    world.after_turn.append(lambda m: m.name == "n1" and next(turns) == turn and m.pause())
    world.resume("n1")
    world.run_until(lambda: world.node("n1").paused)
    return world.now_ms


def each_turn(story):
    """Tell a story with a stall after the first turn, the second, and so on until its write is answered."""
    turn = next(turn for turn in range(1, 400) if not story(turn))
    assert turn > 1


def resume(world, paused_ms, stall_ms=STALL_MS):
    world.run(max(0, paused_ms + stall_ms - world.now_ms))
    world.resume("n1")
    world.run(1_500)


def until_served(world, *lines):
    replies = (ask(world, "n2", *lines) for _ in range(10))
    return next(reply for reply in replies if not isinstance(reply, ErrorReply))


class Story:
    """The clients of one way, at the moment at which n1 stands still."""

    def __init__(self, way, settings, turn):
        self.way, self.world = way, warm_world(way.nodes, settings)
        self.key = key_for(self.world, way.key)
        way.before(self.world, self.key)
        machine = self.world.node("n1")
        counted = machine.local.counters[way.counter]
        self.commands = way.commands(self.key.encode())
        self.wires = [machine.door.connect() for _ in range(way.clients)]
        self.replies = [[] for _ in self.wires]
        self.sent = []
        self.world.on_send.append(self.sent.extend)
        self.paused_ms = stalls_after(self.world, turn, self._send)
        self.is_answered = all(len(each) == len(self.commands) for each in self.replies)
        assert machine.local.counters[way.counter] > counted or not self.is_answered
        if any(type(message) in (Put, ForwardTransaction) for message in self.sent):
            self.world.run(100)  # what is forwarded has left, and no close stops it

    def _send(self):
        for wire, replies in zip(self.wires, self.replies, strict=True):
            wire.send(self.commands, replies.append, whole=True)

    def write_again(self):
        line = f"HSET {self.key} f new" if self.way.field else f"SET {self.key} new"
        until_served(self.world, f"KV.MODE {self.way.mode}", line)

    def value(self):
        line = f"HGET {self.key} f" if self.way.field else f"GET {self.key}"
        return until_served(self.world, f"KV.MODE {self.way.mode}", line)


@LIMITS
@pytest.mark.parametrize("way", WAYS.values(), ids=WAYS)
def test_a_closed_clients_write_never_replaces_its_next_one(way, settings):
    def story(turn):
        stall = Story(way, settings, turn)
        for wire in stall.wires:
            wire.leave()
        stall.write_again()
        resume(stall.world, stall.paused_ms)
        assert stall.value() == NEW, f"after turn {turn}"
        return not stall.is_answered

    each_turn(story)


def is_refusal(reply):
    return isinstance(reply, ErrorReply) and not reply.text.startswith(MAYBE_DONE)


@pytest.mark.parametrize("name", [name for name, way in WAYS.items() if way.mode == "strong"])
def test_a_write_that_has_left_is_never_reported_as_refused(name):
    def story(turn):
        stall = Story(WAYS[name], LARGE_PAIRS, turn)
        for wire in stall.wires:
            wire.hang_up()
        resume(stall.world, stall.paused_ms)
        first = 0 if "pipeline" in name else -1
        assert all(len(replies) == len(stall.commands) for replies in stall.replies)
        if all(is_refusal(replies[first]) for replies in stall.replies):
            assert stall.value() != OLD, f"after turn {turn}"
        return not stall.is_answered

    each_turn(story)


INCREMENTS = {
    "scripts": [(b"EVAL", b"return redis.call('incr', KEYS[1])", b"1", b"k")],
    "functions": [(b"INCR", b"k")] * 2,
    "transactions": [(b"MULTI",), (b"INCR", b"k"), (b"INCR", b"j"), (b"EXEC",)],
    "bundles": [(b"INCR", b"k")],
}


@pytest.mark.parametrize("name", INCREMENTS)
def test_the_others_in_a_batch_get_what_they_would_beside_a_client_that_stays(name):
    """Four clients count, and the third closes in the stall."""
    commands = INCREMENTS[name]

    def failed_clients(turn, *, closes):
        world = warm_world(nodes=3)
        if name == "bundles":
            contend(world, "k")
        wires, replies = [world.node("n1").door.connect() for _ in range(4)], [[], [], [], []]

        def send():
            for wire, own in zip(wires, replies, strict=True):
                wire.send(commands, own.append, whole=True)

        paused_ms = stalls_after(world, turn, send)
        if all(len(own) == len(commands) for own in replies):
            return None
        if closes:
            wires[2].hang_up()
        resume(world, paused_ms)
        ends = [reply for own in replies for reply in (own if name == "functions" else own[-1:])]
        made = sum(not isinstance(reply, ErrorReply) for reply in ends)
        possible = sum(not is_refusal(reply) for reply in ends)
        assert made <= int(until_served(world, "GET k") or 0) <= possible
        return {place for place in (0, 1, 3) if isinstance(replies[place][-1], ErrorReply)}

    def story(turn):
        failed = failed_clients(turn, closes=True)
        assert not failed or failed <= failed_clients(turn, closes=False), f"after turn {turn}"
        return failed is not None

    each_turn(story)


@pytest.mark.parametrize(
    "name", ["swaps in two batches", "a staged pipeline", "a large collection"]
)
def test_a_stall_gives_no_time_to_a_client_that_seems_present(name):
    """Its close may be lost. A command that has begun ends at its deadline."""

    def story(turn):
        stall = Story(WAYS[name], LARGE_PAIRS, turn)
        stall.write_again()
        resume(stall.world, stall.paused_ms, config.QUEUE_MS_MAX + 1_000)
        assert stall.value() == NEW, f"after turn {turn}"
        return not stall.is_answered

    each_turn(story)


def test_a_client_that_stays_has_its_write_carried_out_after_a_short_stall():
    stall = Story(WAYS["a staged pipeline"], LARGE_PAIRS, 1)
    resume(stall.world, stall.paused_ms)
    assert stall.replies == [[b"OK"] * len(stall.commands)]


@pytest.mark.parametrize("name", ["one function", "a staged pipeline", "a pipeline by a record"])
@pytest.mark.parametrize("closes", [True, False])
def test_a_begun_write_waits_until_a_close_behind_unread_bytes_would_be_seen(name, closes):
    def story(turn):
        stall = Story(WAYS[name], LARGE_PAIRS, turn)
        (wire,), (replies,) = stall.wires, stall.replies
        wire.send([(b"ECHO", bytes(5_000))] * 100, lambda _: None)
        if closes:
            wire.leave()
            stall.write_again()
        resume(stall.world, stall.paused_ms)
        if closes:
            assert stall.value() == NEW, f"after turn {turn}"
        else:
            assert not any(map(is_refusal, replies)), f"after turn {turn}"
        return not stall.is_answered

    each_turn(story)


def test_a_close_right_after_the_stall_stops_the_rest_of_a_pipeline():
    world = warm_world(nodes=3)
    wire, replies = world.node("n1").door.connect(), []
    commands = [(b"MULTI",), (b"INCR", b"n"), (b"EXEC",)] * 200
    paused_ms = stalls_after(world, 1, partial(wire.send, commands, replies.append))
    world.run(paused_ms + STALL_MS - world.now_ms)
    world.resume("n1")
    world.run_until(lambda: len(replies) > 9)
    wire.hang_up()
    world.run_until(lambda: len(replies) == len(commands))
    assert int(ask(world, "n2", "GET n")) < 10


def test_a_connection_that_has_been_idle_since_may_close_without_waiting():
    world = warm_world(nodes=3)
    wire, replies = world.node("n1").door.connect(), []
    paused_ms = stalls_after(world, 1, partial(wire.send, [(b"GET", b"k")], replies.append))
    world.run(paused_ms + STALL_MS - world.now_ms)
    world.resume("n1")
    world.run_until(lambda: replies)
    wire.send([(b"MSET", b"k", NEW, b"j", NEW)], replies.append)
    wire.hang_up()
    world.run(1_500)
    assert ask(world, "n2", "GET k") == NEW


@pytest.mark.parametrize("turns", [1, 4])
def test_a_transaction_that_publishes_ends_with_a_stall_that_outlasts_its_task(turns, monkeypatch):
    for name, ms in SHORT_BALLOTS.items():
        monkeypatch.setattr(config, name, ms)
    world = warm_world()
    key = key_for(world, "own")
    world.node("n1").local.short_paths = False
    wire = world.node("n1").door.connect()
    commands = WRITES["a transaction that publishes"](key.encode())
    paused_ms = stalls_after(world, turns, partial(wire.send, commands, [].append, whole=True))
    wire.leave()
    until_served(world, f"SET {key} new")
    world.run(paused_ms + 2 * config.BALLOT_LIFE_MS + 1_000 - world.now_ms)
    world.node("n1").resume()
    world.run(8_000)
    assert ask(world, "n2", f"GET {key}") == NEW
    assert not world.node("n1").local.abandoned.given_up


def test_the_nodes_own_long_turn_extends_a_deadline():
    world = warm_world(nodes=3)
    world.charge_turns()
    pairs = [word for n in range(600) for word in (b"k%d" % n, bytes(9_000))]
    replies = []
    world.node("n1").door.connect().send([(b"MSET", *pairs)], replies.append)
    world.run_until(lambda: replies, 600_000)
    abandoned = world.node("n1").local.abandoned
    assert abandoned.resumed_at and abandoned.stood_still_ms < 10


def test_a_leader_hands_back_what_was_forwarded_before_a_stall_and_has_left_after_it():
    """A node can stand still between its decision and its socket."""
    world = warm_world()
    key = key_for(world, "foreign tag")
    held, network = [], world.network
    send = network.send

    def hold_back(sender, *frames, **options):
        return (
            send(sender, *frames, **options)
            if sender != "n1"
            else not held.append((sender, *frames))
        )

    network.send = hold_back
    wire = world.node("n1").door.connect()
    commands = WRITES["a transaction"](key.encode())
    paused_ms = stalls_after(world, 1, partial(wire.send, commands, [].append, whole=True))
    assert world.node("n1").local.counters["transactions_forwarded"]
    wire.leave()
    until_served(world, f"SET {key} new")
    world.run(paused_ms + STALL_MS - world.now_ms)
    network.send = send
    for frames in held:
        send(*frames, once=True)
    world.run(500)
    assert ask(world, "n2", f"GET {key}") == NEW


def test_a_memcached_write_is_given_up_too():
    def story(turn):
        world = warm_world()
        wire, replies = world.node("n1").door.connect_memcached(), []
        commands = [(b"SET", b"k", OLD)] * 40
        paused_ms = stalls_after(
            world, turn, partial(wire.send, commands, replies.append, whole=True)
        )
        if replies:
            return False
        wire.leave()
        until_served(world, "SET k new")
        resume(world, paused_ms)
        assert until_served(world, "GET k") == NEW, f"after turn {turn}"
        return True

    each_turn(story)


def post(wire, operation, body):
    replies, text = [], json.dumps(body)
    head = f"X-Amz-Target: DynamoDB_20120810.{operation}\r\nContent-Length: {len(text)}"
    wire.post(f"POST / HTTP/1.1\r\n{head}\r\n\r\n{text}".encode(), replies.append)
    return replies


def call(world, node, operation, body):
    replies = post(world.node(node).door.connect_http(), operation, body)
    world.run_until(lambda: replies)
    return json.loads(replies[0])


def item(value, name="k"):
    return {"TableName": "orders", "Item": {"id": {"S": name}, "v": {"S": value}}}


TABLE = {
    "TableName": "orders",
    "BillingMode": "PAY_PER_REQUEST",
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
}
TABLE_WRITES = {
    "PutItem": item("old"),
    "BatchWriteItem": {"RequestItems": {"orders": [{"PutRequest": {"Item": item("old")["Item"]}}]}},
    "TransactWriteItems": {"TransactItems": [{"Put": item("old")}, {"Put": item("old", "j")}]},
}


@pytest.mark.parametrize("operation", TABLE_WRITES)
def test_a_dynamodb_write_is_given_up_too(operation):
    def story(turn):
        world = warm_world()
        call(world, "n1", "CreateTable", TABLE)
        wire, sent = world.node("n1").door.connect_http(), []
        send = partial(post, wire, operation, TABLE_WRITES[operation])
        paused_ms = stalls_after(world, turn, lambda: sent.append(send()))
        if sent[0]:
            return False
        wire.leave()
        assert call(world, "n2", "PutItem", item("new")) == {}
        resume(world, paused_ms)
        read = {"TableName": "orders", "Key": {"id": {"S": "k"}}, "ConsistentRead": True}
        assert call(world, "n2", "GetItem", read)["Item"] == item("new")["Item"], f"turn {turn}"
        return True

    each_turn(story)


@pytest.mark.parametrize("key", ["own", "foreign"])
@pytest.mark.parametrize("value", [OLD, None], ids=["put", "delete"])
@pytest.mark.parametrize("mode", ["eventual", "quorum", "strong"])
def test_a_write_of_the_python_client_ends_with_its_timeout(mode, value, key):
    """The client writes again once it has given up, and reads that value alone."""

    def story(turn):
        world = warm_world()
        world.native = SimSessions(world)
        name, calls = key_for(world, key), []
        world.wait(world.put(name, "first", "n1", mode=mode))
        send = partial(world.put, name, value, "n1", mode=mode, timeout_ms=1_000)
        paused_ms = stalls_after(world, turn, lambda: calls.append(send()))
        if calls[0].done():
            return False
        world.wait(calls[0])
        assert type(world.wait(world.put(name, NEW, "n2", mode=mode)).result) is Written
        resume(world, paused_ms)
        assert world.wait(world.get(name, "n2", mode=mode)).values == [NEW], f"after turn {turn}"
        return True

    each_turn(story)


WAYS_OUT = {
    "next_version": {"registers/proposal.py", "registers/staged.py"},
    "staged_version": {"registers/staging.py", "registers/recorded.py"},
    "proposal_for": {"registers/proposer.py"},
    "Minter": {"requests/writer.py"},
    "ForwardTransaction": {"transactions/forwarding.py"},
    "commit": {"transactions/commit.py", "transactions/receipts.py"},
    "forwarded=": {"requests/forwarder.py"},
}
"""What makes a version or forwards a write, and the files that use it. Each asks `state/abandoned.py`, but for
`receipts.py`, which settles."""


def test_no_write_has_a_way_out_that_does_not_ask_the_rule():
    """If this fails, let the new place ask `local.abandoned`, add a way to `WAYS`, and list it here."""
    core, found = Path(kvnode.__file__).parent / "core", {name: set() for name in WAYS_OUT}
    for path in core.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call):
                called = getattr(node.func, "id", None) or getattr(node.func, "attr", None)
                for name in found.keys() & {called, *(f"{each.arg}=" for each in node.keywords)}:
                    found[name].add(path.relative_to(core).as_posix())
    assert found == WAYS_OUT
