"""A regrouping is staged, spread, withdrawn and committed like any other change."""

from __future__ import annotations

from kvnode.protocol.messages import AskPlan, ClearStaged, Error, Failed, StageRegroup
from kvnode.protocol.requests import REGROUP_PROTOCOL
from kvnode.sim.cases.reshaping import Watch
from tests.harness.sim.reshaping import committed, filled, read_back, until_shaped


def ask(world, via, request):
    return world.ask(via, request(world.clients.next_number()))


def staged(world):
    return {ask(world, name, AskPlan).plan.regroup for name in world.nodes}


def test_six_nodes_regroup_once_and_every_key_is_there():
    world = filled(nodes=6)
    watch = Watch(world)
    assert ask(world, "n1", StageRegroup).regroup
    world.run(100)
    committed(world, "n2")
    assert ask(world, "n2", StageRegroup).error == Error.CONFLICT
    until_shaped(world)

    assert len(set(map(frozenset, world.ring.owners))) == 2
    assert staged(world) == {False}
    read_back(world, "n4")
    assert not watch.found


def test_it_outlasts_restarts_and_stays_withdrawn():
    world = filled(keys=0)
    world.crash("n2", "n3")
    ask(world, "n1", StageRegroup)
    world.crash("n1")
    world.restart("n1", "n2", "n3")
    world.run(30_000)
    assert staged(world) == {True}

    world.crash("n1")
    assert not ask(world, "n2", ClearStaged).regroup
    world.run(5_000)
    world.restart("n1")
    world.run(30_000)
    assert staged(world) == {False}


def test_it_is_refused_beside_an_older_member():
    world = filled(keys=0)
    world.node("n1").local.protocol = REGROUP_PROTOCOL - 1

    reply = ask(world, "n1", StageRegroup)
    assert isinstance(reply, Failed) and reply.error == Error.REFUSED
