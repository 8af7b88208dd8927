"""Who learns a value from another owner has not accepted it in time. A higher ballot may have been
promised meanwhile, and may yet win.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.state.floors import raise_floor
from kvnode.core.values.consensus import EMPTY, Register, decode_register, encode_register
from kvnode.protocol.messages import Condition, Explain, Written
from kvnode.protocol.types import Ballot, Version, encode_record
from kvnode.sim.world.network import Weather
from kvnode.sim.world.world import World
from tests.harness.core.hand import N1, N2
from tests.harness.sim.registers import get, prepare_next_write, put
from tests.harness.sim.reshaping import LEAVE, committed


def accepted(world: World, value: bytes | None, ago_ms: int) -> Register:
    """A register that has accepted a value some time ago."""
    ballot = Ballot(world.wall_ms - ago_ms << 16, 7)
    return Register(ballot, ballot, encode_record((Version(7, ballot.time, {}, value),)))


@pytest.mark.parametrize(
    ("before", "lost"),
    [("a value", "disk"), ("a promise", "disk"), ("a floor", "disk"), ("a floor", "row")],
)
def test_one_of_five_owners_learns_what_it_may_have_promised(
    before: str, lost: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n4 and n5 accepted b. Then n1, n2 and n3 promised a higher ballot, whose value only n1 accepted.
    n2 loses that, and learns b. What n2, n4 and n5 show then must stay when n1 is back.
    """
    monkeypatch.setattr(config, "BALLOT_LIFE_MS", 300)
    monkeypatch.setattr(config, "BALLOTS_DEAD_MS", 600)
    world = World(seed=1, nodes=5, n=5, settings=Settings(deadline_ms=300))
    world.run(100)
    world.crash("n1")
    a = accepted(world, b"a", 30) if before == "a value" else EMPTY
    b = accepted(world, None if before == "a value" else b"b", 20)
    c = accepted(world, b"c", -30_000 if before == "a promise" else 10)
    world.disk("n1")._platter_registers[b"k"] = encode_register(c)
    for name, kept in (("n3", Register(c.promised, a.accepted, a.value)), ("n4", b), ("n5", b)):
        world.disk(name).write_registers({b"k": encode_register(kept)})
    monkeypatch.setattr(config, "REGISTER_WAIT_MS", 60_000)
    promised = world.disk("n3").register(b"k")
    if before == "a floor":
        world.disk("n3").write_registers({b"k": b""})
        third = world.node("n3").local
        raise_floor(third.outbox, third.routes.partition(b"k"), c.promised)
    if lost == "disk":
        world.wipe("n2")
        world.run(1_000)
        world.restart("n2")
        world.run_until(lambda: not world.node("n2").local.standing.voteless)
    else:
        world.disk("n2").write_registers({b"k": promised})
        world.disk("n2").damage_register(b"k")
        world.ask("n2", Explain(world.clients.next_number(), b"k", 300))  # meets the damage
        world.run_until(lambda: not world.disk("n2").damaged_registers)
    world.crash("n3")
    shown = get(world, "n4").values

    world.restart("n1")
    world.run_until(lambda: not world.node("n1").local.standing.voteless)
    world.crash("n5")
    assert get(world, "n1").values == shown


def test_owners_that_copy_a_value_from_one_that_leaves_have_not_chosen_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Only n3 accepted b in place of a. It leaves. n1 and n2 promise a ballot for c in place of a, and
    then copy b. All three hold b, and a reader must not see it if c is still made.
    """
    monkeypatch.setattr(config, "READY_FRESH_MS", -1)  # other partitions take their time
    world = World(seed=1)
    world.network.holds_cut = 0.0
    world.run(300)
    a = world.wait(put(world, "a", "n3"))
    world.run(20)
    prepare_next_write(world, "n3")
    put(world, "b", "n3", context=a, condition=Condition.MATCH)
    world.run_until(lambda: world.node("n3").local.counters["strong_writes"] == 2)
    world.partition({"n3"}, {"n1", "n2"})
    world.run(20)
    world.crash("n3")
    world.heal()
    committed(world, "n1", (LEAVE, "n3", ""))
    world.run(config.YIELD_MS)
    world.network.weather[N2, N1] = Weather(delay=15_000)
    c = put(world, "c", "n1", context=a, condition=Condition.MATCH, timeout_ms=5_000)
    world.run(20)
    world.network.weather.clear()
    world.restart("n3")
    disks = [node.disk for node in world.nodes.values()]
    world.run_until(lambda: len({decode_register(d.accepted(b"k")).value for d in disks}) == 1)

    assert get(world, "n2").values == [b"b"]
    assert not isinstance(world.wait(c).result, Written)
