"""Who learns a value from another owner has not accepted it in time. A higher ballot may have been
promised meanwhile, and may yet win.
"""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.core.values.consensus import EMPTY, Register, encode_register
from kvnode.protocol.types import Ballot, Version, encode_record
from kvnode.sim.world.world import World
from tests.harness.registers import get


def accepted(world: World, value: bytes | None, ago_ms: int) -> Register:
    """A register that has accepted a value some time ago."""
    ballot = Ballot(world.wall_ms - ago_ms << 16, 7)
    return Register(ballot, ballot, encode_record((Version(7, ballot.time, {}, value),)))


@pytest.mark.parametrize("before", ["a value", "a promise", "a floor"])
def test_one_of_five_owners_learns_what_it_may_have_promised(
    before: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """n4 and n5 accepted b. Then n1, n2 and n3 promised a higher ballot, whose value only n1 accepted.
    n2 loses its disk, and learns b. What n2, n4 and n5 show then must stay when n1 is back.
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
    world.wipe("n2")
    world.run(1_000)
    world.restart("n2")
    world.run_until(lambda: not world.node("n2").local.standing.voteless)
    world.crash("n3")
    shown = get(world, "n4").values

    world.restart("n1")
    world.run_until(lambda: not world.node("n1").local.standing.voteless)
    world.crash("n5")
    assert get(world, "n1").values == shown
