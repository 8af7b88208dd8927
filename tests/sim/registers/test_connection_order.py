"""The commands of one connection take effect in its order, and a healthy cluster answers them all."""

from __future__ import annotations

from collections import Counter

import pytest
from msgspec.structs import replace

from kvnode.core.registers.remote import RemoteWrites
from kvnode.fronts.common.desk import Desk
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.protocol.messages import Put
from kvnode.protocol.types import DEFAULT, STRONG
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask, send
from tests.harness.sim.guarding import world_of


@pytest.mark.parametrize("documents", [1, 4])
def test_what_a_crash_leaves_is_a_beginning_of_what_was_sent(documents) -> None:
    """Whoever finds the pointer finds its documents. Few writes go one by one, more as one."""
    keys = [f"doc:{n}" for n in range(documents)]
    pointed = 0
    for seed in range(12):
        world = World(seed)
        world.run(1_000)
        ask(world, "n1", "SET latest 0")
        send(world.node("n1").door.connect(), *(f"SET {key} text" for key in keys), "SET latest 1")
        world.run(4 * seed)
        world.crash("n1")
        world.run(1_000)

        latest, *found = ask(world, "n2", "GET latest", *(f"GET {key}" for key in keys))

        assert latest == b"0" or found == [b"text"] * documents, seed
        pointed += latest == b"1"
    assert 0 < pointed < 12


def test_a_write_reaches_no_disk_until_a_majority_has_the_one_before_it() -> None:
    world = world_of(3)

    def copies(key: bytes) -> int:
        return sum(b"text" in world.disk(node).kept_registers.get(key, b"") for node in world.names)

    send(world.node("n1").door.connect(), "SET doc text", "SET latest text")
    world.run_until(lambda: copies(b"latest") > 0)

    assert copies(b"doc") >= 2


def test_pipelined_reads_do_not_go_back_in_time() -> None:
    """The writer sets the document and then the pointer, so the document is never the older one."""
    world = world_of(3)

    def write(wire, n):
        wire.send(
            [(b"SET", b"latest" if n % 2 else b"doc", b"%d" % (n // 2))],
            lambda _: write(wire, n + 1),
        )

    write(world.node("n1").door.connect(), 0)
    world.run(100)
    for _ in range(60):
        latest, doc = ask(world, "n2", "GET latest", "GET doc")
        assert int(doc) >= int(latest)


@pytest.mark.parametrize(("order", "transactions"), [("connection", 1), ("keys", 0)])
def test_a_bulk_loader_can_do_without_the_order(order, transactions) -> None:
    """Then its writes take no locks."""
    world = world_of(3)
    wire = world.node("n1").door.connect()
    wire.send([(b"DEL", b"first")], lambda _: None)  # the others arrive while this is under way
    world.run_until(lambda: world.node("n1").door.ports.ports["redis"].counts.total)

    told = send(wire, f"KV.ORDER {order}", *(f"SET k{n} v" for n in range(20)), "KV.ORDER")
    world.run(500)

    assert told == [b"OK"] * 21 + [order.encode()]
    assert world.node("n1").node.local.counters["transactions_committed"] == transactions


def test_a_command_that_is_refused_does_not_fail_its_neighbours() -> None:
    """Although they were tried as one."""
    world = world_of(3)
    lines = [f"SET k{n} {'x' * 10_000 if n == 5 else 'v'}" for n in range(20)]

    told = ask(world, "n1", *lines, "DBSIZE")

    assert [isinstance(reply, ErrorReply) for reply in told[:20]] == [n == 5 for n in range(20)]
    assert told[20] == 19


def test_a_round_ends_at_the_deadline_of_its_request() -> None:
    """It has stood still for most of its time. After the deadline its sender goes on to the next
    write, which the round must not undo.
    """
    world = world_of(3)
    world.partition({"n1"}, {"n2", "n3"})
    world.network.holds_cut = 1.0
    until = world.node("n1").local.steady + 100
    late = Put(world.clients.next_number(), b"k", b"1", DEFAULT, STRONG, 2_000, deadline=until)
    call = world.clients.call(b"ann", "n1", late)
    world.run(120)
    assert ask(world, "n2", "SET k 2") == [b"OK"]
    world.heal()

    assert not world.wait(call).failed.maybe_applied
    assert ask(world, "n2", "GET k") == [b"2"]


def test_a_write_whose_owner_is_lost_is_answered_only_at_its_deadline(monkeypatch) -> None:
    """The owner may live and go on until then, and so undo the connection's next write."""
    monkeypatch.setattr(RemoteWrites, "proposes", lambda *_: False)  # as for a contended key
    world = World(1, nodes=5)
    world.run(1_000)
    first, wire = world.owners("k")[0], world.node(world.stranger("k")).door.connect()
    world.pause(first)
    told = send(wire, "SET k 1")
    world.run(10)
    world.crash(first)

    world.run(1_900)
    assert not told
    world.run(200)
    assert told[0].text.startswith("UNSURE")


def test_a_delete_that_finds_nothing_ends_a_first_write_that_is_half_done() -> None:
    """One owner alone has accepted the lock, and is away while it is given back."""
    world = world_of(3)
    told = send(world.node("n1").door.connect(), "SET lock mine")
    counters = world.node("n1").node.local.counters
    while not counters["strong_writes"]:
        world.run(0.1)
    world.partition({"n1"}, {"n2", "n3"})
    world.network.holds_cut = 0.0
    world.run_until(lambda: told)
    assert ask(world, "n2", "DEL lock") in ([0], [1])
    world.heal()
    world.run(5_000)

    assert [ask(world, name, "GET lock") for name in world.nodes] == [[None]] * 3


@pytest.mark.parametrize("connections", [1, 10])
def test_every_caller_of_one_counter_gets_its_own_number(connections) -> None:
    """Through all three nodes at once."""
    world = world_of(3)
    replies, each = [], 600 // connections // 3

    def count(wire, left):
        wire.send(
            [(b"INCR", b"n")], lambda reply: (replies.append(reply), left and count(wire, left - 1))
        )

    for name in connections * list(world.nodes):
        count(world.node(name).door.connect(), each - 1)
    world.run_until(lambda: len(replies) == 600)

    assert Counter(replies) == Counter(range(1, 601))


def test_a_read_is_answered_beside_writes_that_change_nothing() -> None:
    """Sixteen workers poll an empty key while one owner is down."""
    world = world_of(3)
    world.crash("n3")
    world.run(3_000)

    def poll(wire):
        wire.send([(b"GETDEL", b"job")], lambda _: poll(wire))

    for _ in range(16):
        poll(world.node("n1").door.connect())
    world.run(100)
    began = world.now_ms

    assert ask(world, "n1", "GET job") == [None]
    assert world.now_ms - began < 500


def say(world, line, between=lambda: None):
    """The reply to a memcached command. `between` runs after its write, before its client is told."""
    desk = Desk(MemcachedConnection(1), world.randomness("door"), lambda *_: None)
    desk.connection.receive(line)
    while not (errand := desk.take(world.wall_ms)).output:
        for request in errand.messages:
            told = world.ask("n1", replace(request, rid=world.clients.next_number()))
            desk.hear([replace(told, rid=request.rid)], world.wall_ms)
            if isinstance(request, Put):
                between()
    return errand.output


@pytest.mark.parametrize(
    "write",
    [
        b"ms k 1 c\r\n1\r\n",
        b"ms k 1 MA c\r\n0\r\n",
        b"ma k c\r\n",
        b"mg k T90 c\r\n",
        b"gats 90 k\r\n",
    ],
)
@pytest.mark.parametrize("invalidated", [False, True])
def test_the_cas_in_a_reply_is_that_of_the_write_itself(write, invalidated) -> None:
    """It fits until somebody else writes, even if that leaves the same bytes."""
    world = world_of(3)
    say(world, b"ms k 1\r\n1\r\n")

    reply = say(world, write, lambda: invalidated and say(world, b"md k I\r\n"))

    cas = reply.splitlines()[0].split()[-1].removeprefix(b"c")
    assert say(world, b"ms k 1 C%b\r\nw\r\n" % cas) == (b"EX\r\n" if invalidated else b"HD\r\n")
