"""A node that has too much under way refuses the excess or lets it wait. What it refuses leaves no trace."""

from __future__ import annotations

import pytest

from kvnode.protocol import causes
from kvnode.protocol.messages import ChangeKind, Failed
from kvnode.protocol.notifications import KeysChanged, WatchKeys
from kvnode.sim.cases.limits import in_force, tiny_limits
from kvnode.sim.judge.redis import ErrorReply
from tests.harness.sim.doors import Client, ask, started

CLIENTS = 12
MSET = "MSET a{0} 1 b{0} 1 c{0} 1"


@pytest.mark.parametrize(
    ("limit", "command"),
    [
        ("STRONG_MAX", "SET a{0} 1"),
        ("TRANSACTIONS_MAX", MSET),
        ("SCRIPTS_WAITING_MAX", "EVAL \"return redis.call('set', ARGV[1], 1)\" 1 shared a{0}"),
    ],
)
def test_the_excess_is_refused_and_writes_nothing(limit: str, command: str) -> None:
    world = started()
    with in_force({limit: 2}):
        replies = [Client(world, "n1").send(command.format(n)) for n in range(CLIENTS)]
        world.run_until(lambda: all(replies))

    errors = {reply.text.split()[0] for (reply,) in replies if isinstance(reply, ErrorReply)}
    assert errors == {"TRYAGAIN"}
    assert [b"OK"] in replies
    for number, (reply,) in enumerate(replies):
        assert ask(world, "n2", f"EXISTS a{number}") == (reply == b"OK")


@pytest.mark.parametrize("limit", ["ASKED_MAX", "TRANSACTION_ASKED_MAX"])
def test_the_further_requests_of_one_client_wait(limit: str) -> None:
    world = started()
    with in_force({limit: 2}):
        sets = [f"SET k{number} 1" for number in range(CLIENTS)]
        assert ask(world, "n1", "KV.ORDER keys", *sets, MSET.format(0)) == b"OK"

    assert ask(world, "n2", "DBSIZE") == CLIENTS + 3


def test_a_new_disk_holds_only_so_many_requests_for_its_declarations() -> None:
    world = started()
    world.wipe("n1")
    world.partition(["n1"], ["n2", "n3"])
    world.restart("n1")
    with in_force({"UNDECLARED_REQUESTS_MAX": 2}):
        replies = [Client(world, "n1").send(MSET.format(n)) for n in range(CLIENTS)]
        world.run(100)

    assert replies.count([]) == 2
    world.run_until(lambda: all(replies))
    world.heal()
    assert all(isinstance(reply, ErrorReply) for (reply,) in replies)
    assert ask(world, "n2", "DBSIZE") == 0


def test_a_watch_too_many_is_refused() -> None:
    world = started()
    with in_force({"WATCHES_MAX": 1}):
        first, second = (world.ask("n1", WatchKeys(n, b"k", False, 0, 100, 0)) for n in (1, 2))

    assert isinstance(first, KeysChanged)
    assert isinstance(second, Failed)
    assert second.cause == causes.TOO_MANY_WATCHES and " 1 " in second.sentence


def test_messages_beyond_the_queue_are_refused_and_never_arrive() -> None:
    world = started()
    subscriber = Client(world, "n2").subscribe()
    with in_force({"PUBLISH_QUEUE_BYTES_MAX": 100, "NOTICES_WINDOW_BYTES": 100}):
        replies = [Client(world, "n1").send(f"PUBLISH c {n}") for n in range(CLIENTS)]
        world.run_until(lambda: all(replies))
    world.run(500)

    published = {b"%d" % n for n, reply in enumerate(replies) if reply == [1]}
    assert 0 < len(published) < CLIENTS
    assert set(subscriber.heard) == published


def test_a_join_ends_although_its_sources_refuse_further_files() -> None:
    world = started()
    ask(world, "n1", *[MSET.format(number) for number in range(30)])
    world.add("n4")
    world.run(1_000)
    with tiny_limits(world, {"FILES_MADE_MAX": 1}):
        world.reshape("n1", (ChangeKind.JOIN, "n4", ""))
        world.converge()

    assert world.happened["FILES_MADE_MAX"]
    assert ask(world, "n4", "DBSIZE") == 90
