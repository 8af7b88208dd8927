"""Moves end, and what was acknowledged meanwhile is there at the end: the next owner loses its disk,
a link is broken, a clock was wrong, and two nodes are told to remove the same members.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest
from msgspec import Struct

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.consensus import Register, encode_register
from kvnode.core.values.store import CUT
from kvnode.protocol.messages import (
    AskPlan,
    CommitPlan,
    Committed,
    Got,
    Message,
    MovesReady,
    Planned,
    StageChange,
)
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import NO_BALLOT, Ballot, NodeId, Version, encode_record
from kvnode.sim.world.clients import Call
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.core.hand import N4, Hand, ring_of
from tests.harness.sim.reshaping import FORCE, JOIN, REPLACE, committed

SHORT = Settings(deadline_ms=1_000, write_deadline_ms=2_000)


@pytest.fixture
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ballots live for two seconds, and nobody waits for long."""
    monkeypatch.setattr(config, "BALLOT_LIFE_MS", 2_000)
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 4_000)
    monkeypatch.setattr(config, "FLIP_GATHER_MS", 6_000)
    monkeypatch.setattr(config, "STEWARD_PATIENCE_MS", 1_000)
    monkeypatch.setattr(config, "SOURCE_PATIENCE_MS", 3_000)


class Moving(Struct):
    """A partition that n6 has taken over, and does not own yet."""

    world: World
    key: str
    lost: NodeId
    """The owner whose place n6 takes."""
    first: NodeId
    second: NodeId
    """The owners that stay."""

    def put(self, value: str, mode: str = "strong") -> Call:
        """A write by way of the first of those who stay. Each mode has a key of its own."""
        key = f"{{{self.key}}}{mode}"
        return self.world.put(key, value, self.first, mode=mode, timeout_ms=1_900)

    def left_alone(self) -> None:
        """n6 has become an owner, and it and the second owner reach nobody who may know more."""
        world = self.world
        world.run_until(
            lambda: "n6" in world.owners(self.key) and world.node("n6").node.ring == world.ring
        )
        world.heal()
        hinted = world.kept(f"{{{self.key}}}quorum").keys()
        away = {self.first, self.lost, *hinted} - {self.second, "n6"}
        world.partition(away, world.nodes.keys() - away)
        world.run_until(lambda: world.node(self.second).node.ring == world.ring)
        world.run(1_500)

    def read(self, mode: str = "strong") -> list[bytes | None] | None:
        """What n6 reads; None if it does not know."""
        key = f"{{{self.key}}}{mode}"
        read = self.world.wait(self.world.get(key, "n6", mode=mode))
        return read.values if isinstance(read.result, Got) else None


@pytest.fixture
def moving(hasty: None) -> Moving:
    """n6 and n7 join. n7 dies, so that the others wait for it for some seconds before anything changes
    owners; n6 has copied all that it is to take.
    """
    world = World(seed=1, nodes=5, settings=SHORT)
    world.network.holds_cut = 0.0  # what is cut off misses a write for good
    world.run(1_000)
    world.add("n6")
    world.add("n7")
    world.run(1_500)
    committed(world, "n1", (JOIN, "n6", ""), (JOIN, "n7", ""))
    world.crash("n7")
    taker = world.node("n6").node.shaping.taking
    world.run_until(lambda: bool(taker._taken) and all(t.ready for t in taker._taken.values()))
    ring, routes = world.ring, world.node("n1").local.routes
    to_both = {m.partition for m in ring.moves if "n7" in {ring.members[i].id for i in m.owners}}
    at = next(p for p, step in routes.pending.items() if step.gained == "n6" and p not in to_both)
    key = next(k for k in map(str, range(999)) if partition_of(k.encode(), ring.q) == at)
    lost = routes.pending[at].lost
    assert lost is not None
    first, second = (owner for owner in routes.owners[at] if owner != lost)
    return Moving(world, key, lost, first, second)


def test_a_next_owner_that_is_put_back_from_a_copy_does_not_say_that_all_is_there(
    moving: Moving,
) -> None:
    """The copy was made when n6 held everything. Since then it has acknowledged two writes that the
    second owner misses.
    """
    world = moving.world
    copy = world.backup("n6")
    world.run(2_000)
    world.partition({moving.second}, world.nodes.keys() - {moving.second})
    assert all(world.wait(moving.put("v", mode)).written for mode in ("quorum", "strong"))
    world.run(2_000)

    world.restore("n6", copy)
    world.restart("n6")
    moving.left_alone()

    assert all(moving.read(mode) in (None, [b"v"]) for mode in ("quorum", "strong"))


@pytest.mark.parametrize("boots", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_a_next_owner_that_loses_its_disk_waits_for_what_it_had_helped_to_decide(
    moving: Moving, boots: int
) -> None:
    """n6 has accepted a value, and so has one owner; on its way to another one it takes 1.5 s. n6 loses
    its disk, and copies the partition from there before the value has come.
    """
    world = moving.world
    assert world.wait(moving.put("old")).written
    world.run(50)
    world.partition({moving.first}, {moving.second}, one_way=True)
    world.network.weather[moving.first, moving.lost] = Weather(delay=15_000)
    call = moving.put("new")
    world.run(30)
    world.network.weather.clear()
    world.heal()
    world.wipe("n6")
    world.restart("n6")
    if boots == 2:
        world.run_until(lambda: world.node("n6").node.shaping.voter.lost)
        world.run(50)
        world.stop("n6")
        world.restart("n6")
    assert world.wait(call).written
    world.run(config.BALLOT_LIFE_MS)
    place = partition_of(moving.key.encode(), world.ring.q)
    assert not world.node("n6").node.shaping.taking.proven(place)

    moving.left_alone()

    assert moving.read() in (None, [b"new"])


def cut_off_from_the_steward() -> World:
    """n6 joins, and never reaches n1, which is up for everybody else, and the first member."""
    world = World(seed=1, nodes=5, settings=SHORT)
    world.run(1_000)
    world.add("n6")
    world.run(1_500)
    world.partition({"n6"}, {"n1"})
    committed(world, "n2", (JOIN, "n6", ""))
    return world


@pytest.mark.usefixtures("hasty")
def test_another_member_steps_in_for_a_steward_that_is_not_told_what_is_ready() -> None:
    """n6 has taken over all partitions whose copies it could reach."""
    world = cut_off_from_the_steward()
    world.run_until(lambda: {world.ring.step(m).lost for m in world.ring.moves} <= {"n1"}, 15_000)


@pytest.mark.usefixtures("hasty")
def test_a_node_joins_although_it_alone_never_reaches_a_source() -> None:
    """n1 is to give a partition to it. The other owners have all that is needed."""
    world = cut_off_from_the_steward()
    world.run_until(lambda: not world.ring.moves, within_ms=15_000)


def test_the_same_removal_by_way_of_two_nodes_begins_one_branch() -> None:
    """Three of five are lost. An operator's commit is answered by nobody in time, and goes to the next
    node as well. Two branches of one epoch could never agree on another ring.
    """
    world = World(seed=1, nodes=5)
    world.run(1_000)
    world.crash("n1", "n2", "n3")
    world.run(3_000)
    rid = world.clients.next_number
    for name in ("n1", "n2", "n3"):
        world.ask("n4", StageChange(rid(), FORCE, name, ""))
    world.run(1_000)
    planned = world.ask("n4", AskPlan(rid()))
    assert isinstance(planned, Planned)
    told: list[Message] = []
    tell: Callable[[Message], None] = told.append
    for via in ("n4", "n5"):
        commit = CommitPlan(rid(), planned.plan.id, 10_000)
        world.clients.question(via.encode(), NodeId(via), commit, tell)
    world.run_until(lambda: len(told) == 2)

    assert all(isinstance(answer, Committed) for answer in told)
    assert world.node("n4").node.ring == world.node("n5").node.ring


def test_a_member_whose_clock_was_set_back_is_heard_again_after_some_seconds() -> None:
    """n4 was an hour ahead when it said what is ready. It has a new disk and the right time now. Only
    what was said a moment ago can have been overtaken on its way.
    """
    hand = Hand(ring_of("n1 n2 n3 n4"))
    hand.wait(1)
    ahead = hand.wall + 3_600_000
    hand.say(N4, MovesReady((), ahead))
    hand.say(N4, MovesReady((), hand.wall))
    assert hand.counters["ignored_overtaken_moves_ready"] == 1

    hand.wait(config.PARKED_MS + 1_000)
    hand.say(N4, MovesReady((), hand.wall))

    assert hand.counters["ignored_overtaken_moves_ready"] == 1


@pytest.mark.usefixtures("hasty")
@pytest.mark.parametrize("dies", [True, False])
def test_a_source_that_was_away_for_long_is_asked_again(dies: bool) -> None:
    """n2 is dead, and n4 takes its place: it needs both other owners. n3 or its link to n4 dies
    before it has answered, and is back when n4 has lost patience with it.
    """
    world = World(seed=1, settings=SHORT)
    world.network.holds_cut = 0.0
    world.add("n4")
    world.crash("n2")
    world.run(4_000)
    committed(world, "n1", (REPLACE, "n2", "n4"))
    taker = world.node("n4").node.shaping.taking
    receiver = world.node("n4").node.transfers.receiver
    world.run_until(lambda: any(receiver.request_to("n3", rid) for rid in receiver._asked))
    world.partition({"n3"}, {"n4"})
    if dies:
        world.crash("n3")
    world.run(5_000)
    world.heal()
    if dies:
        assert not taker._unheard, "it would be done without, also where it alone has a write"
        world.restart("n3")
    world.run_until(lambda: not world.ring.moves, within_ms=30_000)


@pytest.mark.usefixtures("hasty")
def test_a_node_joins_although_it_loses_a_source_between_copy_and_proof() -> None:
    """No batch is left to ask that source for. It is up for everybody else."""
    world = World(seed=1, settings=SHORT)
    world.add("n4")
    world.run(1_500)
    committed(world, "n1", (JOIN, "n4", ""))
    taken = world.node("n4").node.shaping.taking._taken
    world.run_until(lambda: bool(taken) and taken[max(taken)].proving is not None)
    world.partition({"n4"}, {str(taken[max(taken)].proving)})
    world.run_until(lambda: not world.ring.moves, within_ms=30_000)


def test_a_next_owner_that_lost_its_end_with_the_power_does_not_say_that_all_is_there(
    moving: Moving,
) -> None:
    """Below durability `fsync` its note that it holds everything is synced, and a later write is not.
    The second owner misses that write.
    """
    world = moving.world
    world.partition({moving.second}, world.nodes.keys() - {moving.second})
    assert world.wait(moving.put("v", "quorum")).written
    world.crash("n6")
    del world.disk("n6")._platter[f"{{{moving.key}}}quorum".encode()]
    world.disk("n6")._platter_facts[CUT] = b"2"
    world.restart("n6")

    moving.left_alone()

    assert moving.read("quorum") in (None, [b"v"])


def test_a_copy_from_before_a_flip_does_not_count_before_the_other_owners_were_asked(
    moving: Moving,
) -> None:
    """n6 has been an owner since the copy was made. The second owner missed its last writes, and is
    the first to tell it of the ring. Those who remember more are slow to answer.
    """
    world = moving.world
    world.run(2_100)  # all have been told how far it got
    copy = world.backup("n6")
    world.run_until(lambda: "n6" in world.owners(moving.key))
    world.run(50)
    world.partition({moving.second}, world.nodes.keys() - {moving.second})
    assert all(world.wait(moving.put("v", mode)).written for mode in ("quorum", "strong"))
    world.run(2_100)

    world.restore("n6", copy)
    world.heal()
    world.partition({moving.second, "n6"}, world.nodes.keys() - {moving.second, "n6"})
    world.restart("n6")
    world.run(500)

    assert world.node("n6").node.ring == world.node(moving.second).node.ring
    standing = world.node("n6").local.standing
    at = partition_of(moving.key.encode(), world.ring.q)
    votes = standing.votes(at)
    assert moving.read("quorum") in (None, [b"v"])
    assert not votes


def test_a_promise_for_a_key_without_a_value_moves_with_its_partition() -> None:
    """Two owners promised a ballot of a clock that is ahead, and one of them accepted its value. The
    other one is replaced. A lower ballot must not be chosen then: the old value would win over it.
    """
    world = World(seed=1, settings=SHORT)
    world.network.holds_cut = 0.0
    world.add("n4")
    world.run(1_500)
    world.crash("n1", "n2")
    ballot = Ballot(world.wall_ms + 30_000 << 16, 7)
    old = encode_record((Version(7, ballot.time, {}, b"old"),))
    for name, kept in (
        ("n1", Register(ballot, ballot, old)),
        ("n2", Register(ballot, NO_BALLOT, b"")),
    ):
        world.disk(name)._platter_registers[b"k"] = encode_register(kept)
    world.restart("n2")
    world.run(3_000)
    committed(world, "n3", (REPLACE, "n2", "n4"))
    world.run_until(lambda: not world.ring.moves)
    world.run(500)
    assert world.wait(world.put("k", "new", "n3", mode="strong")).written

    world.restart("n1")
    world.run(3_000)

    assert world.wait(world.get("k", "n1", mode="strong")).values == [b"new"]
