"""What was acknowledged in mode `strong` is not lost, and what was deleted does not return: disks are
lost and put back from copies, members come and go, clocks are wrong.

Some tests drive one node by hand: `tests.harness.core.hand`.
"""

from __future__ import annotations

from functools import partial

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.consensus import Register, decode_register, encode_register
from kvnode.core.values.hashtree import leaf_of
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import (
    ReapRegister,
)
from kvnode.protocol.messages import (
    Alive,
    Beat,
    Error,
    PauseRepair,
    ReplicaRefused,
    WaiveVotes,
)
from kvnode.protocol.topology import Purpose
from kvnode.protocol.types import Address, Ballot, NodeId
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.core.hand import N2, N3, WALL, Hand, Sent, ask_file, blob, one, ring_of, version
from tests.harness.core.voting import (
    accept_of,
    prepare_of,
    vote_yes,
)
from tests.harness.sim.guarding import HOUR_MS
from tests.harness.sim.registers import get, put
from tests.harness.sim.reshaping import LEAVE, committed


@pytest.fixture
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ballots live for a second, so that nobody waits for long until they are dead."""
    monkeypatch.setattr(config, "BALLOT_LIFE_MS", 1_000)
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 2_000)


def written(world: World, value: str | None, via: str, key: str = "k", **more: object) -> None:
    """A write that is acknowledged."""
    call = world.put(key, value, via, mode="strong", **more)  # type: ignore[arg-type]
    assert world.wait(call).written


# ---- disks that are lost, or too old -----------------------------------------------------------


def test_a_founder_on_a_new_disk_does_not_vote_where_all_founding_owners_are_gone() -> None:
    """Three of six founders left. n4 loses its disk, and begins with the ring of the foundation. In
    the present one it finds partitions without any owner of then, and must not think that there was
    nothing to copy. Three times, as others may tell it of its loss a moment before the ring or after.
    """
    world = World(seed=1, nodes=6)
    world.run(1_000)
    founding = world.ring
    gone = {"n1", "n2", "n3"}
    committed(world, "n4", *((LEAVE, name, "") for name in sorted(gone)))
    world.run_until(lambda: world.shaped and len(world.ring.members) == 3, within_ms=300_000)
    partition = next(p for p in range(founding.q) if {*founding.owner_ids(p)} == gone)
    for _ in range(3):
        world.run(300)
        world.wipe("n4")
        world.restart("n4")
        world.run_until(lambda: world.node("n4").node.ring.epoch == world.ring.epoch)
        standing = world.node("n4").local.standing
        assert not standing.votes(partition)
        assert not standing.counts(partition)


@pytest.mark.usefixtures("hasty")
def test_what_an_operator_gave_up_once_is_not_given_up_for_the_next_loss() -> None:
    """Two of three disks are lost, and an operator says to go on. Later n1 is put back from a copy and
    n2 gets a new disk, and what only these two had acknowledged is gone. Nobody has said anything about
    that.
    """
    world = World(seed=1)
    world.network.holds_cut = 0.0  # what is cut off misses a write for good
    world.run(3_000)
    world.wipe("n1")
    world.wipe("n2")
    world.restart("n1", "n2")
    world.run(3_000)
    for name in ("n1", "n2"):
        world.ask(name, WaiveVotes(world.clients.next_number()))
    world.run_until(lambda: world.voting)
    for name in world.names:  # else n3 may learn the new value in time
        world.ask(name, PauseRepair(world.clients.next_number(), paused=True))
    written(world, "old", "n2")
    world.run(3_000)
    copy = world.backup("n1")
    world.partition({"n3"}, {"n1", "n2"})
    written(world, "new", "n2")
    world.heal()
    world.run(3_000)

    world.restore("n1", copy)
    world.wipe("n2")
    world.restart("n1", "n2")
    world.run(10_000)

    assert get(world, "n3").failed.error == Error.UNAVAILABLE


@pytest.mark.usefixtures("hasty")
def test_a_reaped_register_does_not_return_with_a_young_copy_of_a_disk() -> None:
    """A value is deleted by a clock that is a grace behind, so the register is soon reaped everywhere.
    Then a disk is put back from a copy of a moment before, which has the value and is young enough to
    go on.
    """
    settings = Settings(
        deadline_ms=1_000,
        write_deadline_ms=1_000,
        grace_ms=58_000,
        repair_interval_ms=2_000,
    )
    world = World(seed=1, settings=settings)
    _, second, third = world.owners("k")
    world.run(3_000)
    world.wall_skew(second, -settings.grace_ms)
    written(world, "v", second)
    world.run(2_500)
    copy = world.backup(third)
    written(world, None, second)
    world.wall_skew(second, 0)
    world.run_until(lambda: not any(world.disk(name).accepted(b"k") for name in world.names))

    world.restore(third, copy)
    world.restart(third)
    world.run(5_000)
    assert world.node(third).up
    assert world.voting

    assert get(world, third).values == []


# ---- clocks that are wrong ---------------------------------------------------------------------


def test_a_node_whose_clock_is_wrong_deletes_nothing_that_has_hours_to_live() -> None:
    """Its clock is two hours ahead for some seconds, and it says so. Meanwhile it scrubs all that it
    is the first owner of.
    """
    world = World(seed=1, settings=Settings(scrub_interval_ms=1_000))
    world.run(1_000)
    first, second, _ = world.owners("k")
    written(world, "v", second, ttl_ms=HOUR_MS)
    world.run(1_000)

    world.wall_skew(first, 2 * HOUR_MS)
    world.run(3_000)
    assert world.wait(put(world, "w", first)).failed.error == Error.REFUSED
    world.wall_skew(first, 0)
    world.run(1_000)

    assert get(world, second).values == [b"v"]


def test_a_round_that_is_under_way_when_its_clock_jumps_takes_nothing_for_expired() -> None:
    """A counter is counted, and a lock is asked for that bob has for an hour. The clock of the node
    jumps two hours ahead while it waits for the other owners.
    """
    world = World(seed=1)
    world.run(1_000)
    written(world, "41", "n2", "counter", ttl_ms=HOUR_MS)
    written(world, "bob", "n2", "lock", ttl_ms=HOUR_MS)
    for peer in ("n2", "n3"):
        world.network.weather[NodeId("n1"), NodeId(peer)] = Weather(delay=500)
    calls = [
        world.put("counter", None, "n1", mode="strong", function=b"INCRBY", args=(b"1",)),
        world.put("lock", None, "n1", mode="strong", function=b"SET", args=(b"ann", b"NX")),
    ]
    world.run(20)
    world.wall_skew("n1", 2 * HOUR_MS)
    for call in calls:
        world.wait(call)
    world.wall_skew("n1", 0)
    world.run(1_000)

    assert world.wait(world.get("counter", "n2", mode="strong")).values in ([b"41"], [b"42"])
    assert world.wait(world.get("lock", "n2", mode="strong")).values == [b"bob"]


@pytest.mark.parametrize("jumps_ms", [20, 80], ids=["while it reads", "while it prepares"])
def test_a_get_that_is_under_way_when_its_clock_jumps_shows_no_expired_value(jumps_ms: int) -> None:
    """The value had expired by every clock. A node that trusts its own no longer cannot tell, and
    refuses (seed 690522 with Redis clients).
    """
    world = World(seed=1)
    world.run(1_000)
    written(world, "v", "n2", "k", ttl_ms=100)
    world.run(150)
    for peer in ("n2", "n3"):
        world.network.weather[NodeId("n1"), NodeId(peer)] = Weather(delay=500)
    call = world.get("k", "n1", mode="strong")
    world.run(jumps_ms)
    world.wall_skew("n1", 2 * HOUR_MS)

    assert world.wait(call).failed.error is Error.REFUSED
    assert world.wait(world.get("k", "n2", mode="strong")).values == []


def test_an_eventual_get_that_is_under_way_when_its_clock_jumps_shows_what_lives() -> None:
    """It reads in full, as a get in a hurry does, and the value has an hour to live."""
    world = World(seed=1)
    world.run(1_000)
    assert world.wait(world.put("k", "v", "n2", ttl_ms=HOUR_MS)).written
    for peer in ("n2", "n3"):
        world.network.weather[NodeId("n1"), NodeId(peer)] = Weather(delay=100)
    call = world.get("k", "n1", timeout_ms=config.HURRIED_MS)
    world.run(5)
    world.wall_skew("n1", 2 * HOUR_MS)

    assert world.wait(call).values == [b"v"]


def test_a_second_attempt_that_changes_nothing_does_not_speak_for_the_first() -> None:
    """SETNX is sent twice under one name. The second attempt meets a value, and the first one comes
    after that was deleted.
    """
    world = World(seed=1)
    world.run(1_000)
    written(world, "old", "n2", "k")
    name = world.name(b"k", "ann")
    for peer in ("n2", "n3"):
        world.network.weather[NodeId("n1"), NodeId(peer)] = Weather(delay=2_000)
    setnx = partial(
        world.put, "k", None, mode="strong", function=b"SETNX", args=(b"new",), name=name
    )
    first = setnx("n1")
    world.run(20)
    second = world.wait(setnx("n2", retry=True))
    assert world.wait(world.put("k", None, "n2", mode="strong")).written

    assert world.wait(first).written
    assert second.failed.error is Error.INDETERMINATE


def test_a_node_that_stands_aside_shows_registers_to_no_mode() -> None:
    """Its clock is wrong. A get in mode `eventual` of a register is refused as that of another key
    is: by this clock the value would be gone.
    """
    world = World(seed=1)
    world.run(1_000)
    written(world, "v", "n2", "register", ttl_ms=HOUR_MS)
    assert world.wait(world.put("record", "v", "n2", ttl_ms=HOUR_MS)).written
    world.wall_skew("n1", 2 * HOUR_MS)
    world.run(500)

    told = [world.wait(world.get(key, "n1")).failed.error for key in ("register", "record")]

    assert told == [Error.REFUSED, Error.REFUSED]


# ---- one node, by hand -------------------------------------------------------------------------


def scrubs_now(hand: Hand, key: bytes = b"k") -> None:
    """The scrubber looks at this key at the next tick."""
    hand.local.damage.noticed.add(leaf_of(key))


def told_to_reap(sent: Sent) -> list[Address]:
    """Who is asked whether a register may go."""
    return [who for who, message in sent if isinstance(message, ReapRegister)]


def aged(oldest_hint: int = 0) -> Hand:
    """The first owner of `k`, long after its deletion. It has heard from the others, and n3 tells of
    its oldest hint. The tombstone has just come, can be seen, and is not durable.
    """
    hand = Hand()
    hand.wait(hand.local.settings.grace_ms + HOUR_MS)
    for member, hint in ((N2, 0), (N3, oldest_hint)):
        told = Alive(
            member,
            1,
            1,
            wall_ms=hand.wall,
            steady_ms=hand.wall,
            oldest_hint=hint,
            epoch=hand.ring.epoch,
        )
        hand.say(member, Beat(told))
    deleted = Ballot(WALL << 16, 1)
    tombstone = Register(deleted, deleted, blob(version(1, 0, value=None)))
    hand.local.outbox.keep_register(b"k", encode_register(tombstone))
    hand.wait(1)
    for _, writes, aside, _ in hand._uncommitted:
        hand.store.apply(writes, aside)
    return hand


def test_nobody_buries_a_tombstone_that_the_first_owner_has_not_on_its_disk() -> None:
    """It was away while the key was deleted, and its disk hangs. If the others drop the tombstone and
    it crashes, the old value on its disk is all that is left.
    """
    hand = aged()
    scrubs_now(hand)
    assert told_to_reap(hand.wait(config.SLOW_TICK_MS) + hand.wait(config.BALLOTS_DEAD_MS)) == []
    assert told_to_reap(hand.commit()) == [N2, N3]


def test_a_register_is_not_reaped_while_a_former_owner_may_still_have_it() -> None:
    """n3 has given a partition away, and cannot drop its copy yet. If the partition comes back to it,
    so does what that copy holds.
    """
    hand = aged(oldest_hint=config.UNKNOWN_AGE)
    scrubs_now(hand)
    sent = hand.wait(config.SLOW_TICK_MS) + hand.wait(config.BALLOTS_DEAD_MS) + hand.commit()
    assert told_to_reap(sent) == []


def test_a_former_owner_stops_a_reaping_that_has_begun() -> None:
    hand = aged()
    scrubs_now(hand)
    hand.wait(config.SLOW_TICK_MS)
    clocks = {"wall_ms": hand.wall, "steady_ms": hand.wall}
    hand.hear(N3, Beat(Alive(N3, 1, 2, oldest_hint=config.UNKNOWN_AGE, epoch=1, **clocks)))
    assert told_to_reap(hand.wait(config.BALLOTS_DEAD_MS) + hand.commit()) == []


def test_a_register_is_not_forgotten_in_the_turn_in_which_it_accepts_a_value() -> None:
    """An owner has an old promise for a key that nobody wrote. A value comes, and the scrubber looks at
    the disk in the same turn: there it is still a register that can be forgotten.
    """
    hand = Hand()
    hand.wait(1)
    old, new = Ballot(WALL << 16, 5), Ballot((WALL + 1) << 16, 5)
    assert one(
        N2, hand.say(N2, prepare_of(1, 1, b"k", old, hand.wall + 5_000)), m.Votes
    ) == vote_yes(1)
    hand.now += config.BALLOTS_DEAD_MS + 1_000
    hand.wall += config.BALLOTS_DEAD_MS + 1_000
    scrubs_now(hand)

    told = hand.say(N2, accept_of(2, 1, b"k", new, blob(version(5, 1)), hand.wall + 5_000))

    assert one(N2, told, m.Votes) == vote_yes(2)
    assert decode_register(hand.store.register(b"k")).accepted == new


def test_an_owner_on_an_older_ring_is_not_told_that_there_are_no_registers() -> None:
    """n2 has lost its votes and asks for the registers of a partition which n1 has just given away. An
    answer without any would give it back its votes.
    """
    hand = Hand(ring_of("n1 n2 n3 n4"))
    hand.wait(1)
    routes = hand.local.routes
    given_away = next(p for p, owners in enumerate(routes.owners) if hand.local.me not in owners)

    told = hand.say(N2, ask_file(hand, given_away, Purpose.VOTES))

    assert one(N2, told, ReplicaRefused)


def test_a_value_expires_in_time_after_all_machines_were_suspended() -> None:
    """Their wall clocks are ten minutes on, and the clocks of their processes have stood still."""
    world = World(seed=1)
    world.run(1_000)
    for name in world.names:
        world.wall_skew(name, 600_000)
    world.run(3_000)
    assert world.wait(world.put("k", "v", via="n1", mode="strong", ttl_ms=2_000)).written
    assert world.wait(world.get("k", via="n2", mode="strong")).values == [b"v"]
    world.run(4_000)
    assert world.wait(world.get("k", via="n2", mode="strong")).values == []
