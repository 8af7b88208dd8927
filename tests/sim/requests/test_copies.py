"""Copies, in the simulator: what was acknowledged is on as many disks as were counted, and stays
there.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvctl.facts.health import waivable
from kvnode.config import Settings
from kvnode.protocol.messages import ChangeKind, Committed, Done, WaiveVotes
from kvnode.protocol.types import ALL
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.sim.stories import read_all


def world_of(nodes: int, **settings: int) -> World:
    """So many nodes, three owners a key. What is cut is lost."""
    world = World(1, nodes=nodes, settings=Settings(**settings))
    world.network.holds_cut = 0.0
    world.run(1_000)
    return world


def disks(world: World) -> set[str]:
    """Nodes that durably hold the key, or keep it for an owner."""
    return {n for n in world.names if world.disk(n).holds(b"k") or world.disk(n).keeps(b"k")}


def test_a_healing_that_was_overtaken_takes_nothing_that_was_written_since() -> None:
    """A read meets a damaged copy, and asks the others what they have. A put does the same, and is
    done first: nobody has any, and the next put is acknowledged. Then the last answer to the read
    comes, from a time when there was nothing.
    """
    world = world_of(3)
    a, b, c = world.owners("k")
    world.disk(a).damage(b"k")
    world.network.weather[c, a] = Weather(delay=12_000)
    world.get("k", via=a)
    world.run(100)
    world.network.weather.clear()
    assert world.wait(world.put("k", "v", via=a)).result is not None
    world.partition({a, b}, {c}, one_way=True)
    assert world.wait(world.put("k", "v", via=a, w=2)).written.acked == 2
    world.run(1_300)
    assert {a, b} <= disks(world)


def test_a_fallback_that_comes_to_own_the_key_is_one_vote_and_not_two() -> None:
    """A put needs all three owners. One is down, and a fallback keeps the value for it; another one
    is slow. That one leaves meanwhile, and the fallback takes its place: it holds one copy.
    """
    world = world_of(4)  # a second fallback would stand in for the slow owner
    a, b, c = world.owners("k")
    world.crash(c)
    world.run(3_000)
    world.partition({a}, {b}, one_way=True)
    put = world.put("k", "v", via=a, w=ALL, timeout_ms=20_000)
    world.run(1_000)
    assert not put.done()
    told = world.reshape(world.stranger("k"), (ChangeKind.LEAVE, b, ""))
    assert isinstance(told, Committed)
    world.wait(put)
    assert not world.violations()


def test_a_hint_that_waited_too_long_stays_until_most_owners_have_it() -> None:
    """Two owners are down for longer than a hint should wait. The third one is the only one that the
    fallbacks can give their hints to, and has the value already: if they dropped them, three copies
    would become one.
    """
    world = world_of(5, hint_age_ms=5_000)
    a, b, c = world.owners("k")
    world.crash(b, c)
    world.run(3_000)
    assert world.wait(world.put("k", "v", via=a)).written.acked >= 2
    world.settle()
    world.run(12_000)
    world.wipe(a)
    assert disks(world), "one disk was lost, and the write was acknowledged by two nodes"


def test_a_damaged_copy_waits_for_a_dead_owner_until_an_operator_gives_that_up() -> None:
    """The live owner has another version, and the dead one may know more. So the damaged copy is not
    replaced, and the partition cannot move to the next owner.
    """
    world = world_of(5)
    a, b, c = world.owners("k")
    assert world.wait(world.put("k", "v", via=a, w=ALL)).written
    world.settle()
    world.crash(a, c)
    world.run(3_000)
    assert world.wait(world.put("k", "w", via=b)).written
    world.disk(a).damage(b"k")
    world.restart(a)
    world.add("n6")
    world.run(5_000)
    assert isinstance(world.reshape(a, (ChangeKind.REPLACE, c, "n6")), Committed)
    world.run(20_000)
    assert world.ring.moves
    told = [
        world.ask(name, WaiveVotes(world.clients.next_number()))
        for name in world.names
        if name != c
    ]
    assert any(isinstance(done, Done) and done.count for done in told)
    world.run_until(lambda: not world.ring.moves)
    assert b"w" in read_all(world).values


def test_a_damaged_copy_needs_no_dead_owner_if_a_live_one_has_the_same_version() -> None:
    """The copy is repaired without an operator, so that the dead owner can be replaced."""
    world = world_of(5)
    a, _, c = world.owners("k")
    assert world.wait(world.put("k", "v", via=a, w=ALL)).written
    world.settle()
    world.disk(a).damage(b"k")
    world.crash(c)
    world.run(3_000)
    world.add("n6")
    world.run(2_000)
    assert isinstance(world.reshape(a, (ChangeKind.REPLACE, c, "n6")), Committed)
    world.run_until(lambda: not world.ring.moves)
    assert read_all(world).values == [b"v"]


def test_a_fallback_that_has_delivered_a_write_does_not_bury_it_under_its_next_ones() -> None:
    """No owner is in reach. Ann's write is kept here for all three, Bob's for the first one only, who
    comes by and takes it. Ann goes on from her own receipts, and has never seen Bob's value.
    """
    world = world_of(5)
    first, via = world.owners("k")[0], world.stranger("k")
    (other,) = set(world.names) - {via, *world.owners("k")}

    def reaching(*these: str) -> None:
        world.heal()
        world.partition({via, *these}, set(world.names) - {via, *these})
        world.run(4_000)

    reaching()
    ann = world.wait(world.put("k", "ann", via=via, w=1, client="ann"))
    reaching(other)
    assert world.wait(world.put("k", "bob", via=via, w=2, client="bob")).written
    reaching(first)
    reaching()
    for _ in range(2):
        ann = world.wait(world.put("k", "ann", via=via, w=1, client="ann", context=ann.context))
    world.heal()
    world.converge()

    assert set(read_all(world).values) == {b"ann", b"bob"}


def test_a_damaged_copy_without_other_owners_goes_when_an_operator_gives_it_up() -> None:
    """Until then its key cannot be written, and a cluster of one node cannot grow."""
    world = world_of(1)
    assert world.wait(world.put("k", "v", via="n1")).written
    world.disk("n1").damage(b"k")
    assert world.wait(world.put("k", "w", via="n1")).failed
    world.ask("n1", WaiveVotes(world.clients.next_number()))
    assert world.wait(world.put("k", "w", via="n1")).written


def test_the_only_copy_is_written_anew_if_the_cache_still_has_it() -> None:
    """The scrubber has found its row damaged, and yet it can be read."""
    world = world_of(1)
    assert world.wait(world.put("k", "v", via="n1")).written
    node = world.node("n1").node

    node._healer.heal(b"k", ())

    assert node.end().writes[b"k"].record()[0].value == b"v"


def test_a_waiver_goes_to_a_node_where_only_a_damaged_copy_waits() -> None:
    """It counts and votes in all its partitions. The same holds of a damaged register."""
    world = world_of(3)
    world.disk("n1").damage(b"k")
    world.crash("n3")
    world.get("k", via="n1")
    world.run(3_000)
    damaged, well = (world.node(name).node.report() for name in ("n1", "n2"))
    assert waivable(damaged) == waivable(replace(well, holes=1)) == "1 damaged keys"
    assert not waivable(well)
