"""Healing ends: whatever made two copies differ, nodes find it by themselves within seconds, and
say so meanwhile.

The first is the example. Words: `kvnode.sim.world.world.World`.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Callable
from itertools import pairwise

import pytest

from bench.healing import SCENARIOS
from kvctl.scenarios.running import run_in_sim
from kvnode import config
from kvnode.config import Settings
from kvnode.core.healing.differing import MISSED, UNLIKE
from kvnode.core.healing.exchange import Pair
from kvnode.protocol.messages import PauseRepair, RunRepair
from kvnode.protocol.ring import partition_of
from kvnode.sim.world.world import World
from tests.harness.cases import later, some
from tests.harness.sim.repairs import RARE, fill, plant, repair, three, totals

ROUND_MS = Settings().repair_interval_ms


def five(settings: Settings = RARE, q: int = 16) -> World:
    """Five nodes that have heard of each other, and a network that loses what it cuts."""
    world = World(1, nodes=5, q=q, settings=settings)
    world.network.holds_cut = 0.0
    world.run(1_000)
    return world


def known(world: World) -> dict[tuple[str, int, str], str]:
    """Who knows to differ with whom, where and why."""
    return {
        (name, view.partition, view.peer): view.why
        for name, node in world.nodes.items()
        for view in node.node.differing.views()
    }


@pytest.mark.parametrize("scenario", some(SCENARIOS, SCENARIOS[0]), ids=["eventual", "strong"])
def test_after_two_minutes_of_seven_kinds_of_faults_all_copies_are_equal_within_20_s(
    scenario: str,
) -> None:
    """By the nodes' own means. `make bench-healing` runs it with hundreds of seeds, and on processes."""
    verdict = run_in_sim(scenario, None)
    assert len(verdict.report.faults) == 7
    assert verdict.passed, verdict.explain()


# ---- what is noted -----------------------------------------------------------------------------


def test_an_owner_that_was_slow_to_accept_a_register_is_noted_and_gets_it() -> None:
    """It was never suspected, only the way to it was cut: once the deadline is over the proposer
    knows that it may lack the value. Rounds of an hour do not help here.
    """
    world = five()
    first, _, third = world.owners("k")
    world.partition({first}, {third}, one_way=True)
    assert world.wait(world.put("k", "v", first, mode="strong")).written.acked == 2
    assert not known(world)
    world.run(1_900)
    world.heal()
    world.run(500)
    assert known(world) == {(first, partition_of(b"k", world.ring.q), third): MISSED}
    world.run(4_000)
    assert world.converged
    assert not known(world)


def test_a_write_that_was_half_done_when_its_deadline_came_is_noted() -> None:
    """One owner accepted it, nobody knows what became of it: the others are compared with that
    one.
    """
    world = five()
    first, second, third = world.owners("k")
    call = world.put("k", "v", first, mode="strong", timeout_ms=300)
    world.run_until(lambda: world.node(first).local.counters["strong_writes"] == 1)
    world.partition({first}, {second, third})
    assert world.wait(call).failed.maybe_applied
    assert {peer for _, _, peer in known(world)} == {second, third}


# ---- what nobody could note --------------------------------------------------------------------


def test_a_difference_that_nobody_noted_is_found_by_the_roots() -> None:
    """One copy lacks a key and no node knows why; the rounds take a minute."""
    world = five(Settings(), q=256)
    world.run(5_000)
    owners = world.owners("k")
    plant(world, owners[2], b"k", b"v")
    world.run(2 * ROUND_MS / config.ROOTS_A_ROUND + 1_000)
    world.run(1_000)
    assert world.converged
    plant(world, owners[0], b"k", b"later", time=5)
    world.run(2 * ROUND_MS / config.ROOTS_A_ROUND + 2_000)
    assert world.converged


def test_while_repair_is_paused_it_is_said_what_differs() -> None:
    """Found, told, and left alone until an operator lets it begin."""
    world = five(Settings())
    for name in world.names:
        world.order(name, PauseRepair(1, paused=True))
    first, second, third = world.owners("k")
    plant(world, third, b"k", b"v")
    world.run(6_000)
    partition = partition_of(b"k", world.ring.q)
    assert known(world) == {(first, partition, third): UNLIKE, (second, partition, third): UNLIKE}
    for name in world.names:
        world.order(name, PauseRepair(1, paused=False))
    world.run(5_000)
    assert world.converged
    assert not known(world)


def test_a_write_under_way_is_no_difference() -> None:
    """Copies that are written to all the time are never alike at one moment: no exchange begins for
    that.
    """
    world = three(Settings())
    before = totals(world)["exchanges"]
    for i in range(1_000):
        world.put(f"k{i % 16}", str(i), f"n{i % 3 + 1}")
        world.run(20)
    per_round = 3 * world.ring.q
    assert totals(world)["exchanges"] - before <= per_round * 20_000 / ROUND_MS + 3
    assert not known(world)


# ---- rounds ------------------------------------------------------------------------------------


@pytest.mark.parametrize("q", [256, *later(2_048)])
def test_each_pair_of_owners_is_exchanged_once_in_the_interval_whatever_q_is(
    q: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nodes with nothing to do look at their timers four times a second, and begin all that is
    due.
    """
    began: dict[tuple[str, int, str], list[float]] = defaultdict(list)
    world = World(1, nodes=5, q=q, settings=Settings())
    for name, node in world.nodes.items():

        def begin(
            pair: Pair, name: str = name, real: Callable[[Pair], None] = node.node.exchanges.begin
        ) -> None:
            began[name, *pair].append(world.now_ms)
            real(pair)

        monkeypatch.setattr(node.node.exchanges, "begin", begin)
    world.run(2 * ROUND_MS + 2_000)
    assert len(began) == 3 * q
    gaps = [later - at for times in began.values() for at, later in pairwise(times)]
    assert (
        sum(gap > 1_000 for gap in gaps) < 1.1 * 3 * q
    )  # one that was put off is begun again at once
    assert max(gaps) < ROUND_MS * 1.02


def test_an_exchange_that_was_given_up_is_begun_again_before_the_next_round() -> None:
    """Its answer was lost: not an hour later, but in seconds, and then ever less often."""
    world = three()
    fill(world, 1)
    plant(world, "n3", b"key000000", b"new", time=5)
    world.network.holds_cut = 0.0
    world.partition({"n3"}, {"n1", "n2"})
    partition = partition_of(b"key000000", world.ring.q)
    for name in world.names:
        world.order(name, RunRepair(1, partition))
    world.run(100)
    world.heal()
    world.run(15_000)
    assert world.converged


def test_exchanges_whose_messages_were_lost_keep_no_other_one_waiting() -> None:
    """A short cut swallowed the first question of two of them; they are given up after five
    seconds.
    """
    world = three()
    fill(world, 1)
    plant(world, "n3", b"key000000", b"new", time=5)
    partition = partition_of(b"key000000", world.ring.q)
    world.network.holds_cut = world.network.reports_lost = 0.0
    world.partition({"n1"}, {"n2", "n3"})
    for other in [
        p for p, owners in enumerate(world.ring.owners) if p != partition and owners[0] == 0
    ][:2]:
        world.order("n1", RunRepair(1, other))
    world.run(50)
    world.heal()
    world.order("n1", RunRepair(1, partition))
    world.run(1_500)
    assert world.converged


def test_a_leaf_with_more_keys_than_one_message_takes_is_compared_in_parts(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """All keys of one hash tag are in 64 leaves; here ten keys are too many."""
    monkeypatch.setattr(config, "EXCHANGE_KEYS_MAX", 10)
    world = three()
    keys = [key for i in range(6_400) if zlib.crc32(key := b"{tag}%d" % i) & 63 == 0]
    assert len(keys) > 50
    for i, key in enumerate(keys):
        for name in ("n1", "n2", "n3"):
            if i % 7 or name != f"n{i % 3 + 1}":
                plant(world, name, key, b"v")
    assert not world.converged
    assert repair(world)["failed"] == 0
    assert world.converged
