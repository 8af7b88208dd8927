"""A forced removal takes two of five owners. What was acknowledged may be with one of the three that
stay, and the other two are a majority now.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.protocol.messages import Failed, WaiveVotes
from kvnode.sim.world.world import World
from tests.harness.sim.reshaping import FORCE, committed


def thinned(mode: str) -> tuple[World, str, list[str]]:
    """Of the owners that stay only one holds the key. Returns that one, and the two others."""
    world = World(seed=1, nodes=7, n=5)
    world.network.holds_cut = 0.0
    world.run(1_000)
    holder, *others = world.owners("k")
    lacking = others[:2]
    gone = [name for name in world.names if name not in (holder, *lacking)]
    world.crash(*lacking)
    assert world.wait(world.put("k", "v", holder, mode=mode)).written
    world.crash(*gone)
    world.restart(*lacking)
    world.run(4_000)
    committed(world, holder, *((FORCE, name, "") for name in gone))
    world.run(20)
    return world, holder, lacking


@pytest.fixture(autouse=True)
def no_repair_comes_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """An exchange may bring the key in time, and nothing may rely on that."""
    monkeypatch.setattr("kvnode.core.healing.roots.Roots.on_tick", lambda *_: None)
    monkeypatch.setattr("kvnode.core.healing.differing.Differing.missed", lambda *_: None)


@pytest.mark.parametrize("mode", ["strong", "quorum"])
@pytest.mark.parametrize("restarted", [False, True])
def test_the_owners_that_stay_say_nothing_until_all_of_them_were_heard(
    mode: str, restarted: bool
) -> None:
    """The two that lack the key said that it was absent."""
    world, holder, lacking = thinned(mode)
    world.crash(holder)
    if restarted:
        world.crash(*lacking)
        world.restart(*lacking)
    world.run(config.BALLOTS_DEAD_MS + 3_000)
    assert isinstance(world.wait(world.get("k", lacking[0], mode=mode)).result, Failed)

    world.restart(holder)
    world.run_until(lambda: all(whole(world, name) for name in (holder, *lacking)))
    world.crash(holder)

    assert world.wait(world.get("k", lacking[0], mode=mode)).values == [b"v"]


def whole(world: World, name: str) -> bool:
    standing = world.node(name).local.standing
    return not standing.voteless and not standing.recovering


def test_what_one_owner_alone_holds_is_not_dropped_as_never_chosen() -> None:
    """That is right for a disk from a backup. Here the other witnesses were removed."""
    world, holder, lacking = thinned("strong")
    world.run_until(lambda: all(whole(world, name) for name in (holder, *lacking)))
    assert all(world.disk(name).accepted(b"k") for name in (holder, *lacking))


@pytest.mark.parametrize("mode", ["strong", "quorum"])
def test_an_operator_may_give_up_the_owner_that_is_not_heard(mode: str) -> None:
    """It died just after the removal, and for good."""
    world, holder, lacking = thinned(mode)
    world.crash(holder)
    world.run(config.BALLOTS_DEAD_MS)
    for name in lacking:
        world.ask(name, WaiveVotes(world.clients.next_number()))
    world.run(3_000)
    assert world.wait(world.put("k", "w", lacking[0], mode=mode)).written
