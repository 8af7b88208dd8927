"""Every background task follows the budget, and an operator can raise that while it runs."""

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.budget import Background, Budget
from kvnode.protocol import messages as m
from tests.harness.sim.reshaping import committed, filled, outside, until_shaped


def hints(world):
    world.partition({"n3"}, {"n1", "n2"})
    world.wait(world.put("k", "v", via="n1"))
    world.run_until(lambda: bool(world.node("n1").node.hints.views()))
    world.heal()
    return lambda: not world.node("n1").node.hints.views()


def exchange(world):
    hints(world)
    world.order("n1", m.DropHints(1, "n3"))
    world.run(1_000)
    world.order("n1", m.RunRepair(1, -1))
    return lambda: bool(world.disk("n3").holds(b"k"))


def register(world):
    world.partition({"n3"}, {"n1", "n2"})
    world.wait(world.put("k", "v", via="n1", mode="strong"))
    world.run(12_000)
    world.heal()
    world.run(1_000)
    world.node("n1").node._registering.repair.want(b"k")
    return lambda: bool(world.disk("n3").register(b"k"))


def scrub(world):
    world.order("n1", m.RunScrub(1))
    return lambda: not world.node("n1").node.report().damage.scrub_ordered


def cleanup(world):
    outside(world, "n4")
    committed(world, "n1", (m.ChangeKind.JOIN, "n4", ""))
    world.run_until(lambda: not world.ring.moves)
    return lambda: world.node("n1").local.counters["partitions_dropped"] > 0


@pytest.mark.parametrize(
    ("begin", "held"),
    [
        (hints, {Background.HINTS}),
        (exchange, {Background.HINTS, Background.REPAIR}),
        (register, {Background.REPAIR}),
        (scrub, {Background.SCRUB}),
        (cleanup, {Background.CLEANUP}),
    ],
)
def test_a_task_waits_for_its_slices(begin, held, monkeypatch):
    world = filled(settings=Settings())
    with monkeypatch.context() as patch:
        patch.setattr(Budget, "admits", lambda _, task: task not in held)
        done = begin(world)
        world.run(6_000)
        assert not done()
    world.run_until(done)


@pytest.mark.parametrize(("dead", "task"), [(False, Background.MOVE), (True, Background.REFILL)])
def test_the_replacement_of_a_dead_node_counts_as_a_refill(dead, task, monkeypatch):
    world, asked = filled(settings=Settings()), set()
    outside(world, "n4")
    if dead:
        world.crash("n3")
        world.run(5_000)
    source = world.node("n1" if dead else "n3")
    monkeypatch.setattr(source.local.budget, "share", lambda task: asked.add(task) or 1)
    committed(world, "n1", (m.ChangeKind.REPLACE, "n3", "n4"))
    world.run_until(lambda: not world.ring.moves)
    assert asked == {task}


def test_an_operator_raises_the_share_of_a_file_that_is_being_made(monkeypatch):
    monkeypatch.setattr(config, "CLIENTS_REQUESTS", 0)
    monkeypatch.setattr(config, "BUDGET_SHARE_OF_IDLE", 0)
    world = filled(settings=Settings())
    outside(world, "n4")
    world.disk("n3").job_commits = 500
    committed(world, "n1", (m.ChangeKind.REPLACE, "n3", "n4"))
    exports = world.node("n3").node.transfers.source.exports
    world.run_until(lambda: bool(exports))
    job = exports[0].job
    assert job.share == pytest.approx(0.2)

    world.order("n3", m.SetBudget(1, 90))
    world.run(2 * config.SLOW_TICK_MS)
    assert job.share == pytest.approx(0.9)
    world.disk("n3").job_commits = 1
    until_shaped(world)


def test_a_peer_that_puts_off_all_exchanges_is_asked_seldom(monkeypatch):
    world, asked = filled(settings=Settings()), []
    world.order("n3", m.PauseRepair(1, True))
    with monkeypatch.context() as patch:
        responder = world.node("n3").node._answering
        patch.setattr(responder, "_busy", lambda sender, _: asked.append(sender) or True)
        world.order("n1", m.RunRepair(1, -1))
        world.run(5_000)
    assert 5 <= asked.count("n1") <= 6 * (config.EXCHANGES_PUT_OFF_MAX + 1)
    world.run_until(lambda: world.node("n1").node.rounds.quiet)


def test_a_source_cleans_up_only_once_its_files_have_had_time_to_be_stored():
    world = filled(settings=Settings())
    outside(world, "n4")
    outside(world, "n5")
    world.disk("n5").job_commits = 10**9
    committed(world, "n1", (m.ChangeKind.JOIN, "n4", ""), (m.ChangeKind.JOIN, "n5", ""))
    source = world.node("n1").local
    held = len(source.routes.held)
    world.run_until(lambda: len(source.routes.held) < held)
    world.run((config.TRANSFER_STORING_MS - config.FLIP_GATHER_MS) // 2)
    assert not source.counters["partitions_dropped"]

    world.run_until(lambda: source.counters["partitions_dropped"] > 0)
    assert world.ring.moves, "a move that is stuck does not keep the disk full"
