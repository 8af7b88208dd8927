"""A cluster that changes its shape, in the simulator: joined, left, replaced, cut in two, crashed
half-way.

The first test is how it goes. The others each break one part of it on purpose, named after the
claim that holds.
"""

from __future__ import annotations

import pytest

from kvctl.scenarios.simulating import run
from kvnode.config import Settings
from kvnode.protocol import causes
from kvnode.protocol.events import HINTS_DELIVERED, NODE_REMOVED
from kvnode.protocol.messages import (
    Error,
    Failed,
    StageChange,
    StagedNow,
    ThrottleHints,
    Written,
)
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.reshaping import Watch
from kvnode.sim.presets import draw
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.events import emitted, says
from tests.harness.sim.reshaping import (
    FORCE,
    JOIN,
    KEYS,
    LEAVE,
    committed,
    filled,
    n2_replaced,
    outside,
    read_back,
    until_shaped,
)

# ---- how it goes -------------------------------------------------------------------------------


def test_a_node_joins_and_leaves_again_and_every_key_is_there() -> None:
    """Outside it owns nothing; once a plan is committed it takes its share, the least there is;
    then it goes.
    """
    world = filled()
    watch = Watch(world)
    outside(world, "n4")
    assert world.ring.epoch == 1
    assert world.ring.member(NodeId("n4")) is None

    committed(world, "n2", (JOIN, "n4", ""))
    until_shaped(world)
    assert [world.ring.places(name) for name in world.nodes] == [(12, 4)] * 4
    read_back(world, "n4")

    committed(world, "n3", (LEAVE, "n4", ""))
    world.run_until(lambda: not world.node("n4").up, 120_000)
    until_shaped(world)
    assert "n4" in world.node("n4").why_down
    assert [world.ring.places(name)[0] for name in ("n1", "n2", "n3")] == [16, 16, 16]
    read_back(world, "n1")
    assert not watch.found
    assert not world.violations()


def test_a_dead_node_is_replaced_and_is_told_so_when_it_comes_back() -> None:
    """Whole partitions from the owners that are left; its old data is served to nobody."""
    world = n2_replaced()
    assert world.ring.member(NodeId("n2")) is None
    assert world.ring.places(NodeId("n5"))[0] == 12
    read_back(world, "n5")

    world.restart("n2")
    world.run_until(lambda: not world.node("n2").up, 10_000)
    assert says(world.node("n2").why_down, NODE_REMOVED)
    assert not world.violations()


def test_a_removed_node_on_a_new_disk_that_reaches_nobody_decides_nothing_and_is_waited_for_by_nobody():
    """It does not even know that it was removed (seeds 5108003, 5108022: the judge waited for its
    votes).
    """
    world = n2_replaced()

    world.wipe("n2")
    world.partition(["n2"], ["n1", "n3", "n4", "n5"])
    world.restart("n2")
    world.run(10_000)
    assert world.node("n2").node.ring.epoch == 1
    assert world.node("n2").local.standing.voteless
    for mode in ("quorum", "strong"):
        for i in range(8):
            assert isinstance(
                world.wait(world.put(f"k{i}", "ghost", via="n2", mode=mode)).result, Failed
            )
    alone = world.wait(world.put("k1", "ghost", via="n2", w=1))
    assert alone.failed.error == Error.REFUSED, "nobody would ever see it"
    assert alone.failed.cause == causes.DISK_UNCONFIRMED
    world.converge()
    assert world.voting

    world.heal()
    world.run_until(lambda: not world.node("n2").up, 10_000)
    read_back(world, "n5")
    assert not world.violations()


# ---- who may join ------------------------------------------------------------------------------


def test_who_is_not_up_and_empty_does_not_join() -> None:
    """A plan adds only nodes that are there."""
    world = filled()
    told = world.ask("n1", StageChange(world.clients.next_number(), JOIN, NodeId("n9")))
    assert isinstance(told, Failed) and told.cause == causes.UNKNOWN_NODE

    outside(world, "n4")
    told = world.ask("n1", StageChange(world.clients.next_number(), JOIN, NodeId("n4")))
    assert isinstance(told, StagedNow) and len(told.changes) == 1
    world.crash("n4")
    world.run(6_000)
    told = world.reshape("n1")
    assert (
        isinstance(told, Failed)
        and told.error == Error.REFUSED
        and told.cause == causes.JOINER_DOWN
    )


def test_a_node_outside_answers_no_client_and_is_owed_nothing() -> None:
    """Known, and that is all."""
    world = filled()
    outside(world, "n4")
    assert world.wait(world.get("k1", via="n4")).failed.error == Error.REFUSED
    assert world.wait(world.put("k1", "x", via="n4")).failed.error == Error.REFUSED
    assert not world.node("n4").disk.keys


# ---- leaving, and worse ------------------------------------------------------------------------


def test_a_node_leaves_only_when_it_keeps_no_hint() -> None:
    """It was trusted with something: first that is delivered, though all it owned has moved long
    since.
    """
    world = filled(nodes=5)
    world.crash("n2")
    world.run(4_000)
    calls = [world.put(f"h{i}", "v", via=f"n{i % 3 + 3}", client=f"c{i}") for i in range(300)]
    for call in calls:
        assert world.wait(call).written
    keeper = max(set(world.names) - {"n2"}, key=lambda name: len(world.node(name).disk.hinted))
    world.order(keeper, ThrottleHints(world.clients.next_number(), 1))
    world.restart("n2")
    world.run(1_000)
    committed(world, next(n for n in world.names if n != keeper), (LEAVE, keeper, ""))

    world.run_until(lambda: not world.ring.moves)
    world.run(5_000)
    assert world.node(keeper).disk.hinted
    assert world.ring.member(NodeId(keeper)) is not None, "it keeps hints"

    world.order(keeper, ThrottleHints(world.clients.next_number(), 1_000))
    world.run_until(lambda: world.ring.member(NodeId(keeper)) is None, 120_000)
    assert not world.node(keeper).disk.hinted
    until_shaped(world)


def test_hints_that_a_leaving_node_hands_to_another_do_not_count_as_delivered() -> None:
    world = filled(nodes=6)
    world.crash("n2")
    world.run(4_000)
    calls = [world.put(f"h{i}", "v", via="n1", client=f"c{i}") for i in range(60)]
    for call in calls:
        assert world.wait(call).written
    keeper = max(("n3", "n4", "n5", "n6"), key=lambda name: len(world.node(name).disk.hinted))
    leaving = world.node(keeper)
    assert leaving.disk.hinted
    committed(world, "n1", (LEAVE, keeper, ""))

    world.run_until(lambda: not leaving.disk.hinted, 120_000)
    assert world.hinted
    assert leaving.local.counters["hints_delivered"] == 0
    assert not emitted(leaving.local, HINTS_DELIVERED)


def test_a_lost_majority_is_removed_by_force_and_what_is_left_serves() -> None:
    """Guarded: refused while a majority can be reached; then a new branch begins, and the others
    are strangers.
    """
    world = filled(nodes=5)
    told = world.reshape("n1", (FORCE, "n5", ""))
    assert isinstance(told, Failed) and told.cause == causes.FORCE_WITH_MAJORITY
    world.crash("n3", "n4", "n5")
    world.run(5_000)
    changes = [(FORCE, name, "") for name in ("n3", "n4", "n5")]
    committed(world, "n1", *changes)
    world.run(20_000)
    for name in ("n1", "n2"):
        assert world.node(name).node.ring.branch
        assert [m.id for m in world.node(name).node.ring.members] == ["n1", "n2"]
    survivors = [
        f"k{i}" for i in range(KEYS) if world.wait(world.get(f"k{i}", via="n1", r=1)).values
    ]
    assert len(survivors) > KEYS // 2
    assert isinstance(world.wait(world.put("new", "v", via="n2", mode="quorum")).result, Written)

    world.restart("n3")
    world.run_until(lambda: not world.node("n3").up, 20_000)
    assert says(world.node("n3").why_down, NODE_REMOVED)


# ---- other numbers of owners -------------------------------------------------------------------


def test_a_cluster_of_one_grows_to_three_and_shrinks_to_one_again() -> None:
    """As many owners as there are members, up to n: each step brings them all that was
    acknowledged.
    """
    world = filled(nodes=1, settings=Settings(), keys=20)
    watch = Watch(world)
    for number, name in enumerate(("n2", "n3", "n4"), 2):
        outside(world, name)
        committed(world, "n1", (JOIN, name, ""))
        until_shaped(world)
        assert {len(owners) for owners in world.ring.owners} == {min(3, number)}
        read_back(world, name, 20)
    for number, name in ((3, "n1"), (2, "n4"), (1, "n2")):
        committed(world, "n3", (LEAVE, name, ""))
        world.run_until(lambda: not world.node(name).up, 120_000)  # noqa: B023
        until_shaped(world)
        assert {len(owners) for owners in world.ring.owners} == {min(3, number)}
        read_back(world, "n3", 20)
    assert not watch.found


def test_of_what_three_owners_acknowledged_there_are_two_copies_once_two_members_are_left() -> None:
    """The operator is warned; the watch then asks for no third, and for none less (seed
    7006017).
    """
    world = filled(nodes=4, keys=0)
    watch = Watch(world)
    world.wait(world.put("k1", "three", via="n1", w=3)).written  # noqa: B018
    committed(world, "n1", (LEAVE, "n3", ""), (LEAVE, "n4", ""))
    world.run_until(lambda: len(world.ring.members) == 2)
    watch.look()
    assert not watch.found
    world.wipe("n2")
    watch.look()
    assert [violation.key for violation in watch.found] == [b"k1"]


def test_registers_move_as_they_were_accepted() -> None:
    """Mode strong, across a join and the leaving of a first member: each register has the value
    written last.
    """
    world = World(5, nodes=3)
    world.run(1_000)
    for i in range(20):
        world.wait(world.put(f"r{i}", f"v{i}", via="n1", mode="strong")).written  # noqa: B018
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    for i in range(20):
        world.wait(world.put(f"r{i}", f"w{i}", via="n2", mode="strong")).written  # noqa: B018
    until_shaped(world)
    committed(world, "n2", (LEAVE, "n1", ""))
    world.run_until(lambda: not world.node("n1").up, 120_000)
    for i in range(20):
        call = world.wait(world.get(f"r{i}", via="n4", mode="strong", timeout_ms=4_000))
        assert call.values == [b"w%d" % i], call.result


# ---- seeds -------------------------------------------------------------------------------------


def test_a_forwarded_put_that_counted_as_lost_is_not_done_after_its_retry() -> None:
    """It is asked of the next owner, and acknowledged: the first try would bury what came since
    (seed 208).
    """
    world = World(1, nodes=5)
    world.run(1_000)
    owners, via = world.owners("k"), world.stranger("k")
    world.network.reports_lost, world.network.keeps = 1.0, 1.0
    world.crash(owners[0])
    call = world.put("k", "v", via=via)
    world.run(20)
    world.restart(owners[0])
    written = world.wait(call).written
    world.run(2_000)
    shown = world.wait(world.get("k", via=owners[1], r=3)).record
    assert [(v.actor, v.time) for v in shown] == [(written.actor, written.time)], (
        "it was made twice"
    )


@pytest.mark.parametrize(("seed", "mode"), [(1, "strong"), *later((2, "eventual"), (4, "quorum"))])
def test_a_hostile_minute_of_constant_change_keeps_every_promise(seed: int, mode: str) -> None:
    """Nodes join, leave and are replaced while everything breaks. More seeds: kvctl simulate
    --reshape.
    """
    report = run(draw(seed, "hostile", nodes=4, minutes=1, mode=mode, reshape=True))
    assert report.passed, report.judgement.violations[:3]
    assert sum(report.changes.values()) > 0
