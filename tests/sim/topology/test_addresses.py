"""A member is its disk: it may come back under a new address, its clone may not, and its name may be
used again once it is removed.
"""

from __future__ import annotations

from random import Random

import pytest

from kvnode.core.topology.heldring import RING
from kvnode.protocol.events import ADDRESS_TAKEN, NODE_REMOVED, PEER_UP
from kvnode.protocol.messages import AskPlan, Committed, Error, Failed, Planned, Written
from kvnode.protocol.types import NodeId
from kvnode.sim.world.world import World
from tests.harness.cases import some
from tests.harness.events import emitted, says
from tests.harness.sim.reshaping import (
    JOIN,
    LEAVE,
    REPLACE,
    committed,
    filled,
    outside,
    read_back,
    until_shaped,
)


def address_of(world: World, name: str) -> str:
    member = world.ring.member(NodeId(name))
    assert member is not None
    return member.address


def restart_at(world: World, **addresses: str) -> None:
    world.crash(*addresses)
    for name, address in addresses.items():
        world.move(name, address)
    world.restart(*addresses)


def until_moved(world: World, **addresses: str) -> None:
    world.run_until(lambda: all(address_of(world, n) == at for n, at in addresses.items()), 30_000)
    world.converge()
    world.run_until(lambda: world.voting, 60_000)


def written(world: World, key: str, value: str, via: str) -> bool:
    return isinstance(world.wait(world.put(key, value, via, mode="strong")).result, Written)


# ---- a new address -----------------------------------------------------------------------------


def test_a_member_comes_back_under_a_new_address_with_all_that_it_had() -> None:
    """Nothing is copied, and it votes again: with n1 down, it and n2 are a majority."""
    world = filled()
    assert written(world, "s", "before", "n3")
    owners = world.ring.owners

    restart_at(world, n3="elsewhere:7000")
    assert world.wait(world.put("k1", "early", "n3", w=1)).failed.error == Error.REFUSED
    until_moved(world, n3="elsewhere:7000")

    assert (world.ring.epoch, world.ring.owners) == (2, owners)
    assert not [e for e in world.node("n3").local.events.after(0) if e.kind == "amnesia"]
    world.crash("n1")
    assert world.wait(world.get("s", "n3", mode="strong")).values == [b"before"]
    assert written(world, "s", "after", "n3")
    assert not world.violations()


@pytest.mark.parametrize("nodes", [1, 2])
def test_a_member_of_a_cluster_of_one_or_two_moves_too(nodes: int) -> None:
    """No majority of all members is in place then."""
    world = World(1, nodes=nodes)
    world.run(2_000)
    assert written(world, "s", "before", "n1")
    restart_at(world, n1="elsewhere:7000")
    until_moved(world, n1="elsewhere:7000")
    assert world.wait(world.get("s", "n1", mode="strong")).values == [b"before"]


def joiner_with_pending_ring(*, same_disk: bool) -> World:
    """n4 has moved, and starts with its ring stored but not installed, as its halt may leave it."""
    world = World(1, nodes=3)
    world.run(1_000)
    outside(world, "n4")
    world.crash("n4")
    committed(world, "n1", (JOIN, "n4", ""))
    if not same_disk:
        world.disk("n4").wipe()
    world.move("n4", "elsewhere:7000")
    world.restart("n4")
    world.run_until(lambda: RING in world.disk("n4").snapshot().facts)
    world.crash("n4")
    world.restart("n4")
    assert world.node("n4").local.routes.epoch == 1
    world.run(100)
    return world


def test_a_joiner_that_has_moved_before_it_got_its_ring_is_started_again_once() -> None:
    world = joiner_with_pending_ring(same_disk=True)
    assert world.node("n4").up
    until_moved(world, n4="elsewhere:7000")
    assert written(world, "s", "v", "n4")


def test_another_disk_does_not_claim_the_address_of_a_joiner() -> None:
    other = joiner_with_pending_ring(same_disk=False).node("n4")
    assert not other.up
    assert "joined at n4:7000" in other.why_down


def test_two_members_swap_their_addresses() -> None:
    world = World(1, nodes=5)
    world.run(2_000)
    restart_at(world, n2="n3:7000", n3="n2:7000")
    until_moved(world, n2="n3:7000", n3="n2:7000")
    assert all(written(world, f"s{i}", "v", "n2") for i in range(8))


def test_nobody_moves_to_the_address_of_another_member() -> None:
    """Not even while that one is down. The steward says why."""
    world = World(1, nodes=5)
    world.run(2_000)
    world.crash("n2")
    restart_at(world, n3="n2:7000")
    world.run(6_000)
    assert world.ring.epoch == 1
    clashes = emitted(world.node("n1").local, ADDRESS_TAKEN)
    assert {"node": "n3", "address": "n2:7000", "holder": "n2"} in clashes


# ---- a clone -----------------------------------------------------------------------------------


def test_a_clone_of_a_living_member_is_refused_and_stops() -> None:
    """The original is not disturbed."""
    world = filled()
    clone = world.clone("n3", "copy")
    clone.restart()
    world.run_until(lambda: not clone.up, 10_000)
    assert "n3 is running at n3:7000" in clone.why_down
    assert world.ring.epoch == 1
    world.crash("n1")
    assert written(world, "s", "v", "n3")


@pytest.mark.parametrize("reports_progress", [True, False])
def test_a_clone_that_took_the_address_does_not_vote_beside_its_hidden_original(
    reports_progress, monkeypatch
) -> None:
    """The original lives behind a partition with one other owner, and the two are a majority. The
    clone and the third owner must not be one as well.
    """
    world = World(1, nodes=5)
    world.run(2_000)
    key = next(f"s{i}" for i in range(99) if "n1" not in world.owners(f"s{i}"))
    original, beside, third = world.owners(key)
    assert written(world, key, "first", original)
    if not reports_progress:  # so nobody knows that the original is ahead of its clone
        monkeypatch.setattr("kvnode.config.TENURE_MARK_MS", 600_000)
    world.run(2_500)
    clone = world.clone(original, "copy")
    world.partition([original, beside], {*world.names} - {original, beside})
    clone.restart()
    world.run_until(lambda: address_of(world, original) == "copy:7000", 30_000)
    world.run(5_000)

    assert written(world, key, "second", original)
    for via in (third, "copy"):
        assert isinstance(world.wait(world.get(key, via, mode="strong")).result, Failed)

    world.heal()
    world.run_until(lambda: not world.node(original).up, 10_000)
    assert "has moved to copy:7000" in world.node(original).why_down
    world.relabel(original, "original")
    world.relabel("copy", original)
    world.run_until(lambda: world.voting, 60_000)
    world.crash(beside)
    assert world.wait(world.get(key, third, mode="strong")).values == [b"second"]


# ---- a name that is used again -----------------------------------------------------------------


def n4_for_the_second_time(world: World) -> None:
    """n4 joins, dies and is replaced by n5; then another machine joins as n4. The first is `old`."""
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)
    world.crash("n4")
    outside(world, "n5")
    committed(world, "n1", (REPLACE, "n4", "n5"))
    until_shaped(world)
    world.relabel("n4", "old")
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)


def test_a_new_node_takes_the_name_of_a_removed_member_and_is_not_taken_for_it() -> None:
    world = filled()
    n4_for_the_second_time(world)
    world.converge()
    assert not [e for e in world.node("n4").local.events.after(0) if e.kind == "amnesia"]
    assert world.voting
    read_back(world, "n4")
    assert not world.violations()


def test_the_removed_disk_is_refused_at_the_very_address_of_its_successor() -> None:
    """Its ring says that it is a member, and the others' rings have a member of its name there."""
    world = filled()
    n4_for_the_second_time(world)
    world.crash("n4")
    world.run(4_000)
    old = world.node("old")
    old.restart()
    world.run_until(lambda: not old.up, 10_000)
    assert says(old.why_down, NODE_REMOVED)
    assert not any(
        fields == {"node": "n4", "before": "down"}
        for fields in emitted(world.node("n1").local, PEER_UP)
    )
    assert old.local.standing.voteless


def test_a_change_that_was_staged_for_a_removed_member_does_not_hit_its_successor() -> None:
    """The staged set keeps its entries after a commit."""
    world = filled()
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)
    committed(world, "n1", (LEAVE, "n4", ""))
    world.run_until(lambda: not world.node("n4").up, 120_000)
    until_shaped(world)
    world.relabel("n4", "old")
    outside(world, "n4")
    committed(world, "n1", (REPLACE, "n3", "n4"))
    world.run_until(lambda: world.shaped, 120_000)
    planned = world.ask("n1", AskPlan(world.clients.next_number()))
    assert isinstance(planned, Planned) and planned.plan.changes == ()


# ---- all of it at once -------------------------------------------------------------------------


class Story:
    """Clients at work, while members move, are cloned, and are cut off."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.world = World(seed, nodes=self.rng.choice((3, 5)))
        self.members = list(self.world.names)
        self.number = 0
        self.world.run(1_000)

    def work(self, ms: int) -> None:
        world, rng = self.world, self.rng
        for _ in range(ms // 100):
            via = rng.choice([name for name in world.names if world.serves(name)])
            self.number += 1
            key, client = f"s{rng.randrange(6)}", f"c{self.number}"
            if rng.random() < 0.5:
                world.put(key, f"v{self.number}", via, mode="strong", client=client)
            else:
                world.get(key, via, mode="strong", client=client)
            world.run(100)

    def join(self) -> None:
        """Begin a join, so that partitions are moving."""
        name = f"n{len(self.members) + 1}"
        outside(self.world, name)
        assert isinstance(self.world.reshape("n1", (JOIN, name, "")), Committed)
        self.members.append(name)

    def move(self, step: int) -> None:
        name = self.rng.choice(self.members)
        restart_at(self.world, **{name: f"host{step}:7000"})
        self.work(1_000)
        node = self.world.node(name)
        if not node.up:  # it moved between the commit of its join and the ring's arrival
            assert "start it again" in node.why_down
            node.restart()
        self.work(5_000)

    def clone(self, step: int) -> None:
        """A clone starts while its original is cut off with some others, or is not."""
        world, rng = self.world, self.rng
        name, label = rng.choice(self.members), f"copy{step}"
        clone, original = world.clone(name, label), world.node(name)
        self.work(2_500)  # a copy within the last tenure mark cannot be told from the original
        hidden = (
            {name, *rng.sample(self.members, rng.randrange(2))} if rng.random() < 0.8 else set()
        )
        world.partition(hidden, {*world.names} - hidden)
        clone.restart()
        self.work(rng.choice((3_000, 9_000)))
        world.heal()
        world.run_until(lambda: not (clone.up and original.up), 30_000)
        assert clone.up or original.up
        if clone.up:
            world.relabel(name, f"original{step}")
            world.relabel(label, name)

    def settle(self) -> None:
        world = self.world
        world.run_until(
            lambda: all(address_of(world, n) == world.node(n).address for n in self.members)
        )
        world.converge()
        world.run_until(lambda: world.voting, 120_000)


@pytest.mark.parametrize("seed", some(range(1, 41), 1))
def test_moves_and_clones_under_load_keep_every_register_linearizable(seed: int) -> None:
    story = Story(seed)
    for step in range(3):
        story.work(500)
        if step == 1:
            story.join()
        story.rng.choice((story.move, story.clone, story.clone))(step)
        story.settle()
    assert not story.world.violations()
    assert sum(isinstance(call.result, Written) for call in story.world.clients.calls) > 20
