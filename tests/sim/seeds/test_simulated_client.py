"""The blocking client of a simulated cluster goes by simulated time, so that its runs replay."""

import pytest

from kvctl.client.errors import KvError
from kvctl.scenarios.blocking import SimClient
from kvnode.protocol import messages as m
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.world import World


def ask(admin):
    with pytest.raises(KvError):
        admin.ask(m.Explained, lambda rid, ms: m.Explain(rid, b"k", ms, 0), timeout=1)


def ask_each(admin):
    outcomes = admin.ask_each(lambda rid, _: m.Events(rid, 0), timeout=1)
    assert [isinstance(each, KvError) for each in outcomes.values()] == [True] * 3


@pytest.mark.parametrize("request_of", [ask, ask_each])
def test_a_request_to_silent_nodes_ends_after_its_timeout_in_simulated_time(request_of):
    world = World(1, nodes=3)
    admin = SimClient(world).admin
    admin.ring()
    for name in world.names:
        world.pause(name)
    began = world.now_ms
    world.timeline.after(tenths(2_000), pytest.fail, "the request goes on after its timeout")
    request_of(admin)
    assert world.now_ms - began >= 900
