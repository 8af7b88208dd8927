"""Forgetting, in the simulator: a tombstone stays while anything is about that could undo it.

Each story deletes a value, hides one copy of it, and gives the tombstone every time to go. Then the
copy turns up, and the value must stay deleted.
"""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.versions import held_of
from kvnode.protocol.messages import ChangeKind, Committed
from kvnode.protocol.types import ALL, NodeId, Record, Version
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import WALL
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World

SHORT = Settings(
    deadline_ms=1_000,
    write_deadline_ms=1_000,
    grace_ms=3_000,
    repair_interval_ms=1_000,
    scrub_interval_ms=500,
)
"""A tombstone that nothing keeps goes within `REAPED_MS`."""
REAPED_MS = 14_000
LONG_PAST = {1_000 + i: WALL << 16 for i in range(2 * config.CLOCK_ENTRIES_FREE)}
"""So long that a coordinator looks for entries that nobody needs."""


@pytest.fixture(autouse=True)
def near_clocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clocks may differ by a quarter of a second, not by a minute: a tombstone waits for that, too."""
    monkeypatch.setattr(config, "CLOCK_AHEAD_MAX_MS", 250)


def five(**settings: int) -> World:
    """Five nodes, three owners a key. What is cut is lost."""
    world = World(1, nodes=5, settings=replace(SHORT, **settings))
    world.network.holds_cut = 0.0
    world.run(1_000)
    return world


def hinted(world: World) -> tuple[str, Call]:
    """A value that was put while the third owner was down, and stays down: who keeps it for that
    owner, and the put.
    """
    first, _, third = world.owners("k")
    world.crash(third)
    world.run(3_000)
    put = world.wait(world.put("k", "v", via=first, w=ALL))
    (keeper,) = world.kept("k")
    world.settle()
    return keeper, put


def delete(world: World, put: Call) -> None:
    """Delete what was put, on all owners."""
    assert world.wait(world.put("k", None, world.owners("k")[0], context=put, w=ALL)).written


def up(world: World) -> list[Record]:
    """What each owner that is up holds of the key."""
    return [record for owner, record in world.replicas("k").items() if world.node(owner).up]


def passes(world: World, ms: int = REAPED_MS) -> None:
    """Give the tombstone the time in which it goes if nothing keeps it."""
    end = world.now_ms + ms
    while any(up(world)) and world.now_ms < end:
        world.run(250)


def back(world: World, ms: int = 5_000) -> list[bytes]:
    """Let the hidden copy turn up. The values that came back to life."""
    world.run(ms)
    return [v.value for record in up(world) for v in record if v.value is not None]


def sent_twice(world: World, keeper: str) -> None:
    """Restart who keeps the hint. The first copy that it sends takes more than a second and a half,
    those that follow do not.
    """
    world.network.weather[NodeId(keeper), world.owners("k")[2]] = Weather(delay=16_000)
    world.restart(keeper)
    world.run_until(lambda: bool(world.node(keeper).node.hints.in_flight))
    world.network.weather.clear()


def test_a_tombstone_goes_in_time_if_no_copy_is_hidden() -> None:
    """Otherwise no story here would show anything."""
    world = five()
    delete(world, world.wait(world.put("k", "v", via=world.owners("k")[0], w=ALL)))
    passes(world)
    assert not any(up(world))


# ---- hints -------------------------------------------------------------------------------------


def test_a_hint_is_as_old_as_its_write_though_its_keeper_booted_with_a_clock_that_was_ahead() -> (
    None
):
    """The clock of each fallback is a minute ahead when it boots, and is then set right. One keeps a
    hint and goes down; the key is deleted. If the hint were dated by that boot's clock it would look
    younger than the tombstone.
    """
    world = five()
    for name in set(world.names) - set(world.owners("k")):
        world.crash(name)
        world.wall_skew(name, 60_000)
        world.restart(name)
        world.run(500)
        world.wall_skew(name, 0)
    world.run(3_000)
    keeper, put = hinted(world)
    world.run(1_000)
    world.crash(keeper)
    world.restart(world.owners("k")[2])
    world.run(2_000)
    delete(world, put)
    passes(world)
    world.restart(keeper)
    assert back(world) == []


def test_a_hint_is_as_old_as_its_write_though_a_put_asked_for_it_late() -> None:
    """A put waits a whole deadline for an owner before it has the value kept for it, and that order
    is slow. The value has been deleted meanwhile, by way of another owner. The hint is younger than
    the tombstone, but what is in it is not.
    """
    world = five()
    first, second, third = world.owners("k")
    others = [name for name in world.names if name not in world.owners("k")]
    world.partition({first, *others}, {third}, one_way=True)
    put = world.wait(world.put("k", "v", via=first, w=1, timeout_ms=1_000))
    assert world.wait(world.put("k", None, via=second, context=put, w=ALL)).written
    world.network.weather |= {(first, NodeId(name)): Weather(delay=9_000) for name in others}
    world.run_until(lambda: bool(world.kept("k")), within_ms=5_000)
    world.network.weather.clear()
    world.run(500)  # who keeps it says so
    keepers = list(world.kept("k"))
    world.crash(*keepers)
    world.heal()
    passes(world)
    world.restart(*keepers)
    assert back(world) == []


def test_nothing_is_forgotten_while_a_hint_may_have_changed_hands_unheard() -> None:
    """A node that leaves hands an old hint to another one, which dies before its next heartbeat: its
    last word was that it keeps none. It comes back long after the node that left has gone.
    """
    world = five()
    third = world.owners("k")[2]
    leaver, put = hinted(world)
    (heir,) = {*world.names} - {*world.owners("k"), leaver}
    world.crash(leaver)
    world.restart(third)
    world.run(2_000)
    delete(world, put)
    world.run(1_000)
    world.crash(third)
    world.restart(leaver)
    world.run(3_000)
    told = world.reshape(world.owners("k")[0], (ChangeKind.LEAVE, leaver, ""))
    assert isinstance(told, Committed)
    world.run_until(lambda: list(world.kept("k")) == [heir])
    world.crash(heir)
    world.restart(third)
    passes(world)
    world.restart(heir)
    assert back(world) == []


def test_a_tombstone_outlives_a_second_copy_of_a_hint_that_is_still_on_its_way(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A hint is sent again as its first copy is slow. The second copy is confirmed, and no member
    keeps the hint any more. Then the first one arrives, within its deadline.
    """
    monkeypatch.setattr(config, "HINT_RETRY_MS", 250)
    world = five(write_deadline_ms=2_000, grace_ms=4_000)
    third = world.owners("k")[2]
    keeper, put = hinted(world)
    world.crash(keeper)
    world.restart(third)
    world.run(2_000)
    delete(world, put)
    passes(world)
    sent_twice(world, keeper)
    passes(world, 1_450)
    assert back(world) == []


def test_a_past_outlives_a_second_copy_of_a_hint_that_is_still_on_its_way(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The same, where the value was not deleted but written over, and the next write has a past that
    is long enough to be cut.
    """
    monkeypatch.setattr(config, "HINT_RETRY_MS", 250)
    world = five(write_deadline_ms=2_000, grace_ms=4_000)
    first, _, third = world.owners("k")
    keeper, put = hinted(world)
    world.crash(keeper)
    world.restart(third)
    old = put.written
    new = Version(99, old.time + 1, LONG_PAST | {old.actor: old.time}, b"new")
    for owner in world.owners("k"):
        world.disk(owner).plant(b"k", held_of((new,)))
    world.run(15_000)
    sent_twice(world, keeper)
    world.run_until(lambda: not world.kept("k"))
    world.run(600)
    assert world.wait(world.put("k", "newer", via=first, w=ALL)).written
    assert set(back(world)) == {b"newer"}


def test_a_hint_counts_until_the_disk_of_its_keeper_has_dropped_it() -> None:
    """The owner has confirmed a hint, and its keeper drops it. The keeper's disk is slow, then the
    process dies: after the restart the hint is there again.
    """
    world = five()
    third = world.owners("k")[2]
    keeper, put = hinted(world)
    world.crash(keeper)
    world.restart(third)
    world.run(2_000)
    delete(world, put)
    world.run(SHORT.grace_ms + 2_000)
    world.restart(keeper)
    world.run_until(lambda: bool(world.node(keeper).node.hints.in_flight))
    world.disk(keeper).stall(10_000)
    passes(world, 9_500)
    world.restore(keeper, world.backup(keeper))  # of all that a crash may leave, the least
    assert keeper in world.kept("k")
    world.restart(keeper)
    assert back(world) == []


# ---- owners ------------------------------------------------------------------------------------


def test_a_past_is_kept_until_all_owners_hold_what_the_last_of_them_brought() -> None:
    """`a` exchanges with `b`: both hold "old". Then `c` is back, and brings `a` "new", which covers
    it. `a` has now exchanged with both, but `b` still holds "old": a delete through `a` must cover
    that, too.
    """
    world = World(1, settings=SHORT)
    world.network.holds_cut = 0.0
    a, b, c = world.owners("k")
    world.partition({c}, {a, b})
    then = WALL << 16
    old = Version(7, then, {}, b"old")
    new = Version(99, then + 1, LONG_PAST | {7: then}, b"new")
    for owner, version in ((a, old), (b, old), (c, new)):
        world.disk(owner).plant(b"k", held_of((version,)))
    world.run(6_000)
    world.heal()
    world.partition({b}, {a, c})
    world.run(6_000)
    read = world.wait(world.get("k", via=a))
    assert read.values == [b"new"]
    assert world.wait(world.put("k", None, via=a, context=read)).written
    world.heal()
    assert back(world) == []


# ---- disks that are put back from a copy -------------------------------------------------------


def writes(world: World, name: str) -> None:
    """A node writes something of its own, and the others remember how far its disk got."""
    key = next(f"{i}" for i in range(99) if world.owners(f"{i}")[0] == name)
    assert world.wait(world.put(key, "x", via=name, w=1)).written
    world.run(2_500)


def refused(world: World, name: str) -> bool:
    """Whether a node has stopped because its disk is too old a copy."""
    node = world.node(name)
    return not node.up and "an old copy" in node.why_down


@pytest.mark.parametrize("busy", [True, False])
def test_a_disk_that_is_put_back_from_an_old_copy_delivers_none_of_its_hints(busy: bool) -> None:
    """A fallback's disk is copied while it keeps a hint. The hint is delivered, the key deleted, the
    tombstone reaped. The copy is put back: its node is stopped before it has sent anything, also if
    it had written nothing since.
    """
    world = five(grace_ms=10_000)
    keeper, put = hinted(world)
    world.run(2_500)
    copy = world.backup(keeper)
    world.restart(world.owners("k")[2])
    world.converge()
    delete(world, put)
    passes(world, 25_000)
    assert not any(up(world))
    if busy:
        writes(world, keeper)
    world.restore(keeper, copy)
    world.restart(keeper)
    assert back(world) == []
    assert refused(world, keeper)


def test_an_old_hint_on_a_young_copy_of_a_disk_is_dropped() -> None:
    """The copy is some seconds old, and its node goes on. But a hint on it is older than the grace,
    and has been delivered meanwhile.
    """
    world = five(grace_ms=20_000)
    third = world.owners("k")[2]
    keeper, put = hinted(world)
    world.crash(keeper)
    world.restart(third)
    world.run(2_000)
    delete(world, put)
    world.run(18_000)
    world.partition({keeper}, {third})
    world.restart(keeper)
    writes(world, keeper)
    copy = world.backup(keeper)
    world.heal()
    world.run_until(lambda: not world.kept("k"))
    world.run(2_500)
    world.partition({keeper}, {third})
    world.restore(keeper, copy)
    world.restart(keeper)
    assert keeper in world.kept("k")
    world.run(1_000)
    assert world.node(keeper).up
    assert not world.kept("k")


def test_a_tombstone_stays_until_no_copy_of_a_disk_without_it_is_accepted() -> None:
    """An owner was cut off for longer than the grace while the key was deleted. It gets the old
    tombstone, and soon after its disk is put back from a copy made before that. If the tombstone had
    been reaped meanwhile, that young copy would bring the value back.
    """
    world = World(1, settings=replace(SHORT, grace_ms=24_000))
    world.network.holds_cut = 0.0
    world.run(1_000)
    first, second, third = world.owners("k")
    put = world.wait(world.put("k", "v", via=first, w=ALL))
    world.partition({third}, {first, second})
    world.run(1_000)
    assert world.wait(world.put("k", None, via=first, context=put)).written
    world.run(25_000)
    writes(world, third)
    copy = world.backup(third)
    world.heal()
    passes(world, 10_000)
    world.restore(third, copy)
    world.restart(third)
    world.run(5_000)
    assert world.node(third).up
    assert back(world) == []


@pytest.mark.parametrize("mode", ["quorum", "eventual"])
def test_a_get_in_the_first_moment_of_an_old_copy_brings_nothing_back(mode: str) -> None:
    """Its first commit takes 50 ms, and only then are the others asked about this disk."""
    world = World(1, settings=SHORT)
    put = world.wait(world.put("k", "v", via="n1", w=ALL))
    copy = world.backup("n3")
    delete(world, put)
    passes(world)
    world.restore("n3", copy)
    world.restart("n3")
    world.disk("n3").stall(50)
    world.get("k", via="n3", mode=mode)
    assert back(world, 1_000) == []


def test_a_backup_of_today_does_not_undo_a_delete_whose_past_was_pruned() -> None:
    """Nine boots of its first owner have made the past long, and all owners have agreed since."""
    w = World(1, settings=replace(SHORT, grace_ms=3_600_000))
    w.run(1_000)
    first, _, last = w.owners("k")
    w.wait(w.put("k", "old", via=first, w=ALL))
    copy = w.backup(last)
    for _ in range(config.CLOCK_ENTRIES_FREE + 1):
        w.stop(first)
        w.run(100)
        w.restart(first)
        w.run(500)
        assert w.wait(w.put("k", "new", via=first, w=ALL)).written
    w.run(15_000)
    assert w.wait(w.put("k", None, via=first, w=ALL)).written
    w.run(2_500)
    w.restore(last, copy)
    w.restart(last)
    assert back(w) == []


def test_too_old_a_copy_tells_no_reader_what_was_reaped() -> None:
    """Another owner asks it in its first moment, and would repair everybody with the answer."""
    w = World(1, settings=SHORT)
    w.run(1_000)
    first, _, last = w.owners("k")
    w.wait(w.put("k", "old", via=first, w=ALL))
    copy = w.backup(last)
    w.wait(w.put("k", None, via=first, w=ALL))
    passes(w)
    assert not any(up(w))
    w.run(2_500)
    w.restore(last, copy)
    w.restart(last)
    w.disk(last).stall(50)
    w.get("k", via=first, r=ALL)
    assert back(w) == []
