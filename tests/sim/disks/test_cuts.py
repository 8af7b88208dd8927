"""A disk that lost the end of what it acknowledged, below durability `fsync`, in the simulator."""

from __future__ import annotations

from kvnode.core.values.store import CUT
from kvnode.protocol.messages import Error
from kvnode.sim.world.world import World


def test_a_node_that_may_have_lost_its_end_counts_for_no_quorum_read_until_it_has_exchanged():
    """A write is on two of three; one of them loses it with the power: with the third it must not
    say "absent".
    """
    world = World(seed=1)
    world.run(1_000)
    world.crash("n3")
    world.run(3_000)
    assert world.wait(world.put("k", "v", via="n1", mode="quorum")).written
    world.settle()
    world.crash("n1", "n2")
    disk = world.disk("n2")
    del disk._platter[b"k"]
    disk._platter_facts[CUT] = b"2"
    world.restart("n2", "n3")
    world.run(5_000)
    assert world.wait(world.get("k", via="n3", mode="quorum")).failed.error == Error.UNAVAILABLE
    assert not world.node("n2").local.standing.voteless, "votes are synced at every durability"

    world.restart("n1")
    world.run_until(lambda: not world.node("n2").local.standing.recovering)
    world.crash("n1")
    world.run(3_000)
    assert world.wait(world.get("k", via="n3", mode="quorum")).values == [b"v"]
    world.restart("n1")
    world.crash("n2")
    world.restart("n2")
    world.run(2_000)
    assert not world.node("n2").local.standing.recovering, "that end is known by now"
