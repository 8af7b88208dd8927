"""A disk that is lost takes its ring along. Its node may come back among members that have missed a
flip, and must not help them to go on with the old owners.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.protocol.messages import Got
from kvnode.protocol.ring import partition_of
from kvnode.sim.world.world import World
from tests.harness.sim.reshaping import JOIN, REPLACE, committed

MODES = ("quorum", "strong")


@pytest.fixture(autouse=True)
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ballots live for half a second, so that nobody waits for long until they are dead."""
    monkeypatch.setattr(config, "BALLOT_LIFE_MS", 500)
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 1_000)


def split(world: World, *side: str) -> None:
    """These nodes reach each other, and nobody else."""
    world.heal()
    world.partition(side, world.nodes.keys() - {*side})


def stale(world: World, tag: str, via: str) -> list[str]:
    """The modes in which a read misses what was acknowledged."""
    reads = {mode: world.wait(world.get(tag + mode, via, mode=mode)) for mode in MODES}
    return [m for m, read in reads.items() if isinstance(read.result, Got) and not read.values]


@pytest.mark.parametrize("whose", ["owner", "taker"])
def test_a_new_disk_does_not_go_by_owners_that_have_missed_a_flip(whose: str) -> None:
    """The source and the second owner are cut off just before the flip. The first owner and the taker
    acknowledge writes. One of them loses its disk, and comes back on the other side.
    """
    world = World(seed=1, nodes=4, settings=Settings(deadline_ms=300, write_deadline_ms=600))
    world.network.holds_cut = 0.0
    world.add("n5")
    world.run(600)
    committed(world, "n1", (JOIN, "n5", ""))
    taker = world.node("n5").node.shaping.taking
    world.run_until(lambda: taker.timed and not taker.left)
    routes = world.node("n5").local.routes
    at, source = next((p, s.lost) for p, s in routes.pending.items() if s.lost not in (None, "n1"))
    first, second = sorted({*routes.owners[at]} - {source})
    tag = next(f"{{{i}}}" for i in range(99) if partition_of(b"%d" % i, 16) == at)
    split(world, second, source)
    world.run_until(lambda: not world.ring.moves)
    world.run(50)
    assert all(world.wait(world.put(tag + m, "v", first, mode=m)).written for m in MODES)

    wiped = first if whose == "owner" else "n5"
    world.wipe(wiped)
    split(world, second, source, wiped)
    world.restart(wiped)
    world.run(2_800)
    assert not stale(world, tag, second)

    world.crash(*{first, "n5"} - {wiped})
    world.heal()
    world.run(600)
    assert not stale(world, tag, second)


def test_owners_that_never_met_a_member_do_not_vouch_for_its_new_disk() -> None:
    """n1 and n2 acknowledge writes. While n1 is down, n4 and n5 replace n2 and n3. They remember no
    disk of n1, and that does not mean that it never had one.
    """
    world = World(seed=1, settings=Settings(deadline_ms=300, write_deadline_ms=600))
    world.network.holds_cut = 0.0
    world.add("n4")
    world.add("n5")
    world.run(600)
    split(world, "n3")
    assert all(world.wait(world.put(mode, "v", "n1", mode=mode)).written for mode in MODES)
    world.wipe("n1")
    world.heal()
    committed(world, "n2", (REPLACE, "n2", "n4"), (REPLACE, "n3", "n5"))
    world.run_until(lambda: not world.node("n2").up and not world.node("n3").up)
    world.run(20)
    (holder,) = (name for name in ("n4", "n5") if world.disk(name).accepted(b"strong"))
    world.partition({"n4"}, {"n5"})
    world.restart("n1")
    world.run_until(lambda: world.node("n1").node._tenures._settled)
    world.run(50)
    world.crash(holder)
    assert not stale(world, "", "n1")
