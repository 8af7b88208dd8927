"""What the receipt of a write covers if a forwarder has named it, and has made several attempts."""

import pytest

from kvnode.protocol.types import ALL
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World

KEY = b"k"
WINNERS = ["first", "hedge", "fallback"]


@pytest.fixture
def world() -> World:
    world = World(1, nodes=4)
    world.run(1_000)
    return world


def put_twice(world: World, winner: str, *, siblings: bool = False) -> Call:
    """An unnamed put of which several nodes mint a version, and `winner` answers."""
    via, owners = world.stranger(KEY), world.owners(KEY)
    for owner in owners:
        world.partition([owner], set(owners) - {owner})
    delays = {"first": (300, 900, 900), "hedge": (900, 1, 1), "fallback": (4_000,) * 3}[winner]
    for owner, ms in zip(owners, delays, strict=True):
        world.network.weather[owner, via] = Weather(tenths(ms))
    put = world.put(KEY, "twice", via, w=1, siblings=siblings, timeout_ms=5_000)
    if winner == "fallback":
        world.run(100)
        world.partition([via], owners)
    world.wait(put)
    minted = {
        version.actor: "first" if owner == owners[0] else "hedge"
        for owner, record in world.replicas(KEY).items()
        for version in record
        if version.value == b"twice"
    }
    assert minted.pop(put.written.actor, "fallback") == winner
    assert minted
    world.network.weather.clear()
    world.heal()
    world.converge()
    return put


def left_by_delete(world: World, put: Call) -> list[bytes]:
    via = world.stranger(KEY)
    assert world.wait(world.delete(KEY, via, context=put)).written
    world.converge()
    values = world.wait(world.get(KEY, via, r=ALL)).values
    assert not world.violations()
    return values


@pytest.mark.parametrize("winner", WINNERS)
def test_a_delete_with_a_receipt_covers_every_attempt(world: World, winner: str) -> None:
    assert left_by_delete(world, put_twice(world, winner)) == []


def test_a_receipt_spares_a_later_write_through_the_same_forwarder(world: World) -> None:
    put = put_twice(world, "hedge")
    world.wait(world.put(KEY, "later", world.stranger(KEY), client="other"))
    assert left_by_delete(world, put) == [b"later"]


def test_the_receipt_of_a_sibling_spares_an_earlier_write_of_that_forwarder(world: World) -> None:
    world.wait(world.put(KEY, "earlier", world.stranger(KEY), w=ALL, client="other"))
    assert left_by_delete(world, put_twice(world, "hedge", siblings=True)) == [b"earlier"]
