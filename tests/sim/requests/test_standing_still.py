"""The real client in the simulated world: nodes that are up, and stand still for a moment in turn."""

from __future__ import annotations

from kvctl.scenarios.sessions import SimSessions
from kvnode.sim.world.world import World


def test_a_read_after_a_restart_needs_no_owner_that_is_awake_all_the_time() -> None:
    """Two of three owners run at each moment that counts. The first one stands still for so long
    that the client goes on to the next; those stand still then, and the first one answers.
    """
    world = World(1)
    world.wait(world.put("k", "v", via="n1"))
    world.settle()
    world.crash(*world.names)
    world.restart(*world.names)
    world.native = SimSessions(world)
    world.wait(world.get("other", via=""))
    world.run(1_000)
    first, second, third = world.owners("k")

    world.pause(first)
    call = world.get("k", via="")
    world.run(100)
    world.pause(second)
    world.run(700)
    assert not call.done()
    world.resume(first)
    world.run(200)
    world.pause(third)

    assert world.wait(call).values == [b"v"]
