"""A plan gives members new racks."""

from __future__ import annotations

from kvnode.protocol.messages import AskPlan, CommitPlan, Committed, Error
from tests.harness.sim.reshaping import filled, read_back, until_shaped


def test_the_copies_follow_the_new_racks_and_no_key_is_lost():
    world = filled(nodes=4)
    rid, racks = world.clients.next_number, (("n1", "a"), ("n2", "a"), ("n3", "b"), ("n4", "c"))
    plan = world.ask("n1", AskPlan(rid(), racks)).plan
    assert world.ask("n2", CommitPlan(rid(), plan.id, 10_000)).error == Error.CONFLICT
    assert isinstance(world.ask("n2", CommitPlan(rid(), plan.id, 10_000, racks)), Committed)
    until_shaped(world)
    for owners in world.ring.owners:
        assert sorted(world.ring.members[i].rack for i in owners) == ["a", "b", "c"]
    read_back(world, "n3")
