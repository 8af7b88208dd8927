"""A list of keys shows one moment, although its owners are read at different times."""

import pytest

from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from tests.harness.sim.doors import Client, ask, started


@pytest.mark.parametrize("owns_one", [False, True])
@pytest.mark.parametrize(
    "writes", [["SET a 1", "SET {} 1"], ["MSET a 1 {} 1"], ["DEL a", "DEL {}"]], ids=" ".join
)
def test_a_list_never_shows_a_write_without_the_one_before(writes, owns_one):
    world = started(nodes=9)
    near = world.owners("a")
    key = next(key for key in map(str, range(999)) if {*near}.isdisjoint(world.owners(key)))
    far = world.owners(key)
    reader = near[0] if owns_one else min({*world.names} - {*near, *far})
    ask(world, far[0], f"MSET a 0 {key} 0")
    world.run(500)
    assert ask(world, reader, f"MGET a {key}") == [b"0", b"0"]
    for owner in far:
        world.network.weather[reader, owner] = Weather(tenths(150))

    replies = Client(world, reader).send(f"MGET a {key}")
    world.run(10)
    for line in writes:
        ask(world, near[1], line.format(key))
    world.run_until(lambda: replies)

    new = None if "DEL a" in writes else b"1"
    assert replies == [[new, new]]
