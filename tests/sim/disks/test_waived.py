"""One disk is lost, and another member never comes back: an operator can go on without it, by one
command.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.messages import (
    ChangeKind,
    ClearStaged,
    ClusterReport,
    Committed,
    Done,
    Failed,
    Got,
    Status,
    WaiveVotes,
    Written,
)
from kvnode.protocol.types import NodeId
from kvnode.sim.world.world import World
from tests.harness.cases import later


def works(world: World, mode: str) -> bool:
    """Whether every node that is up reads and writes keys of many partitions."""
    return all(
        isinstance(world.wait(world.put(f"{mode}{i}", "v", via=name, mode=mode)).result, Written)
        and isinstance(world.wait(world.get(f"{mode}{i}", via=name, mode=mode)).result, Got)
        for name in world.names
        if world.node(name).up
        for i in range(8)
    )


def unsure(world: World, name: str) -> str:
    """Why a node does not count for quorum reads, as it reports."""
    told = world.ask(name, Status(world.clients.next_number(), 500))
    assert isinstance(told, ClusterReport)
    return next(r.unsure for r in told.reports if r is not None and r.id == name)


def waived(world: World, *names: str) -> None:
    """An operator gives up what is lost."""
    for name in names:
        told = world.ask(name, WaiveVotes(world.clients.next_number()))
        assert isinstance(told, Done) and told.count


@pytest.mark.parametrize("nodes", [3, *later(5)])
@pytest.mark.parametrize("kind", [ChangeKind.REPLACE, ChangeKind.LEAVE])
def test_who_died_while_another_disk_was_rebuilt_can_be_replaced(
    nodes: int, kind: ChangeKind
) -> None:
    """n1 waits for what only n3 may have; n3 cannot go, for n1 is not sure of what it would give to
    others.
    """
    world = World(1, nodes=nodes)
    world.wait(world.put("k", "v", via="n2", mode="quorum")).written  # noqa: B018
    world.run(3_000)
    world.crash("n3")
    world.wipe("n1")
    world.restart("n1")
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert world.node("n1").local.standing.recovering

    waived(world, "n1")
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert (
        not world.node("n1").local.standing.recovering and world.node("n1").node.shaping.voter.votes
    )
    new = ""
    if kind == ChangeKind.REPLACE:
        new = "n9"
        world.add(new)
        world.run(3_000)
    assert isinstance(world.reshape("n2", (kind, "n3", new)), Committed)
    world.run_until(lambda: not world.ring.moves, within_ms=120_000)
    assert not any("n3" in world.ring.owner_ids(p) for p in range(world.ring.q))
    world.run(3_000)
    assert works(world, "quorum") and works(world, "strong")
    assert world.wait(world.get("k", via="n1", mode="quorum")).values == [b"v"]


def test_a_cluster_whose_third_founder_never_came_can_go_on_without_it() -> None:
    """Both others are new, and it might remember what they were: only an operator knows that it
    never was.
    """
    world = World(1, founded=False)
    world.crash("n3")
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert not works(world, "quorum")
    for mode in ("quorum", "strong"):
        assert world.wait(world.put("k", "v", "n1", mode=mode)).failed.hint == "kvctl check"
    assert "is new" in unsure(world, "n1")
    refused = world.reshape("n1", (ChangeKind.LEAVE, "n3", ""))
    assert isinstance(refused, Failed) and refused.cause == causes.CHANGE_VOTES_LOST
    waived(world, "n1", "n2")
    world.run(1_000)
    assert works(world, "quorum") and works(world, "strong")
    assert not unsure(world, "n1")
    assert isinstance(world.reshape("n1", (ChangeKind.LEAVE, "n3", "")), Committed)


def test_who_cannot_count_yet_says_why() -> None:
    """A node that started while the others were down has lost nothing, and is not said to."""
    world = World(1)
    world.run(3_000)
    world.crash("n1", "n2", "n3")
    world.restart("n1")
    world.run(1_000)
    assert "just started" in unsure(world, "n1")
    world.restart("n2")
    world.run(1_000)
    assert not unsure(world, "n1")
    world.crash("n1")
    world.wipe("n1")
    world.restart("n1")
    world.run(1_000)
    assert "may lack" in unsure(world, "n1")


def test_who_was_to_leave_and_never_comes_back_is_let_go_by_one_command() -> None:
    """It stays listed while it may bring something. Who has places, or is up, cannot be removed
    so.
    """
    world = World(1, nodes=4)
    world.run(3_000)
    world.crash("n4")
    world.run(20_000)
    assert isinstance(world.reshape("n1", (ChangeKind.LEAVE, "n4", "")), Committed)
    assert isinstance(world.reshape("n1", (ChangeKind.FORCE_REMOVE, "n4", "")), Failed)
    world.run_until(lambda: not world.ring.moves, within_ms=120_000)
    world.run(60_000)
    assert world.ring.member(NodeId("n4")) is not None
    assert isinstance(world.reshape("n1", (ChangeKind.FORCE_REMOVE, "n3", "")), Failed)
    world.ask("n1", ClearStaged(world.clients.next_number()))

    assert isinstance(world.reshape("n1", (ChangeKind.FORCE_REMOVE, "n4", "")), Committed)

    world.run(3_000)
    assert [member.id for member in world.ring.members] == [
        "n1",
        "n2",
        "n3",
    ] and not world.ring.branch
    assert works(world, "quorum") and works(world, "strong")
