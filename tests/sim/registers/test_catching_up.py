"""An owner that is behind takes chosen registers without a round (docs/internals/catching-up.md)."""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.healing import catchup
from kvnode.core.state.floors import raise_floor
from kvnode.core.values.consensus import Register, encode_register, pack_ballot, with_promise
from kvnode.protocol.messages import Written
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import Ballot
from kvnode.sim.world.world import World
from tests.harness.sim.differing_registers import (
    OFTEN,
    ballots,
    counter,
    get,
    half_done,
    kept,
    miss_a_write,
    put,
)

KEYS = [f"k{number}" for number in range(40)]


@pytest.fixture
def world() -> World:
    return World(seed=1, settings=OFTEN)


def test_missed_writes_and_deletes_arrive_under_their_ballots_and_once(world: World) -> None:
    """Some keys are new to the owner, and each side begins the exchange of some partitions."""
    for key in KEYS[:20]:
        put(world, key, "old")
    world.converge()
    miss_a_write(world, *KEYS[1:])
    world.crash("n3")
    assert isinstance(put(world, KEYS[0], None).result, Written)
    chosen = {key: kept(world, key)["n1"] for key in KEYS}
    world.restart("n3")
    world.converge()
    for key in KEYS:
        assert set(kept(world, key).values()) == {chosen[key]}
    assert counter(world, "registers_caught_up") == len(KEYS)
    assert counter(world, "registers_repaired") == len(KEYS)


def test_a_value_that_a_minority_holds_is_not_spread_under_its_ballot(world: World) -> None:
    put(world, "k", "old")
    half_done(world, "k", "new")
    abandoned = kept(world, "k")["n1"].accepted
    world.converge()
    (ballot,) = ballots(world, "k")
    assert ballot > abandoned
    assert counter(world, "registers_caught_up") == 0


def test_two_of_five_owners_are_no_majority() -> None:
    world = World(seed=1, nodes=5, n=5, settings=OFTEN)
    put(world, "k", "old")
    world.converge()
    register = kept(world, "k")["n1"]
    later = Ballot(register.accepted.time + 1, register.accepted.by)
    for name in ("n1", "n2"):
        row = encode_register(Register(later, later, register.value))
        world.node(name).local.outbox.keep_register(b"k", row)
    world.run_until(
        lambda: kept(world, "k")["n1"].accepted == kept(world, "k")["n2"].accepted == later
    )
    world.converge()
    assert min(ballots(world, "k")) > later
    assert counter(world, "registers_caught_up") == 0


@pytest.mark.parametrize("bound_by", ["promise", "floor"])
def test_an_owner_takes_nothing_below_what_it_has_promised(world: World, bound_by: str) -> None:
    miss_a_write(world, "k")
    chosen = kept(world, "k")["n1"].accepted
    promised = Ballot(chosen.time + 1, 1)
    outbox = world.node("n3").local.outbox
    if bound_by == "floor":
        raise_floor(outbox, partition_of(b"k", world.ring.q), promised)
    else:
        outbox.keep_register(b"k", with_promise(b"", pack_ballot(promised)))
    world.converge()
    assert min(ballots(world, "k")) > promised
    assert counter(world, "registers_caught_up") == 0
    assert get(world, "k", "n3").values == [b"new"]


def test_the_floor_of_another_partition_is_no_obstacle(world: World) -> None:
    """Once its ballot is dead, an acceptor takes the highest floor for that of every partition."""
    miss_a_write(world, "k")
    world.crash("n3")
    chosen = kept(world, "k")["n1"]
    world.run(config.BALLOTS_DEAD_MS + 1_000)
    world.restart("n3")
    other = (partition_of(b"k", world.ring.q) + 1) % world.ring.q
    raise_floor(world.node("n3").local.outbox, other, Ballot(chosen.accepted.time + 1, 1))
    world.converge()
    assert kept(world, "k")["n3"] == chosen


def test_the_sender_keeps_its_own_promise_to_itself(world: World) -> None:
    miss_a_write(world, "k")
    chosen = kept(world, "k")["n1"]
    promised = pack_ballot(Ballot(chosen.accepted.time + 1, 1))
    for name in ("n1", "n2"):
        row = with_promise(encode_register(chosen), promised)
        world.node(name).local.outbox.keep_register(b"k", row)
    world.converge()
    assert kept(world, "k")["n1"].promised > chosen.accepted
    assert kept(world, "k")["n3"] == chosen


def test_under_member_protocol_9_each_register_gets_a_round(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    miss_a_write(world, *KEYS)
    for node in world.nodes.values():
        node.local.protocol = 9
    monkeypatch.setattr(catchup.CatchUp, "offer", lambda *_: pytest.fail("a register is offered"))
    world.converge()
    assert all(len(ballots(world, key)) == 1 for key in KEYS)


def test_the_values_count_toward_the_throttle() -> None:
    """They are in one partition, so its exchanges themselves send next to nothing."""
    per_s, size, count = 100_000, 8_000, 200
    world = World(seed=1, settings=Settings(repair_interval_ms=2_000, repair_bytes_per_s=per_s))
    world.crash("n3")
    world.run(3_000)
    for number in range(count):
        assert isinstance(put(world, f"{{one}}{number}", "x" * size).result, Written)
    world.restart("n3")
    world.run_until(lambda: counter(world, "registers_caught_up") > 0)
    world.run(2_000)
    senders, batch = 2, config.EXCHANGE_BYTES_TARGET + size
    assert counter(world, "registers_caught_up") * size <= senders * (3 * per_s + batch)
    world.converge()
    assert counter(world, "registers_caught_up") >= count
