"""A cluster that changes its shape has one ring an epoch, whoever proposes it and whoever dies."""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.messages import (
    AskPlan,
    ClearStaged,
    CommitPlan,
    Committed,
    Error,
    Failed,
    Planned,
    StageChange,
    StagedNow,
)
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.reshaping import Watch
from kvnode.sim.world.world import World
from tests.harness.cases import some
from tests.harness.sim.reshaping import (
    FORCE,
    JOIN,
    LEAVE,
    committed,
    filled,
    outside,
    read_back,
    until_shaped,
)

# ---- one ring an epoch -------------------------------------------------------------------------


def test_of_two_plans_committed_at_once_one_is_chosen() -> None:
    """Two operators, two plans, one epoch: the other is told."""
    for seed in range(1, 9):
        world = filled(seed, nodes=5, keys=4)
        outside(world, "n6")
        watch = Watch(world)
        rid = world.clients.next_number
        plans = []
        for via, kind, node in (("n1", JOIN, "n6"), ("n5", LEAVE, "n2")):
            world.partition(
                [via], [n for n in world.names if n != via]
            )  # so that they know of one change each
            assert isinstance(world.ask(via, StageChange(rid(), kind, NodeId(node))), StagedNow)
            planned = world.ask(via, AskPlan(rid()))
            assert isinstance(planned, Planned)
            plans.append((via, planned.plan.id))
            world.heal()
        told: list[object] = []
        for via, plan in plans:
            world.clients.question(
                b"op" + via.encode(), NodeId(via), CommitPlan(rid(), plan, 8_000), told.append
            )
        world.run_until(lambda: len(told) == 2, 20_000)  # noqa: B023
        chosen = [one for one in told if isinstance(one, Committed)]
        assert len(chosen) <= 1, f"seed {seed}: {told}"
        until_shaped(world)
        assert not watch.found


def test_a_commit_is_put_off_until_the_new_node_holds_the_last_ring() -> None:
    """It is told the error after which a client asks again by itself, and soon it is accepted."""
    world = filled(nodes=4, keys=4)
    outside(world, "n5")
    committed(world, "n1", (LEAVE, "n4", ""))
    until_shaped(world)

    told = world.reshape("n1", (JOIN, "n5", ""))

    assert (
        isinstance(told, Failed) and told.cause == causes.JOINER_BEHIND and "n5" in told.sentence
    ), told
    assert (told.error, told.maybe_applied) == (Error.OVERLOADED, False)
    world.run(3 * config.KNOCK_MS)
    committed(world, "n1")


def test_a_minority_installs_no_ring_and_is_told_how_many_it_needs() -> None:
    """Two of five are cut off; the three others go on."""
    world = filled(nodes=5)
    outside(world, "n6")
    world.partition(["n1", "n2"], ["n3", "n4", "n5", "n6"])
    world.run(4_000)
    told = world.reshape("n1", (LEAVE, "n5", ""))
    assert isinstance(told, Failed) and told.error == Error.UNAVAILABLE
    assert (
        causes.CHANGE_NEEDS_MAJORITY(node="", reachable=2, members=5, need=3).sentence
        in told.sentence
    )
    assert "start n3, n4, n5" in told.hint and "kvctl cluster force-remove" in told.hint

    committed(world, "n3", (JOIN, "n6", ""))
    world.run(3_000)
    assert world.node("n1").node.ring.epoch == 1
    world.heal()
    until_shaped(world)
    assert world.ring.member(NodeId("n5")) is not None
    read_back(world, "n1")


@pytest.mark.parametrize("messages", some(range(1, 40), *range(2, 40, 6)))
def test_whoever_proposes_may_die_at_any_message(messages: int) -> None:
    """The ring of the next epoch is chosen or not, by all alike; what is pending is finished by
    others.
    """
    world = filled(messages, keys=6)
    watch = Watch(world)
    outside(world, "n4")
    rid = world.clients.next_number
    assert isinstance(world.ask("n1", StageChange(rid(), JOIN, NodeId("n4"))), StagedNow)
    planned = world.ask("n1", AskPlan(rid()))
    assert isinstance(planned, Planned)
    world.clients.question(
        b"op", NodeId("n1"), CommitPlan(rid(), planned.plan.id, 5_000), lambda _: None
    )
    for _ in range(messages * 3):
        world.timeline.step()
    world.crash("n1")
    world.run(8_000)
    world.restart("n1")
    world.run(8_000)
    if world.ring.member(NodeId("n4")) is None:
        world.reshape("n2")
    until_shaped(world)
    assert world.ring.member(NodeId("n4")) is not None
    read_back(world, "n4", 6)
    assert not watch.found


def test_a_wiped_member_casts_no_vote_on_a_ring_before_old_ballots_are_dead_and_others_told_theirs():
    """It may have promised something that it does not know any more."""
    world = World(3, nodes=5, founded=False)
    world.run(3_000)
    world.wipe("n2")
    world.restart("n2")
    world.run(config.BALLOTS_DEAD_MS - 1_000)
    assert not world.node("n2").node.shaping.voter.votes
    world.crash("n4", "n5")
    world.run(5_000)
    assert not world.node("n2").node.shaping.voter.votes, "two of four others are no majority"
    world.restart("n5")
    world.run_until(lambda: world.node("n2").node.shaping.voter.votes, 5_000)


def test_where_most_disks_are_new_the_operator_is_told_the_way_out_and_it_is_one() -> None:
    """Nobody can say what they voted: no ring is chosen. They are stopped and removed; what is left
    goes on.
    """
    world = World(3, nodes=3, founded=False)
    world.run(3_000)
    for i in range(6):
        world.wait(world.put(f"k{i}", f"v{i}", via="n1", w=3)).written  # noqa: B018
    world.wipe("n2")
    world.wipe("n3")
    world.restart("n2", "n3")
    world.run(5_000)
    outside(world, "n4")
    told = world.reshape("n1", (JOIN, "n4", ""))
    assert isinstance(told, Failed) and told.error == Error.INDETERMINATE
    assert told.failure == causes.CHANGE_VOTES_LOST(need=2, nodes="n2, n3")

    world.ask("n1", ClearStaged(world.clients.next_number()))
    world.crash("n2", "n3")
    world.run(5_000)
    committed(world, "n1", (FORCE, "n2", ""), (FORCE, "n3", ""))
    world.run(5_000)
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)
    read_back(world, "n4", 6)
