"""Data on its way from old owners to new ones: writes, copies, hints and crashes meanwhile."""

from __future__ import annotations

from itertools import count

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.healing.hints import Hints
from kvnode.protocol import refusals
from kvnode.protocol.messages import (
    AskPlan,
    CancelMoves,
    CommitPlan,
    Committed,
    Done,
    Failed,
    PauseRepair,
    Planned,
    RunRepair,
    StageChange,
    StagedNow,
    ThrottleMoves,
    WaiveVotes,
    Written,
)
from kvnode.protocol.ring import Partition, partition_of
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.reshaping import Watch
from kvnode.sim.world.world import World
from tests.harness.sim.repairs import plant
from tests.harness.sim.reshaping import (
    JOIN,
    KEYS,
    LEAVE,
    REPLACE,
    committed,
    filled,
    outside,
    read_back,
    until_shaped,
)

# ---- writes while it moves ---------------------------------------------------------------------


def moving(world: World, to: str) -> tuple[str, tuple[NodeId, ...], NodeId]:
    """A key whose partition is on its way to a node: its owners, and who is to lose it."""
    for i in range(1_000):
        key = f"m{i}"
        partition = partition_of(key.encode(), world.ring.q)
        for move in world.ring.moves:
            step = world.ring.step(move)
            if move.partition == partition and step.gained == to and step.lost is not None:
                return key, world.owners(key), step.lost
    raise AssertionError("nothing moves there")


def test_a_write_needs_w_in_the_old_owners_and_in_the_next_ones() -> None:
    """With the one who stays alone among the next owners, W=2 is met in the old ones only: no
    acknowledgement.
    """
    world = filled(settings=Settings(transfer_bytes_per_s=1))
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    world.run_until(lambda: all(n.node.ring.epoch == 2 for n in world.nodes.values()))
    key, owners, lost = moving(world, "n4")
    stays, cut = (owner for owner in owners if owner != lost)
    world.partition([cut, "n4"], [stays, lost])
    call = world.wait(world.put(key, "v", via=stays, mode="quorum", timeout_ms=1_000))
    assert isinstance(call.result, Failed), "it is on two of the old owners, and on one of the next"
    world.heal()
    world.run(2_000)
    assert isinstance(world.wait(world.put(key, "w", via=stays, mode="quorum")).result, Written)


def test_a_copy_that_is_damaged_at_the_next_owner_does_not_hold_up_its_move() -> None:
    """A write has brought it there before the partition came. It is healed from the present owners."""
    world = filled(settings=Settings(transfer_bytes_per_s=1))
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    world.run_until(lambda: all(n.node.ring.epoch == 2 for n in world.nodes.values()))
    key, _, _ = moving(world, "n4")
    assert isinstance(world.wait(world.put(key, "v", via="n1")).result, Written)
    world.run(1_000)
    assert world.disk("n4").holds(key.encode())
    world.disk("n4").damage(key.encode())

    world.order("n4", ThrottleMoves(1, 0))
    until_shaped(world)
    assert not world.disk("n4").damaged


def test_a_left_over_copy_that_is_damaged_is_healed_and_then_dropped() -> None:
    """Else its node keeps it for ever, and can never leave."""
    world = filled()
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    world.run_until(lambda: all(n.node.ring.epoch == 2 for n in world.nodes.values()))
    key, owners, lost = moving(world, "n4")
    assert isinstance(world.wait(world.put(key, "old", via=lost)).result, Written)
    world.run_until(lambda: lost not in world.owners(key))
    others = [name for name in world.nodes if name != lost]
    world.partition([lost], others)
    stays = next(owner for owner in owners if owner != lost)
    assert isinstance(world.wait(world.put(key, "new", via=stays)).result, Written)
    world.disk(lost).damage(key.encode())
    world.heal()

    until_shaped(world)
    assert not world.disk(lost).damaged


def test_a_copy_begins_only_under_the_fence() -> None:
    """While a majority of the old owners may still take writes of before, nothing is copied."""
    world = filled()
    outside(world, "n4")
    rid = world.clients.next_number
    assert isinstance(world.ask("n1", StageChange(rid(), JOIN, NodeId("n4"))), StagedNow)
    planned = world.ask("n1", AskPlan(rid()))
    assert isinstance(planned, Planned)
    world.clients.question(
        b"op", NodeId("n1"), CommitPlan(rid(), planned.plan.id, 5_000), lambda _: None
    )
    world.network.holds_cut = 0.0
    world.run_until(lambda: world.node("n1").node.shaping.topology.coming)
    world.partition(["n2", "n3"], ["n1", "n4"])
    world.run(200)
    assert [world.node(name).node.ring.epoch for name in ("n1", "n2", "n3")] == [2, 1, 1]
    world.run(1_000)
    assert world.node("n4").node.ring.epoch == 2
    assert not world.node("n4").disk.keys
    assert "not on epoch 2 yet" in world.node("n4").node.shaping.view().waiting
    assert isinstance(world.ask("n4", ThrottleMoves(rid(), 500)), Done)
    world.heal()
    shaping = world.node("n4").node.shaping
    partitions = shaping.view().partitions_left
    world.run_until(lambda: shaping.view().partitions_left < partitions)
    world.run(2 * config.TRANSFER_RETRY_MS)
    assert shaping.view().partitions_left > config.FILES_ASKED_MAX
    assert not shaping.view().waiting, "those that only wait for their turn are not held up"
    until_shaped(world)
    read_back(world, "n4")


def test_both_sides_of_a_copy_crash_in_the_middle_and_it_goes_on() -> None:
    """What has come is not sent again; what has not, is."""
    for seed in range(1, 6):
        world = filled(seed)
        watch = Watch(world)
        outside(world, "n4")
        committed(world, "n1", (JOIN, "n4", ""))
        world.run_until(lambda: len(world.node("n4").disk.keys) > 10)  # noqa: B023
        got = len(world.node("n4").disk.keys)
        assert world.ring.moves
        world.crash("n4", "n1", "n2", "n3")
        assert len(world.node("n4").disk.keys) >= got - 5
        world.restart("n1", "n2", "n3", "n4")
        until_shaped(world)
        read_back(world, "n4")
        assert not watch.found


def test_the_proof_of_a_quiet_copy_finds_nothing_to_mend() -> None:
    """All is copied under the fence, registers as they were promised and accepted; the exchange
    only says so.
    """
    world = filled()
    world.settle()
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)
    taking, exchanges = world.node("n4").node.shaping.taking, world.node("n4").node.exchanges
    assert taking.finished == world.ring.places(NodeId("n4"))[0]
    assert world.node("n4").node.transfers.pace.bytes > 0
    assert exchanges.totals.keys_repaired == 0


def test_what_is_pending_can_be_cancelled_and_the_half_copy_is_dropped() -> None:
    """What has been moved stays; what was on its way goes."""
    world = filled()
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    world.run_until(lambda: len(world.node("n4").disk.keys) > 10)
    told = world.ask("n3", CancelMoves(world.clients.next_number(), 5_000))
    assert isinstance(told, Committed)
    until_shaped(world)
    owned = world.ring.places(NodeId("n4"))[0]
    assert owned < 12
    held = {partition_of(key, world.ring.q) for key in world.node("n4").disk.keys}
    assert len(held) <= owned
    read_back(world, "n4")


def test_what_cannot_be_given_keeps_nothing_else_waiting_and_comes_once_lost_votes_are_waived(
    monkeypatch,
):
    """Two disks were lost together: where both nodes are owners, no majority is left to tell what
    was chosen.
    """
    monkeypatch.setattr(config, "TRANSFERS_ACTIVE_MAX", 2)
    world = filled(nodes=5, q=64)
    for name in ("n2", "n3"):
        world.wipe(name)
        world.restart(name)
    outside(world, "n6")
    world.run(3 * config.BALLOTS_DEAD_MS)
    committed(world, "n1", (JOIN, "n6", ""))
    moves = {move.partition: world.ring.step(move).lost for move in world.ring.moves}
    voteless = {name: frozenset(world.node(name).local.standing.voteless) for name in world.names}
    stuck = {place for place, lost in moves.items() if lost is not None and place in voteless[lost]}
    assert stuck and stuck < set(moves)

    world.run(30_000)
    assert {move.partition for move in world.ring.moves} == stuck
    assert refusals.sentence_of(refusals.LOST_VOTES) in world.node("n6").node.shaping.view().waiting
    for name in ("n2", "n3"):
        told = world.ask(name, WaiveVotes(world.clients.next_number()))
        assert isinstance(told, Done) and told.count == len(voteless[name])
    until_shaped(world)
    assert world.voting
    assert not world.violations()


def test_a_copy_that_is_dropped_brings_first_what_only_it_has() -> None:
    """Its node was down while its places went to another; what it alone had acknowledged is not
    lost.
    """
    world = filled(nodes=4)
    watch = Watch(world)
    outside(world, "n5")
    keys = [key for key in (f"k{i}" for i in range(KEYS)) if "n2" in world.owners(key)]
    others = [name for name in world.names if name != "n2"]
    world.partition(["n2"], others)
    for alone in [world.put(key, "alone", via="n2", w=1) for key in keys]:
        assert isinstance(world.wait(alone).result, Written)
    world.crash("n2")
    world.disk("n2").drop_hints()
    world.heal()
    world.run(5_000)
    committed(world, "n1", (JOIN, "n5", ""))
    world.run(30_000)
    assert not world.ring.moves, "the others did without n2"
    world.restart("n2")
    until_shaped(world)
    moved = [key for key in keys if "n2" not in world.owners(key)]
    assert moved
    for key in moved:
        assert b"alone" in world.wait(world.get(key, via="n1", mode="quorum")).values
    assert not watch.found
    assert not world.violations()


def half_moved() -> tuple[World, str, NodeId, NodeId]:
    """n2 leaves, and is cut off with a write that it alone acknowledged.

    Told: the key, who has its partition ready without that, and who is down and to own another, so
    that it waits.
    """
    world = filled(nodes=5)
    for name in world.names:  # no exchange is to come by chance
        world.ask(name, PauseRepair(world.clients.next_number(), paused=True))
    keys = [key for key in (f"k{i}" for i in range(KEYS)) if "n2" in world.owners(key)]
    world.partition(["n2"], ["n1", "n3", "n4", "n5"])
    for key in keys:
        world.wait(world.put(key, "alone", via="n2", w=1)).written  # noqa: B018
    world.run(5_000)
    committed(world, "n1", (LEAVE, "n2", ""))
    takers = {
        move.partition: taker
        for move in world.ring.moves
        if (taker := world.ring.step(move).gained)
    }
    key, taker = next(
        (key, takers[place])
        for key in keys
        if takers[place := partition_of(key.encode(), world.ring.q)] != "n1"
    )
    other = next(name for name in takers.values() if name not in ("n1", taker))
    world.crash(other)
    taking = world.node(taker).node.shaping.taking
    world.run_until(lambda: taking.proven(partition_of(key.encode(), world.ring.q)))
    return world, key, taker, other


@pytest.mark.parametrize("taker_restarts", [False, True])
def test_a_source_that_is_back_before_the_flip_is_asked_too(
    monkeypatch, *, taker_restarts: bool
) -> None:
    """All was there without it, as it was down; what it alone had acknowledged is with an owner at
    the flip.
    """
    monkeypatch.setattr(Hints, "_deliver", lambda *_: None)  # or a hint would bring the write
    world, key, taker, other = half_moved()
    if taker_restarts:
        world.crash(taker)
        world.restart(taker)
    world.heal()
    world.run(2_000)
    world.restart(other)
    place = partition_of(key.encode(), world.ring.q)
    world.run_until(lambda: all(m.partition != place for m in world.ring.moves), 60_000)
    assert any(
        version.value == b"alone" for record in world.replicas(key).values() for version in record
    )
    monkeypatch.undo()
    until_shaped(world)
    assert not world.violations()


def test_a_taker_that_cannot_take_back_its_word_has_none() -> None:
    """The source is back, and the taker wants what that has alone; but it is not heard, its last
    list stands.
    """
    world, key, taker, other = half_moved()
    place = partition_of(key.encode(), world.ring.q)
    world.run(400)  # that it is ready has been told
    world.heal()
    world.partition([taker], ["n1", "n2"], one_way=True)
    world.restart(other)
    world.run(15_000)
    assert any(move.partition == place for move in world.ring.moves)
    world.heal()
    world.run_until(lambda: all(move.partition != place for move in world.ring.moves), 60_000)
    assert any(
        version.value == b"alone" for record in world.replicas(key).values() for version in record
    )


def test_a_flip_that_was_under_way_when_the_source_came_back_finds_a_copy_that_counts(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The taker wants the source's too by now; but what it has is what it promised, and it keeps
    its vote there.

    Seed 7002011: it cast none from then on, the other one's disk was lost, and both waited for each
    other.
    """
    monkeypatch.setattr(config, "READY_FRESH_MS", 60_000)  # as if it had been proposed just before
    world, key, taker, other = half_moved()
    place = partition_of(key.encode(), world.ring.q)
    local, taking = world.node(taker).local, world.node(taker).node.shaping.taking
    world.run(400)  # that it is ready has been told
    left = taking.left
    world.heal()
    world.partition(
        [taker], ["n1", "n2"], one_way=True
    )  # it hears that the source is up, and cannot say so
    world.run_until(lambda: taking.left > left)
    assert local.routes.peers[place] is None
    world.run_until(lambda: local.routes.peers[place] is not None)
    assert local.standing.votes(place)
    assert local.standing.counts(place)
    world.heal()
    world.restart(other)
    until_shaped(world)
    assert not world.violations()


def test_a_copy_that_was_dropped_is_not_brought_back_by_an_exchange_that_waited() -> None:
    """Its turn came after the owners changed: nobody would know of the copy, and no tombstone wait
    for it.
    """
    world = filled(settings=Settings())
    rid = world.clients.next_number
    for name in ("n1", "n2", "n3"):
        world.ask(name, PauseRepair(rid(), paused=True))
        world.ask(name, RunRepair(rid(), -1))
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    until_shaped(world)
    for name in ("n1", "n2", "n3"):
        world.ask(name, PauseRepair(rid(), paused=False))
    for _ in range(100):
        world.run(100)
        assert not any(world.strays(name) for name in world.names)


def test_leftovers_of_a_later_change_are_dropped_as_soon_as_those_of_the_first() -> None:
    """How long a part took is told when it is durable, not when the next is dropped, maybe minutes
    later.
    """
    world = filled(settings=Settings())
    took = []
    for name in ("n4", "n5"):
        outside(world, name)
        committed(world, "n1", (JOIN, name, ""))
        began = world.now_ms
        until_shaped(world)
        took.append(world.now_ms - began)
        world.run(60_000)
    assert took[1] < 2 * took[0] + 2_000, took


def joined_by_n4(keys: int) -> World:
    """Three nodes with so many keys, and a fourth whose join has just been committed."""
    world = filled(settings=Settings(), keys=0)
    for name in world.nodes:
        for i in range(keys):
            plant(world, name, b"k%05d" % i, b"v")
    outside(world, "n4")
    committed(world, "n1", (JOIN, "n4", ""))
    return world


def test_leftovers_rest_by_the_time_that_their_commit_took_and_not_by_the_next_tick(
    monkeypatch,
) -> None:
    """Once a part counted as slow because its end was noticed a tick later. To drop took three
    times as long as to copy.
    """
    monkeypatch.setattr(config, "CLIENTS_REQUESTS", 0)  # without clients they do not rest
    world = joined_by_n4(8_000)
    world.run_until(lambda: not world.ring.moves)
    began = world.now_ms
    parts = max(len(world.disk(name).keys) - 6_000 for name in world.nodes) / 32
    until_shaped(world)
    assert world.now_ms - began < parts * 2 * config.SLOW_TICK_MS


def test_a_taker_counts_partitions_that_have_not_begun_among_what_is_left() -> None:
    """The console showed 45 ms to go where 18 s were left."""
    world = joined_by_n4(4_000)
    shaping = world.node("n4").node.shaping
    world.node("n4").node.transfers.pace.set_limit(20_000)
    world.run_until(lambda: shaping.view().partitions_left == 8)
    then = shaping.view()
    until_shaped(world)
    came = shaping.view().bytes_received - then.bytes_received
    assert 0.7 * came < then.bytes_left < 1.5 * came


def test_a_large_copy_that_is_left_over_and_out_of_date_is_given_and_dropped() -> None:
    """Its node was away while its places went to another, and all that it has was written over:
    more than one message takes, of each key another version there.
    """
    world = filled(nodes=4, settings=Settings(), keys=0)
    keys = [f"k{i}" for i in range(600)]
    for key in keys:
        world.wait(world.put(key, "old" * 3_000, via="n1", w=3)).written  # noqa: B018
    outside(world, "n5")
    world.crash("n2")
    world.run(5_000)
    committed(world, "n1", (JOIN, "n5", ""))
    world.run(30_000)
    assert world.strays("n2") and not world.ring.moves
    for key in keys:
        world.wait(world.put(key, "new" * 3_000, via="n1", mode="quorum")).written  # noqa: B018
    world.restart("n2")
    until_shaped(world, 60_000)
    assert not world.strays("n2")
    assert world.wait(world.get(keys[0], via="n2", mode="quorum")).values == [b"new" * 3_000]


def test_a_hint_for_a_place_that_was_lost_goes_to_all_owners_of_now() -> None:
    """Whoever keeps it has nobody else to give it to."""
    world = filled(nodes=5)
    outside(world, "n6")
    world.crash("n2")
    world.run(4_000)
    key = next(f"h{i}" for i in range(100) if "n2" in world.owners(f"h{i}"))
    written = world.wait(
        world.put(key, "hinted", via=next(o for o in world.owners(key) if o != "n2"), w=3)
    )
    assert written.written
    assert world.hinted
    committed(world, "n1", (REPLACE, "n2", "n6"))
    until_shaped(world)
    world.run_until(lambda: not world.hinted, 60_000)
    assert all(any(v.value == b"hinted" for v in record) for record in world.replicas(key).values())


def test_a_hint_for_who_is_to_lose_its_place_is_kept_for_who_comes_in_it() -> None:
    """Its delivery came after the copy, and before the flip: the new owner would have been without
    it.

    Seed 7000154: an acknowledged write was with two of three owners; a copy that was left over
    brought it later.
    """
    world = filled(nodes=5)
    watch = Watch(world)
    for name in world.names:  # no exchange is to come by chance
        world.ask(name, PauseRepair(world.clients.next_number(), paused=True))
    rid = world.clients.next_number
    world.ask("n1", StageChange(rid(), LEAVE, NodeId("n2")))
    planned = world.ask("n1", AskPlan(rid()))
    assert isinstance(planned, Planned)
    takers = {
        move.partition: planned.plan.ring.step(move).gained for move in planned.plan.ring.moves
    }
    keepers = {
        place: world.node("n1").local.routes.fallbacks(Partition(place))[0] for place in takers
    }
    place = next(place for place, taker in takers.items() if keepers[place] != taker)
    key = next(
        key for key in map(str, count()) if partition_of(key.encode(), world.ring.q) == place
    )
    taker = takers[place]
    other = next(name for name in takers.values() if name not in ("n1", keepers[place], taker))
    assert taker is not None and other is not None
    world.crash("n2")
    world.run(5_000)
    written = world.wait(
        world.put(key, "hinted", via=next(o for o in world.owners(key) if o != "n2"), w=3)
    )
    assert written.written
    world.partition([keepers[place]], ["n2"], one_way=True)
    world.restart("n2")
    world.run(1_000)
    world.ask("n2", PauseRepair(rid(), paused=True))
    world.run(4_000)
    committed(world, "n1", (LEAVE, "n2", ""))
    world.crash(other)  # not everything is ready: the flip waits for more
    world.run_until(lambda: world.node(taker).node.shaping.taking.proven(place))
    assert not world.node(taker).disk.holds(key.encode())
    world.heal()
    world.run_until(lambda: bool(world.node("n2").disk.holds(key.encode())))
    assert taker not in world.owners(key)
    world.restart(other)
    until_shaped(world)
    assert all(any(v.value == b"hinted" for v in record) for record in world.replicas(key).values())
    assert not watch.found
