"""What the grace of a deleted register protects, and what holds without it."""

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.config import Settings
from kvnode.core.registers import reaper
from kvnode.protocol.messages import Condition, WaiveVotes, Written
from kvnode.protocol.requests import Put
from kvnode.protocol.types import EVENTUAL
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask, send
from tests.harness.sim.registers import get, put

LONG_GRACE = Settings(write_deadline_ms=2_000)
SHORT_GRACE = Settings(write_deadline_ms=2_000, grace_ms=4_000)
REAPED_MS = config.BALLOTS_DEAD_MS + 12_000


@pytest.fixture(params=[False, True], ids=["kept", "reaped early"])
def early(request, monkeypatch):
    """Whether registers are reaped after seconds, while all else goes by the grace of a day."""
    if request.param:
        due_at = reaper.due_at
        monkeypatch.setattr(reaper, "due_at", lambda kept, grace: due_at(kept, min(grace, 5_000)))
        monkeypatch.setattr(reaper.RegisterReaper, "_may_be_hinted", lambda *_: False)
    return request.param


def started(settings, nodes=3):
    world = World(seed=1, nodes=nodes, settings=settings)
    world.run(1_000)
    return world


def reaped(world):
    return not any(world.disk(name).accepted(b"k") for name in world.names)


def test_conditions_on_a_missing_key_need_its_tombstone(early):
    world = started(LONG_GRACE)
    watcher = world.node("n1").door.connect()
    watching = send(watcher, "WATCH k")
    world.run_until(lambda: bool(watching))
    ask(world, "n2", "SET k v")
    deletion = world.wait(put(world, None))
    world.run(REAPED_MS)
    assert reaped(world) == early

    replies = send(watcher, "MULTI", "SET other 1", "EXEC")
    world.run_until(lambda: len(replies) == 3)
    assert ask(world, "n1", "EXISTS other") == [int(early)]
    again = world.wait(put(world, "new", condition=Condition.MATCH, context=deletion))
    assert isinstance(again.result, Written) != early


def restored_after_a_delete(*names):
    world = started(LONG_GRACE)
    ask(world, "n1", "SET k old")
    world.run(3_000)
    copies = {name: world.backup(name) for name in names}
    ask(world, "n1", "DEL k")
    world.run(REAPED_MS)
    for name in names:
        world.restore(name, copies[name])
    world.restart(*names)
    world.run(3_000)
    return world


def test_a_restored_owner_needs_the_tombstone_while_another_one_is_lost(early):
    world = restored_after_a_delete("n2")
    world.crash("n3")
    world.run(config.BALLOTS_DEAD_MS)
    world.order("n2", WaiveVotes(1))
    world.run(4_000)
    assert get(world).values == ([b"old"] if early else [])


@pytest.mark.parametrize("early", [True], indirect=True)
def test_a_restored_owner_beside_a_majority_does_not(early):
    world = restored_after_a_delete("n2")
    world.run_until(lambda: world.voting)
    world.run(100)
    assert reaped(world)


def test_a_tombstone_outlasts_the_hint_of_an_older_eventual_value():
    """One attempt at a put is kept as a hint, and another one is made in the register."""
    world = started(SHORT_GRACE, nodes=4)
    owners, stranger = world.owners("k"), world.stranger("k")
    ask(world, owners[0], "SET k strong")
    world.partition(owners, [stranger])
    world.run(4_000)
    name = world.name("k", "ann")
    put = Put(1, b"k", b"put", 1, EVENTUAL, 2_000, author=name.author, number=name.number)
    for via, attempt in (stranger, put), (owners[0], replace(put, rid=2, w=0, follow=True)):
        assert isinstance(world.wait(world.clients.call(b"ann", via, attempt)).result, Written)
    world.run(1_000)
    ask(world, owners[0], "DEL k")
    world.run(REAPED_MS)

    world.heal()
    world.run_until(lambda: not world.hinted)
    assert ask(world, owners[0], "GET k") == [None]
