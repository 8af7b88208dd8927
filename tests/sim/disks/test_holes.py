"""What a disk cannot read of its registers, in the simulator: one key has no vote of it, and learns
it again.

The first test is the example. Words: `kvnode.sim.world.world.World`.
"""

from __future__ import annotations

import msgspec
import pytest

from kvnode import config
from kvnode.core.registers.recovery.rejoin import VOTELESS
from kvnode.core.values.consensus import hole_of
from kvnode.core.values.store import is_hole
from kvnode.core.values.versions import held_of
from kvnode.protocol import causes
from kvnode.protocol.events import KEY_DISCARDED
from kvnode.protocol.messages import (
    ChangeKind,
    ClusterReport,
    Done,
    Error,
    Scan,
    Scanned,
    Status,
    WaiveVotes,
)
from kvnode.protocol.types import NodeId, Version
from kvnode.sim.world.clients import Call
from kvnode.sim.world.world import World
from tests.harness.events import emitted

KEYS = 20
BAD = "k7"


@pytest.fixture
def world() -> World:
    """Three nodes, every key owned by all of them, each key a register."""
    world = World(seed=1)
    for i in range(KEYS):
        assert put(world, f"k{i}", "v").written
    world.settle()
    return world


def put(world: World, key: str, value: str, via: str = "n1") -> Call:
    return world.wait(world.put(key, value, via, mode="strong"))


def get(world: World, key: str, via: str) -> list[bytes]:
    return world.wait(world.get(key, via=via, mode="strong", timeout_ms=4_000)).values


def scanned(world: World, via: str = "n1") -> object:
    return world.ask(
        via,
        Scan(
            rid=world.clients.next_number(), after=b"", prefix=b"", limit=100, r=2, timeout_ms=2_000
        ),
    )


def holes(world: World) -> dict[NodeId, int]:
    """How many keys each node says it casts no ballot for."""
    told = world.ask("n1", Status(world.clients.next_number(), 1_000))
    assert isinstance(told, ClusterReport)
    return {r.id: r.holes for r in told.reports if r is not None and r.holes}


def test_a_damaged_register_is_learned_again_from_the_others_once_old_ballots_are_dead(
    world: World,
) -> None:
    """Its node casts no ballot for that key meanwhile, and for every other one it does."""
    world.disk("n2").damage_register(BAD.encode())
    assert put(world, BAD, "w").written  # by the other two
    world.run(config.SLOW_TICK_MS)
    assert holes(world) == {"n2": 1}
    world.crash("n3")
    world.run(3_000)
    assert put(world, "k1", "w").written
    assert put(world, BAD, "x").failed.error in (Error.UNAVAILABLE, Error.INDETERMINATE)

    world.restart("n3")
    world.run(config.BALLOTS_DEAD_MS - 8_000)
    assert holes(world) == {"n2": 1}, "a ballot it promised away may still live"
    world.run(10_000)
    assert not holes(world)
    assert put(world, BAD, "y").written
    world.crash("n1")
    world.run(3_000)
    assert get(world, BAD, "n2") == [b"y"]


def test_what_no_majority_of_the_others_can_tell_is_not_learned(world: World) -> None:
    """A write is with the damaged owner and one that is down: the third alone does not know of
    it.
    """
    world.crash("n3")
    world.run(3_000)
    assert put(world, BAD, "new").written
    world.disk("n2").damage_register(BAD.encode())
    world.crash("n1")
    world.restart("n3")
    for _ in range(2):  # the first finds the damage
        call = world.wait(world.get(BAD, via="n3", mode="strong", timeout_ms=4_000))
        assert call.failed.error in (Error.UNAVAILABLE, Error.INDETERMINATE)
        world.run(2 * config.BALLOTS_DEAD_MS)

    world.restart("n1")
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert not holes(world)
    world.crash("n1")
    world.run(3_000)
    assert get(world, BAD, "n3") == [b"new"]


def test_one_damaged_register_and_one_lost_disk_cost_the_votes_for_one_key(world: World) -> None:
    """The new disk votes again on all others, and scans go on; that one waits for an operator."""
    world.disk("n2").write_registers({BAD.encode(): hole_of(b"")})  # its leaf tells nothing
    world.disk("n2").damage_register(BAD.encode())
    world.wipe("n3")
    world.restart("n3")
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert world.voting, "the new disk waits for a key that nobody can tell it"
    assert is_hole(world.disk("n3").accepted(BAD.encode()))
    world.crash("n1")
    world.run(3_000)
    for i in range(KEYS):
        if f"k{i}" != BAD:
            assert put(world, f"k{i}", "w", via="n2").written
    world.restart("n1")
    world.run(3 * config.BALLOTS_DEAD_MS)
    assert holes(world) == {"n2": 1, "n3": 1}
    assert put(world, BAD, "w").failed.error in (Error.UNAVAILABLE, Error.INDETERMINATE)
    told = scanned(world)
    assert told.sentence.startswith(
        str(causes.ROW_UNAVAILABLE(need=2, key=b"k7", nodes="n2, n3", damage=""))
    )
    assert isinstance(
        world.ask(
            "n1",
            Scan(
                rid=world.clients.next_number(),
                after=b"k7",
                prefix=b"",
                limit=100,
                r=2,
                timeout_ms=2_000,
            ),
        ),
        Scanned,
    )

    told = world.ask("n3", WaiveVotes(world.clients.next_number()))
    assert isinstance(told, Done) and told.count == 1
    world.run(10_000)
    assert not holes(world)
    assert get(world, BAD, "n3") == [b"v"]
    assert put(world, BAD, "w").written
    assert isinstance(scanned(world), Scanned)


def test_members_that_lost_different_partitions_tell_each_other_the_rest(world: World) -> None:
    """Each said that it had lost some, and told nothing: both waited for the other, and no waiver
    helped.
    """
    for name, lost in (("n1", {0, 1, 2}), ("n2", {5, 6})):
        world.crash(name)
        world.disk(name)._platter_facts[VOTELESS] = msgspec.msgpack.encode(sorted(lost))
        world.restart(name)
        world.node(name).node._registering.rejoin._vouched = lambda _: (
            False
        )  # no disk was lost: that is no matter
    world.run(1_000)
    assert [len(world.node(name).local.standing.voteless) for name in world.names] == [3, 2, 0]
    assert isinstance(scanned(world), Scanned), "two owners of each partition can tell"
    world.run(config.BALLOTS_DEAD_MS + 3_000)
    assert world.voting


def test_a_partition_with_a_damaged_register_moves_and_its_taker_votes_on_no_such_key_yet(
    world: World,
) -> None:
    """The source names the key; the next owner learns it from the others."""
    world.add("n4")
    world.run(1_500)
    world.disk("n1").damage_register(BAD.encode())
    world.reshape("n2", (ChangeKind.REPLACE, "n1", "n4"))
    world.run_until(lambda: not world.node("n1").up, 60_000)
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert world.node("n4").local.counters["registers_relearned"] == 1
    world.crash("n2")
    world.run(3_000)
    assert get(world, BAD, "n4") == [b"v"]


def test_a_damaged_record_that_no_other_owner_has_goes_and_holds_up_nothing(world: World) -> None:
    """All that there was of it is lost, and told of: it failed each scan and each move of its
    partition.
    """
    disk = world.disk("n1")
    disk.plant(b"lone", held_of((Version(7, 1, {}, b"v"),)))
    disk.damage(b"lone")
    world.wait(world.scan("n1"))
    world.run(1_000)
    assert disk.get(b"lone") is None
    assert {"key": "'lone'"} in emitted(world.node("n1").local, KEY_DISCARDED)
    world.crash("n2")
    world.run(3_000)
    assert isinstance(scanned(world), Scanned)


@pytest.mark.parametrize(("nodes", "kind"), [(3, ChangeKind.LEAVE), (2, ChangeKind.JOIN)])
def test_one_damaged_register_does_not_become_two_when_the_number_of_owners_changes(
    nodes: int, kind: ChangeKind, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two owners with a hole would wait for each other, until an operator gives the key up."""
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 800)
    world = World(seed=1, nodes=nodes)
    if kind == ChangeKind.JOIN:
        world.add("n3")
    assert put(world, BAD, "v").written
    world.run(600)
    world.disk(f"n{nodes}").damage_register(BAD.encode())
    world.reshape("n1", (kind, "n3", ""))
    world.run_until(lambda: world.ring.epoch > 2 and not world.ring.moves)
    world.run(1_200)
    assert get(world, BAD, "n1") == [b"v"]
