"""One ring an epoch: whatever is lost, late or restored, no two members ever hold different
ones.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.config import Settings
from kvnode.core.topology.decree import Decree
from kvnode.core.topology.heldring import BEFORE, RING
from kvnode.protocol.messages import (
    AskRing,
    ChangeKind,
    Committed,
    DecreeAccept,
    DecreePrepare,
    RingTold,
)
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NodeId
from kvnode.sim.world.world import World
from tests.harness.cases import later, many, some
from tests.harness.core.hand import N2, N3, Hand
from tests.harness.sim.stories import FIVE

LOSSY = (RingTold, DecreePrepare, DecreeAccept)


class Rings:
    """A world whose members propose rings that differ, over links that lose what they are told
    to.
    """

    def __init__(self, seed: int, nodes: int) -> None:
        self.world = World(seed, nodes=nodes, founded=False)
        self.world.network.holds_cut = self.world.network.reports_lost = 0.0
        self.lost: set[tuple[type, str, str]] = set()
        """Kind, from, to."""
        self.chosen: list[str] = []
        for name in self.world.names:
            self.arm(name)

    def arm(self, name: str) -> None:
        """Have a node that has just booted lose messages, too."""
        table = self.world.node(name).node._from_node
        for kind in LOSSY:
            table[kind] = self._losing(kind, name, table[kind])

    def _losing(
        self, kind: type, name: str, act: Callable[[Any, Any], object]
    ) -> Callable[[Any, Any], object]:
        return lambda sender, told: None if (kind, sender, name) in self.lost else act(sender, told)

    def lose(self, kind: type, senders: str, receivers: str) -> None:
        """From now on these say this in vain to those."""
        self.lost |= {(kind, a, b) for a in senders.split() for b in receivers.split() if a != b}

    def deliver(self, kind: type, senders: str, receivers: str) -> None:
        """...and do no more."""
        self.lost -= {(kind, a, b) for a in senders.split() for b in receivers.split()}

    def decree(self, name: str) -> Decree:
        """How a node votes."""
        return self.world.node(name).node.shaping.decree

    def propose(self, name: str, mark: str) -> None:
        """Have a ring chosen that differs from all others of its epoch."""
        ring = self.world.node(name).node.ring

        def then(failure) -> None:
            if failure is None:
                self.chosen.append(mark)

        self.decree(name).propose(
            replace(ring, epoch=ring.epoch + 1, joining=(NodeId(mark),)), 10_000, then
        )

    def held(self) -> dict[int, set[tuple[NodeId, ...]]]:
        """Which rings the members hold, by epoch."""
        held: dict[int, set[tuple[NodeId, ...]]] = {}
        for node in self.world.nodes.values():
            held.setdefault(node.node.ring.epoch, set()).add(node.node.ring.joining)
        return held


def test_a_disk_that_lost_its_vote_on_a_ring_does_not_give_it_to_another() -> None:
    """n1 promised n5 a ring after one that three others do not know yet; its new disk would promise
    n3.
    """
    rings = Rings(1, 5)
    world = rings.world
    world.run(70_000)
    everyone, others = "n1 n2 n3 n4 n5", "n2 n3 n4"
    rings.lose(RingTold, everyone, others)
    rings.propose("n5", "E2")
    world.run(400)
    assert rings.chosen == ["E2"]

    rings.lose(DecreePrepare, "n5", others)
    world.wall_skew("n3", -5_000)
    rings.propose("n5", "X")
    world.run(200)
    world.wipe("n1")
    world.partition({"n1"}, {"n5"})
    world.restart("n1")
    rings.arm("n1")
    world.run(700)
    rings.lose(DecreePrepare, "n5", "n1")
    rings.deliver(RingTold, everyone, others)
    world.heal()
    world.run(1_500)
    assert rings.held() == {2: {("E2",)}}
    assert not rings.world.node("n1").node.shaping.voter.votes

    rings.lose(DecreePrepare, "n3", "n2 n5")
    rings.lose(DecreeAccept, "n3", "n2 n5")
    rings.lose(RingTold, everyone, everyone)
    rings.propose("n3", "Y")
    world.run(200)
    rings.deliver(DecreePrepare, "n5", "n2")
    world.run(1_500)
    assert len(rings.chosen) <= 2
    assert all(len(kinds) == 1 for kinds in rings.held().values())


def test_a_new_disk_of_a_founder_is_known_to_those_who_joined_later() -> None:
    """All other founders were replaced; n1 took a ring of n5's, and its new disk knows nothing of
    that.
    """
    rings = Rings(1, 3)
    world = rings.world
    world.run(5_000)
    for old, new in (("n2", "n4"), ("n3", "n5")):
        world.add(new)
        world.run(6_000)
        world.reshape("n1", (ChangeKind.REPLACE, old, new))
        world.run_until(lambda: world.shaped, within_ms=300_000)
        world.run_until(lambda old=old: world.ring.member(NodeId(old)) is None, within_ms=300_000)
        world.run(2_000)
    for name in ("n4", "n5"):
        rings.arm(name)
    everyone = "n1 n4 n5"
    rings.lose(RingTold, everyone, everyone)
    rings.lose(DecreePrepare, "n5", "n4")
    rings.lose(DecreeAccept, "n5", "n1 n4")
    world.wall_skew("n4", -5_000)
    rings.propose("n5", "X")
    world.run(200)
    world.wipe("n1")
    world.restart("n1")
    rings.arm("n1")
    rings.deliver(RingTold, everyone, "n1")
    world.run(900)
    assert not rings.world.node("n1").node.shaping.voter.votes

    rings.lose(RingTold, everyone, "n1")
    rings.lose(DecreePrepare, "n4", "n5")
    rings.lose(DecreeAccept, "n4", "n5")
    rings.propose("n4", "Y")
    world.run(300)
    rings.deliver(DecreeAccept, "n5", "n1")
    world.run(1_000)
    assert len(rings.chosen) <= 1

    rings.lost.clear()
    world.run(config.BALLOTS_DEAD_MS + 2_000)
    assert rings.world.node("n1").node.shaping.voter.votes
    rings.propose("n1", "Z")
    world.run(1_000)
    assert rings.chosen[-1] == "Z"


@pytest.mark.parametrize("first", some(range(1, 61, 10), 1))
def test_whoever_proposes_and_whatever_is_lost_an_epoch_has_one_ring(first: int) -> None:
    """Two proposers at a time, cut links, slow clocks, disks wiped or set back, one after the
    other.
    """
    decided, seeds = 0, many(4, 10)
    for seed in range(first, first + seeds):
        rng, rings = Random(seed), Rings(seed, 5 if seed % 2 else 3)
        world = rings.world
        world.run(3_000)
        seen: dict[int, Ring] = {}
        backups = {name: world.backup(name) for name in world.names}
        struck_at = 0.0
        for number in range(60):
            name = rng.choice(world.names)
            what = rng.choice(
                [
                    "propose",
                    "propose",
                    "propose",
                    "cut",
                    "heal",
                    "skew",
                    "wipe",
                    "restore",
                    "backup",
                ]
            )
            if what == "propose":
                rings.propose(name, f"{number}")
            elif what == "cut":
                world.partition({name}, {rng.choice([n for n in world.names if n != name])})
            elif what == "heal":
                world.heal()
            elif what == "skew":
                world.wall_skew(name, rng.randrange(-9_000, 9_000))
            elif what == "backup":
                backups[name] = world.backup(name)
            elif world.now_ms - struck_at > 2 * config.BALLOTS_DEAD_MS:
                struck_at = world.now_ms
                world.crash(name)
                world.run(rng.randrange(500))
                if what == "wipe":
                    world.wipe(name)
                else:
                    world.restore(name, backups[name])
                world.restart(name)
            for _ in range(rng.randrange(1, 20)):
                world.run(rng.choice([5, 50, 200]))
                for node in world.nodes.values():
                    ring = node.node.ring
                    assert seen.setdefault(ring.epoch, ring) == ring, (
                        f"seed {seed}: two rings of {ring.epoch}"
                    )
        decided += len(rings.chosen)
    assert decided > 5 * seeds


def test_members_that_meet_another_ring_of_their_epoch_stop() -> None:
    """It cannot come to that. If it does, no write is acknowledged by owners that others know
    nothing of.
    """
    world = World(1, nodes=5)
    world.run(2_000)
    sides = ("n1", "n2"), ("n3", "n4", "n5")
    world.partition(*sides)
    for mark, side in zip("XY", sides, strict=True):
        ring = replace(world.ring, epoch=2, joining=(NodeId(mark),))
        for name in side:
            world.node(name).node.receive(NodeId(side[0]), [RingTold(ring)])
    world.run(3_000)
    assert all(node.up for node in world.nodes.values())
    world.heal()
    world.run(10_000)
    left = {node.node.ring.joining for node in world.nodes.values() if node.up}
    assert len(left) == 1
    stopped = [node.why_down for node in world.nodes.values() if not node.up]
    assert stopped
    assert all("another ring of epoch 2" in why for why in stopped)


def test_one_member_that_tells_another_ring_of_our_epoch_stops_nobody_and_a_second_one_does():
    """n2 has a bug, or lies, and repeats it when those who hold the same ring as n1 are down."""
    hand = Hand(FIVE)
    other = RingTold(replace(FIVE, joining=(NodeId("x"),)))
    hand.say(N2, other)
    for name in ("n3", "n4", "n5"):
        hand.say(NodeId(name), AskRing(0, 1, b"", hand.node.shaping.topology._hash_of(FIVE)))
        hand.suspect(NodeId(name))
    hand.say(N2, other, other)
    assert not hand.node.halt
    hand.say(N3, other)
    assert "another ring of epoch 1" in hand.node.halt


WRITES_DEAD_MS = Settings().write_deadline_ms


@pytest.mark.parametrize("stay", [("n1",), ("n1", "n2")])
def test_who_begins_a_branch_votes_in_it_whatever_its_disk_has_lost(stay: tuple[str, ...]) -> None:
    """Those who stay are on new disks: none can tell the others, and the cluster could never change
    again.
    """
    world = World(1, nodes=5)
    world.run(3_000)
    for name in stay:
        world.wipe(name)
    world.restart(*stay)
    world.run(2_000)
    gone = [name for name in world.names if name not in stay]
    world.crash(*gone)
    world.run(5_000)
    assert not any(world.node(name).node.shaping.voter.votes for name in stay)
    assert isinstance(
        world.reshape("n1", *((ChangeKind.FORCE_REMOVE, name, "") for name in gone)), Committed
    )
    world.run(WRITES_DEAD_MS + 10_000)  # only then may a new disk copy anything
    assert all(world.node(name).node.shaping.voter.votes for name in stay)
    assert not world.ring.moves
    world.add("n6")
    world.run(3_000)
    assert isinstance(world.reshape("n1", (ChangeKind.JOIN, "n6", "")), Committed)


def test_who_is_left_alone_before_others_told_it_their_votes_votes_again() -> None:
    """Its disk was lost, and the others left in good order: nobody is there to be contradicted."""
    world = World(1)
    world.run(3_000)
    world.wipe("n1")
    world.restart("n1")
    world.run(1_500)
    leave = ((ChangeKind.LEAVE, name, "") for name in ("n2", "n3"))
    assert isinstance(world.reshape("n3", *leave), Committed)
    world.run_until(
        lambda: len(world.node("n1").node.ring.members) == 1, within_ms=2 * WRITES_DEAD_MS
    )
    world.run(config.BALLOTS_DEAD_MS)
    world.add("n4")
    world.run(3_000)
    assert isinstance(world.reshape("n1", (ChangeKind.JOIN, "n4", "")), Committed)


@pytest.mark.parametrize("seed", [1, *later(2, 3, 4)])
def test_a_crash_between_a_ring_and_what_follows_from_it_loses_neither(seed: int) -> None:
    """n1 is on a new disk, and came to own more since it was founded: it must not vote there at
    once.
    """
    world = World(seed, nodes=5)
    world.run(3_000)
    founding = world.ring
    assert isinstance(world.reshape("n1", (ChangeKind.LEAVE, "n5", "")), Committed)
    world.run_until(lambda: world.shaped, within_ms=120_000)
    gained = {
        p
        for p in range(founding.q)
        if "n1" in world.ring.owner_ids(p) and "n1" not in founding.owner_ids(p)
    }
    assert gained
    world.wipe("n1")
    world.restart("n1")
    n1 = world.node("n1")
    world.run_until(lambda: RING in n1.disk.snapshot().facts)
    assert n1.node.ring == founding
    world.crash("n1")
    world.restart("n1")
    world.run(1_500)
    assert n1.node.ring == world.ring
    assert gained <= n1.local.standing.voteless
    world.run_until(lambda: world.voting)
    assert not n1.disk.fact(BEFORE)


def test_a_new_disk_learns_the_promise_that_it_gave_to_a_clock_ahead(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """n1, n2 and n3 promised a ballot, and only n1 accepted its ring. A later ballot is lower. If the
    new disk of n2 helped to choose a ring with it, that of n1 would be chosen as well.
    """
    monkeypatch.setattr(config, "BALLOT_LIFE_MS", 300)
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 600)
    rings = Rings(1, 5)
    world, everyone = rings.world, "n1 n2 n3 n4 n5"
    world.wall_skew("n1", 40_000)
    world.run(400)
    rings.lose(RingTold, everyone, everyone)
    rings.lose(DecreePrepare, "n1", "n4 n5")
    rings.lose(DecreeAccept, "n1", everyone)
    rings.propose("n1", "X")
    world.run(400)
    world.wipe("n2")
    world.partition({"n1"}, {"n2"})
    world.restart("n2")
    rings.arm("n2")
    world.run_until(lambda: world.node("n2").node.shaping.voter.votes)
    world.partition({"n5"}, {"n1", "n3"})
    rings.propose("n5", "Y")
    world.run(400)
    assert rings.chosen == ["Y"]

    rings.deliver(DecreePrepare, "n1", "n4")
    rings.deliver(DecreeAccept, "n1", everyone)
    rings.propose("n1", "Z")
    world.run(400)
    assert rings.held()[2] == {("Y",)}
