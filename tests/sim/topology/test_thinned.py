"""A forced removal takes two of five owners. What was acknowledged may be with one of the three that
stay, and the other two are a majority now.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.core.transfer.source import Source
from kvnode.protocol.messages import Failed, WaiveVotes
from kvnode.protocol.refusals import BUSY
from kvnode.protocol.replication import ReplicaRefused
from kvnode.sim.world.world import World
from tests.harness.sim.reshaping import FORCE, committed


def thinned(mode: str, *, waived: bool = False) -> tuple[World, str, list[str]]:
    """Of the owners that stay only one holds the key. Returns that one, and the two others.

    waived: that one was down once before, and an operator gave it up then.
    """
    world = World(seed=1, nodes=7, n=5)
    world.network.holds_cut = 0.0
    world.run(1_000)
    holder, *others = world.owners("k")
    lacking = others[:2]
    gone = [name for name in world.names if name not in (holder, *lacking)]
    if waived:
        world.crash(holder)
        world.run(4_000)
        waive(world, lacking)
        world.restart(holder)
        world.run(3_000)
    world.partition(lacking, [holder, *gone])
    world.run(3_000)
    assert world.wait(world.put("k", "v", holder, mode=mode)).written
    world.crash(*gone)
    world.heal()
    world.run(4_000)
    committed(world, holder, *((FORCE, name, "") for name in gone))
    world.run(20)
    return world, holder, lacking


def waive(world: World, names: list[str]) -> None:
    for name in names:
        world.ask(name, WaiveVotes(world.clients.next_number()))


def whole(world: World, name: str) -> bool:
    standing = world.node(name).local.standing
    return not standing.voteless and not standing.recovering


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


@pytest.mark.parametrize("restored", [False, True])
def test_what_one_owner_alone_holds_is_not_dropped_as_never_chosen(restored, monkeypatch):
    """That two owners lack it proves nothing: the other witnesses were removed. They copy from the
    holder only once it has heard them, or they would not lack it any more.
    """
    copy, late = Source.on_ask_file, set()

    def last(source, sender, ask):
        if source._local.me in late and source._local.standing.voteless:
            source._outbox.send(sender, ReplicaRefused(ask.rid, BUSY))
        else:
            copy(source, sender, ask)

    monkeypatch.setattr(Source, "on_ask_file", last)
    monkeypatch.setattr("kvnode.core.registers.repair.RegisterRepair.want", lambda *_, **__: None)
    world, holder, lacking = thinned("strong")
    late.add(holder)
    if restored:
        backup = world.backup(holder)
        world.crash(holder)
        world.restart(holder)
        world.run(1_000)
        world.restore(holder, backup)
        world.restart(holder)
        world.run(1_000)
    world.run_until(lambda: all(whole(world, name) for name in (holder, *lacking)))
    world.settle()
    assert all(world.disk(name).accepted(b"k") for name in (holder, *lacking))


@pytest.mark.parametrize("mode", ["strong", "quorum"])
def test_an_operator_may_give_up_the_owner_that_is_not_heard(mode: str) -> None:
    """It died just after the removal, and for good."""
    world, holder, lacking = thinned(mode)
    world.crash(holder)
    world.run(config.BALLOTS_DEAD_MS)
    waive(world, lacking)
    world.run(3_000)
    assert world.wait(world.put("k", "w", lacking[0], mode=mode)).written


def test_a_waiver_from_before_the_removal_gives_up_nothing() -> None:
    """It was about another loss, and the owner that it named came back."""
    world, holder, lacking = thinned("quorum", waived=True)
    world.crash(holder)
    world.partition(lacking[:1], lacking[1:])  # so that they exchange once the holder is down
    world.run(4_000)
    world.heal()
    world.run(8_000)
    assert isinstance(world.wait(world.get("k", lacking[0], mode="quorum")).result, Failed)
