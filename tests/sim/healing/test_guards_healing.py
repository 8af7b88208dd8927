"""Scenarios for planted bugs of exchanges, tombstones and pasts.

Each is the smallest story in which one line of the store is all that keeps a promise.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.versions import held_of
from kvnode.protocol import messages as m
from kvnode.protocol.context import encode_context
from kvnode.protocol.messages import Error
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import ALL, Version
from kvnode.sim.world.clock import WALL
from kvnode.sim.world.world import World
from tests.harness.core.hand import (
    N2,
    N3,
    Hand,
    one,
    record_of,
    version,
)
from tests.harness.sim.guarding import HOUR_MS, RARE, down, pause_repair, world_of
from tests.harness.sim.stories import read_all, values

# ---- exchanges, tombstones and pasts -------------------------------------------------------------

HASTY = Settings(
    deadline_ms=1_000,
    write_deadline_ms=1_000,
    grace_ms=3_000,
    repair_interval_ms=1_000,
    scrub_interval_ms=500,
)
"""With `near_clocks`, tombstones and what is in a past are forgotten after some seconds."""


@pytest.fixture
def near_clocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clocks may differ by a quarter of a second, not by a minute."""
    monkeypatch.setattr(config, "CLOCK_AHEAD_MAX_MS", 250)


def test_an_exchange_proves_only_what_was_there_when_it_began() -> None:
    """It takes seconds; what is written meanwhile in a part that is done with is not in it. Both
    sides say so.
    """
    world = World(
        1, nodes=2, n=2, settings=Settings(repair_interval_ms=HOUR_MS, repair_bytes_per_s=5_000)
    )
    world.run(1_000)
    for i in range(1_000):
        world.disk("n2").plant(b"%d" % i, held_of((Version(99, WALL << 16, {}, b"v" * 500),)))
    first, second = world.ring.owner_ids(0)
    world.order(first, m.RunRepair(world.clients.next_number(), 0))
    world.run_until(lambda: world.node(first).node.exchanges.active > 0)
    began = world.node(first).local.wall
    world.run_until(lambda: (0, second) in world.node(first).node.exchanges.finished)
    world.run_until(lambda: (0, first) in world.node(second).node.exchanges.finished)
    assert world.node(first).local.wall - began > 2_000
    assert world.node(first).node.exchanges.finished[0, second] - began < 100
    assert world.node(second).node.exchanges.finished[0, first] - began < 100


def test_a_record_that_looks_older_than_the_other_sides_is_taken_in_the_second_time() -> None:
    """Digests of siblings are hashes, and tell nothing of age: one in 150 looks older than a single
    version. It is kept back once; kept back for ever, the two would compare for ever.
    """
    x = Version(7, (WALL + 1) << 16, {}, b"x")
    pairs = ((x, Version(actor, (WALL + 2) << 16, {}, b"y")) for actor in range(8, 10_000))
    both = next(pair for pair in pairs if held_of(pair).digest[8:] < held_of((x,)).digest[8:])
    for holder in ("n1", "n2"):
        world = World(1, nodes=2, n=2, settings=RARE)
        world.run(1_000)
        for name in world.nodes:
            world.disk(name).plant(b"k", held_of(both if name == holder else (x,)))
        for name in world.nodes:
            world.order(
                name, m.RunRepair(world.clients.next_number(), partition_of(b"k", world.ring.q))
            )
        world.run(2_000)
        assert list(values(world.replicas("k")).values()) == [[b"x", b"y"]] * 2


@pytest.mark.usefixtures("near_clocks")
def test_a_tombstone_that_all_owners_hold_waits_for_an_exchange_that_began_after_it() -> None:
    """All owners are up, old enough, and hold just that; there were exchanges, but before it; then
    with one owner only. Then with both: it goes.
    """
    world = world_of(5, HASTY)
    first, second, third = world.owners("k")
    partition = partition_of(b"k", world.ring.q)
    healing = world.node(first).node.exchanges
    world.run_until(lambda: healing.agreement.since(partition) > 0)
    call = world.wait(world.put("k", "v", via=first, w=ALL))
    pause_repair(world)
    assert world.wait(world.put("k", None, via=first, context=call, w=ALL)).written
    died = world.node(first).local.wall
    world.run(15_000)
    assert all(world.replicas("k").values())

    down(world, third)
    pause_repair(world, first, second, paused=False)
    world.run(5_000)
    pause_repair(world, first, second)
    assert healing.finished[partition, second] > died
    world.restart(third)
    world.run(10_000)
    assert healing.finished[partition, third] < died
    assert all(world.replicas("k").values())

    pause_repair(world, paused=False)
    world.run_until(lambda: not any(world.replicas("k").values()))


def test_a_tombstone_that_one_owner_has_not_got_is_not_reaped_at_the_others() -> None:
    """n2 says that it holds something else, n3 that it holds just that."""
    hand = Hand()
    hand.keep(b"k", record_of(version(1, 0, value=None)))
    hand.wait(hand.local.settings.grace_ms + HOUR_MS)
    now = hand.local.wall
    for peer in (N2, N3):
        hand.hear(
            peer,
            m.Beat(
                m.Alive(
                    node=peer,
                    incarnation=1,
                    heartbeat=1,
                    suspects=(),
                    wall_ms=now,
                    steady_ms=now,
                    epoch=1,
                )
            ),
        )
    for _ in range(2):  # all of them agree only after two exchanges with each
        for peer in (N2, N3):
            pair = partition_of(b"k", hand.ring.q), peer
            hand.node.exchanges.note(pair, now, hand.local.now, alike=True)
        hand.wait(1_000)
    for _ in range(3):  # and must do so for half the grace
        hand.wait(hand.local.settings.grace_ms / 2)
    held = hand.store.get(b"k")
    assert held is not None
    hand.trust()
    hand.node._reaper.visit(b"k", held)
    sent = hand.wait(1) + hand.commit()
    asked = {who: message for who, message in sent if isinstance(message, m.Reap)}
    assert set(asked) == {N2, N3}
    hand.say(N2, m.ReapAnswer(asked[N2].rid, False))
    hand.say(N3, m.ReapAnswer(asked[N3].rid, True))
    assert hand.holds(b"k")


def test_a_reap_of_an_older_tombstone_leaves_a_newer_one() -> None:
    """Deleted, written, deleted again: the second tombstone covers what another owner may hold
    still.
    """
    hand = Hand()
    first, second = record_of(version(1, 0, value=None)), record_of(version(2, 9, value=None))
    hand.keep(b"k", second)
    answer = hand.say(
        N2,
        m.Reap(
            rid=3,
            epoch=1,
            key=b"k",
            digest=held_of(first).digest,
            deadline=WALL + HOUR_MS,
            drop=False,
        ),
    )
    assert not one(N2, answer, m.ReapAnswer).same
    hand.say(
        N2,
        m.Reap(
            rid=3,
            epoch=1,
            key=b"k",
            digest=held_of(first).digest,
            deadline=WALL + HOUR_MS,
            drop=True,
        ),
    )
    assert hand.holds(b"k") == second


LONG_PAST = {1_000 + i: WALL << 16 for i in range(2 * config.CLOCK_ENTRIES_FREE)}
"""So long that a coordinator looks for entries that nobody needs."""


@pytest.mark.usefixtures("near_clocks")
def test_a_past_keeps_what_no_exchange_has_settled() -> None:
    """An owner missed a write that covered what it holds, and was never exchanged with since: the
    next put over that write must cover it as well.
    """
    world = world_of(3, HASTY)
    pause_repair(world)
    first, second, third = world.owners("k")
    old = Version(7, WALL << 16, {}, b"old")
    new = Version(99, (WALL + 1) << 16, LONG_PAST | {7: old.time}, b"new")
    world.disk(third).plant(b"k", held_of((old,)))
    for owner in (first, second):
        world.disk(owner).plant(b"k", held_of((new,)))
    world.run(15_000)
    assert world.wait(world.put("k", "newer", via=first, w=1)).written  # it has no second round
    assert read_all(world).values == [b"newer"]


@pytest.mark.usefixtures("near_clocks")
def test_a_past_keeps_what_a_hint_may_bring_back() -> None:
    """All owners have exchanged; a fallback that is away keeps the older value for one of them."""
    world = world_of(5, HASTY)
    first, second, third = world.owners("k")
    down(world, third)
    # Through another node than the last put, whose name would cover it otherwise.
    old = world.wait(world.put("k", "old", via=second)).written
    world.settle()
    (holder,) = world.kept("k")
    world.run(1_000)  # it tells of its hint
    world.crash(holder)
    world.restart(third)
    covers = LONG_PAST | {old.actor: old.time}
    for owner in world.owners("k"):
        world.disk(owner).plant(b"k", held_of((Version(99, old.time + 1, covers, b"new"),)))
    world.run(15_000)
    assert world.wait(world.put("k", "newer", via=first, w=ALL)).written
    world.restart(holder)
    world.converge()
    assert read_all(world).values == [b"newer"]


@pytest.mark.usefixtures("near_clocks")
def test_who_stands_in_for_owners_forgets_nothing_of_a_past() -> None:
    """It does not know what they hold: its delete, with a long context, must cover that (seed
    3101005).
    """
    world = world_of(5, HASTY)
    owners = world.owners("k")
    old = Version(7, WALL << 16, {}, b"old")
    for owner in owners:
        world.disk(owner).plant(b"k", held_of((old,)))
    world.run(15_000)
    others = [name for name in world.names if name not in owners]
    world.partition(owners, others)
    world.run(5_000)
    seen = LONG_PAST | {7: old.time}
    deleted = world.wait(
        world.put("k", None, via=others[0], w=1, context=encode_context(b"k", seen).encode())
    )
    assert deleted.written.past == seen
    world.heal()
    world.converge()
    assert read_all(world).values == []


@pytest.mark.parametrize(("value", "mode"), [(None, "eventual"), ("new", "quorum")])
def test_a_blind_delete_or_quorum_put_through_an_owner_that_lacks_the_old_value_covers_it(
    value: str | None, mode: str
) -> None:
    """It has missed a put, and no hint and no exchange brings it: it asks the others first
    (docs/internals/requests.md "Writes").
    """
    world = world_of(3)
    old = Version(7, WALL << 16, {}, b"old")
    for name in ("n1", "n2"):
        world.disk(name).plant(b"k", held_of((old,)))
    assert world.wait(world.put("k", value, via="n3", mode=mode)).written
    assert read_all(world).values == ([] if value is None else [b"new"])


def test_what_a_restored_disk_may_lack_is_not_forgotten_by_a_second_boot() -> None:
    """Killed before its exchange with n1, which is down: that n3 knows of it by now does not make
    it whole.
    """
    world = World(1)
    world.run(3_000)
    backup = world.backup("n2")
    assert world.wait(world.put("k", "v", via="n2", mode="quorum")).written
    world.run(3_000)
    world.restore("n2", backup)
    world.crash("n1")
    for _ in range(2):
        world.restart("n2")
        world.run(8_000)
        assert len(world.node("n2").local.standing.recovering) == 16
        world.crash("n2")


def test_a_wiped_node_counts_in_no_quorum_read_of_its_own() -> None:
    """Acknowledged by n1 and n2, n2 loses its disk: what n2 and n3 do not know is not "not
    found".
    """
    world = world_of(3)
    world.partition({"n3"}, {"n1", "n2"})
    assert world.wait(world.put("k", "v", via="n1", mode="quorum")).written.acked == 2
    world.heal()
    world.crash("n1")
    world.node("n1").disk.drop_hints()
    world.wipe("n2")
    world.restart("n2")
    world.run(8_000)
    assert world.wait(world.get("k", via="n2", mode="quorum")).failed.error == Error.UNAVAILABLE
