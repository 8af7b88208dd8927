"""Registers over crashes: half-done writes are finished, and lost disks cast no vote too early."""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.consensus import decode_register
from kvnode.protocol.messages import (
    ClusterReport,
    Done,
    Error,
    Failed,
    PauseRepair,
    Scan,
    Scanned,
    Status,
    WaiveVotes,
    Written,
)
from kvnode.sim.world.world import World
from tests.harness.sim.registers import accepted, counter, get, put


@pytest.fixture
def world() -> World:
    """Three nodes, every key owned by all of them, nothing wrong yet."""
    return World(seed=1)


# ---- crashes -----------------------------------------------------------------------------------


def test_a_read_completes_a_half_done_write_before_it_answers() -> None:
    """A value that one owner accepted: whoever reads it first makes a majority hold it: no one
    reads it away.
    """
    world = World(seed=1, settings=Settings(repair_interval_ms=3_600_000))
    world.network.holds_cut = 0.0
    call = put(world, "v", timeout_ms=300)
    world.run_until(lambda: counter(world, "strong_writes") == 1)
    world.partition({"n1"}, {"n2", "n3"})
    world.wait(call)
    for name in world.names:  # else it would be complete within a second or two
        world.order(name, PauseRepair(world.clients.next_number(), paused=True))
    world.heal()
    world.run(1_500)
    assert accepted(world) == [True, False, False]

    assert get(world, "n1").values == [b"v"]
    assert sum(accepted(world)) >= 2
    world.crash("n1")
    assert get(world, "n2").values == [b"v"]


def test_a_proposer_that_crashes_between_promise_and_accept_leaves_the_register_usable(
    world: World,
) -> None:
    """All have promised its ballot, nobody accepted anything: the next proposer goes above it."""
    call = put(world, "lost")
    world.run_until(lambda: b"k" in world.node("n2").local.promises.ballots)
    world.crash("n1")
    assert accepted(world) == [False] * 3

    assert isinstance(world.wait(put(world, "v", via="n2", timeout_ms=9_000)).result, Written)
    world.restart("n1")
    assert get(world, "n3").values == [b"v"]
    world.wait(call)
    assert not isinstance(call.result, Written)


def test_an_acceptor_remembers_its_promise_over_a_crash(world: World) -> None:
    """Power is cut everywhere: promises and values are where they were, and ballots go on above
    them.
    """
    world.wait(put(world, "v"))
    world.settle()
    before = {name: node.disk.accepted(b"k") for name, node in world.nodes.items()}
    world.crash("n1", "n2", "n3")
    world.restart("n1", "n2", "n3")
    assert {name: node.disk.accepted(b"k") for name, node in world.nodes.items()} == before

    world.run_until(lambda: world.voting, within_ms=200)
    assert get(world, "n2").values == [b"v"]
    assert isinstance(world.wait(put(world, "w", via="n3")).result, Written)


@pytest.mark.parametrize("waiving", [("n1",), ("n1", "n2")])
@pytest.mark.parametrize("at_once", [False, True])
def test_where_most_disks_were_lost_nobody_votes_until_an_operator_gives_up_what_they_held(
    world: World, waiving: tuple[str, ...], *, at_once: bool
) -> None:
    """What the third one has is there again: also who waives early asks it first, once old ballots
    are dead.
    """
    world.wait(put(world, "v")).written  # noqa: B018
    world.settle()
    assert all(accepted(world))
    for name in ("n1", "n2"):
        world.wipe(name)
        world.restart(name)
    rid = world.clients.next_number
    if not at_once:
        world.run(3 * config.BALLOTS_DEAD_MS)
        assert world.wait(put(world, "w", via="n3")).failed.error == Error.UNAVAILABLE
        assert isinstance(
            world.ask(
                "n3", Scan(rid=rid(), after=b"", prefix=b"", limit=10, r=2, timeout_ms=2_000)
            ),
            Failed,
        )
    for name in waiving:
        told = world.ask(name, WaiveVotes(rid()))
        assert isinstance(told, Done) and told.count == 16
    world.crash("n1")
    world.restart("n1")
    world.run(config.BALLOTS_DEAD_MS - 1_000)
    assert world.node("n1").local.standing.voteless
    world.run_until(lambda: world.voting, 2 * config.BALLOTS_DEAD_MS)
    assert [get(world, via).values for via in ("n1", "n2", "n3")] == [[b"v"]] * 3
    assert world.wait(put(world, "w")).written
    assert isinstance(
        world.ask("n3", Scan(rid=rid(), after=b"", prefix=b"", limit=10, r=2, timeout_ms=2_000)),
        Scanned,
    )
    told = world.ask("n1", Status(rid(), 1_000))
    assert isinstance(told, ClusterReport)
    assert [(r.voteless, r.waived) for r in told.reports if r is not None] == [
        (0, 16 * (name in waiving)) for name in world.names
    ]


def test_a_wiped_acceptor_casts_no_ballot_until_it_has_the_others_registers(world: World) -> None:
    """A write is on two of three, one of them loses its disk: with the third alone it must not say
    "absent".
    """
    world.partition({"n3"}, {"n1", "n2"})
    assert isinstance(world.wait(put(world, "v")).result, Written)
    world.wipe("n2")
    world.run(1_000)
    world.heal()
    world.crash("n1")
    world.restart("n2")
    world.run(100)
    assert get(world, "n3", timeout_ms=1_000).failed.error in (
        Error.UNAVAILABLE,
        Error.INDETERMINATE,
    )

    world.restart("n1")
    world.run_until(lambda: not world.node("n1").local.standing.voteless, within_ms=200)
    assert get(world, "n3", timeout_ms=5_000).values == [b"v"]
    world.run(config.BALLOTS_DEAD_MS + 10_000)
    assert not world.node("n2").local.standing.voteless
    assert decode_register(world.disk("n2").accepted(b"k")).value
    world.crash("n1")
    world.run(3_000)
    assert get(world, "n2", timeout_ms=5_000).values == [b"v"]


def test_a_wiped_acceptor_that_restarts_once_its_versions_are_back_still_has_no_votes() -> None:
    """It counts for `quorum` again, and the others took its disk for whole: so it voted, without
    its registers.
    """
    world = World(seed=1, settings=Settings(repair_interval_ms=1_000))
    world.wait(put(world, "old"))
    world.settle()
    world.partition({"n3"}, {"n1", "n2"})
    world.run(2_500)
    assert isinstance(world.wait(put(world, "new")).result, Written)
    world.wipe("n2")
    for node in world.nodes.values():
        node.node.exchanges._on_register = lambda key: None  # nor does a repair bring it to n3
    world.heal()
    world.restart("n2")
    world.run_until(
        lambda: not world.node("n2").local.standing.recovering,
        within_ms=config.BALLOTS_DEAD_MS - 5_000,
    )
    world.run(2_000)

    world.crash("n2")
    world.restart("n2")
    world.run(3_000)
    assert world.node("n2").local.standing.voteless
    world.crash("n1")
    world.run(2_500)
    assert get(world, "n3").failed.error in (Error.UNAVAILABLE, Error.INDETERMINATE)


def test_a_cluster_that_was_off_for_longer_than_the_grace_votes_at_once() -> None:
    """All were away, and crash once more as they start: no disk lost a vote, so each keeps its
    own.
    """
    world = World(seed=1, settings=Settings(grace_ms=120_000))
    world.wait(put(world, "v"))
    world.run(70_000)
    world.crash("n1", "n2", "n3")
    world.run(130_000)
    world.restart("n1", "n2", "n3")
    world.run(50)
    world.crash("n1", "n2", "n3")
    world.restart("n1", "n2", "n3")
    world.run(3_000)
    assert world.voting
    assert get(world).values == [b"v"]


def test_a_waiver_does_not_give_up_an_owner_that_was_up(world: World) -> None:
    """It dies right after the waiver, with the only copy."""
    assert world.wait(put(world, "v")).written
    world.settle()
    for name in ("n1", "n2"):
        world.wipe(name)
        world.restart(name)
    for name in ("n1", "n2"):
        assert world.ask(name, WaiveVotes(world.clients.next_number())).count == 16
    world.crash("n3")
    world.run(2 * config.BALLOTS_DEAD_MS)
    assert get(world, "n1").failed.error == Error.UNAVAILABLE

    world.restart("n3")
    world.run_until(lambda: world.voting, 2 * config.BALLOTS_DEAD_MS)
    assert get(world, "n1").values == [b"v"]
