"""A series of transactions lets the other writers of its keys in."""

from itertools import count, product

import pytest

from kvnode.protocol.messages import Put, Written
from kvnode.protocol.types import DEFAULT, STRONG
from tests.harness.cases import some
from tests.harness.sim.doors import Client, ask, started

VIA = "n1"
LAYOUTS = "record at an owner", "record at another node", "one round"
PLACES = "the coordinator", "an owner", "no owner"


class Series:
    """Clients of n1 that repeat a transaction on two keys, on five nodes whose commits take 8 to 12 ms."""

    def __init__(self, layout, clients):
        self.world = world = started(nodes=5)
        for name in world.names:
            world.disk(name).commit = 80, 120
        is_owner = layout != "record at another node"
        self.first = self._key("a", lambda owners: (VIA in owners) == is_owner)
        self.owners = set(world.owners(self.first))
        self.other = self._key(
            "b", lambda owners: (owners == self.owners) == (layout == "one round")
        )
        self.replies = []
        self.counters = world.node(VIA).local.counters
        for _ in range(clients):
            self._repeat(Client(world, VIA).wire)
        world.run(200)

    def _key(self, letter, suits):
        names = (f"{letter}{number}" for number in count())
        return next(name for name in names if suits(set(self.world.owners(name))))

    def _repeat(self, wire):
        def on_exec(reply):
            self.replies.append(reply)
            self._repeat(wire)

        increments = [(b"INCR", key.encode()) for key in (self.first, self.other)]
        wire.send([(b"MULTI",), *increments], lambda _: None, whole=True)
        wire.send([(b"EXEC",)], on_exec, whole=True)

    def node(self, place):
        if place == "the coordinator":
            return VIA
        others = (name for name in self.world.names if name != VIA)
        return next(name for name in others if (name in self.owners) == (place == "an owner"))


def increment(series, node):
    return isinstance(ask(series.world, node, f"INCR {series.first}"), int)


def native_put(series, node):
    put = Put(
        series.world.clients.next_number(), series.first.encode(), b"1", DEFAULT, STRONG, 2_000
    )
    return isinstance(series.world.ask(node, put), Written)


def watched_increment(series, node):
    lines = f"WATCH {series.first}", "MULTI", f"INCR {series.first}", "EXEC"
    return isinstance(ask(series.world, node, *lines), list | None)


@pytest.mark.parametrize(
    ("layout", "place", "write", "clients"),
    some(
        product(LAYOUTS, PLACES, (increment, native_put, watched_increment), (1, 3)),
        ("record at an owner", "the coordinator", native_put, 3),
        ("record at an owner", "an owner", watched_increment, 3),
        ("record at another node", "an owner", native_put, 1),
        ("one round", "an owner", increment, 3),
    ),
)
def test_a_write_of_the_first_key_gets_its_turn(layout, place, write, clients):
    series = Series(layout, clients)
    world = series.world
    for _ in range(3):
        began = world.now_ms
        assert write(series, series.node(place))
        assert world.now_ms - began < 700
        done = len(series.replies)
        world.run(400)
        assert len(series.replies) > done

    assert all(isinstance(reply, list) for reply in series.replies)


@pytest.mark.parametrize("layout", LAYOUTS[:2])
@pytest.mark.parametrize("place", PLACES[:2])
def test_a_series_soon_replaces_its_records_again(layout, place):
    series = Series(layout, clients=1)
    assert native_put(series, series.node(place))
    series.world.run(500)
    done, replaced = len(series.replies), series.counters["records_replaced"]

    series.world.run(300)

    assert series.counters["records_replaced"] - replaced >= len(series.replies) - done - 1 > 5
    assert not series.counters["transactions_unfinished"]


def test_owners_at_which_reads_wait_for_a_series_do_not_count_as_slow():
    series = Series("record at an owner", clients=1)
    node = series.node("no owner")
    for _ in range(4):
        assert increment(series, node)
        for _ in range(4):
            assert isinstance(ask(series.world, node, f"GET {series.first}"), bytes)
        assert not series.world.node(node).local.peers.ranking.slow
