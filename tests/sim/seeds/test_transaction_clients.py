"""Transactions, and the mixed workload, at simulated nodes: a few short runs of each.

kvctl simulate --clients transactions --profile hostile --reshape --seed 1..100     # more seeds
kvctl simulate --clients mixed --profile hostile --seed 1..100
"""

from __future__ import annotations

import json

import pytest

from kvctl.cli import run as kvctl
from kvctl.scenarios.simulating import Wanted, run
from kvnode.core.values.consensus import decode_register
from kvnode.protocol.types import decode_record
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.sim.dialogue import ask, send


@pytest.mark.parametrize(
    "words",
    [
        "transactions --profile rough --seed 4",
        "mixed --profile calm --seconds 4",
        *later(
            *(f"transactions --profile hostile --reshape --seed {seed}" for seed in range(1, 11)),
            *(f"mixed --profile hostile --seconds 15 --seed {seed}" for seed in range(1, 6)),
        ),
    ],
)
def test_every_history_is_judged_and_passes(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Some writes are acknowledged in each run."""
    assert kvctl(["simulate", "--clients", *words.split(), "-o", "json"]) == 0
    said = json.loads(capsys.readouterr().out)
    assert (said["linearizable"], said["unjudged"]) == (True, [])
    assert said["ops"] > said["acked"] > 0 and said["histories"] > 0


@pytest.mark.parametrize("clients", ["transactions", "mixed"])
def test_a_part_of_a_case_runs_the_same_each_time(clients: str) -> None:
    """Shrinking and the command that repeats a failure rest on that."""
    wanted = Wanted(seconds=1, profile="rough", mode="strong", clients=clients, ops="2-9")
    assert run(wanted.case(3)) == run(wanted.case(3))
    assert "--seconds 1" in wanted.replay(3) and f"--clients {clients}" in wanted.replay(3)


@pytest.mark.parametrize("words", ["--seconds 1 --minutes 1", "--seconds 0", "--mode quorum"])
def test_what_contradicts_itself_is_a_mistake_of_usage(words: str) -> None:
    """Nothing is simulated."""
    assert kvctl(["simulate", "--clients", "transactions", *words.split()]) == 2


def test_who_has_aborted_one_try_of_a_transaction_does_not_touch_the_next() -> None:
    """n2 aborts the first try, and stands still before it frees b. It goes on when the second try has
    locked b. Random faults hardly ever meet both moments.
    """
    world = World(seed=1)
    world.run(500)

    def locked(key: bytes) -> bool:
        value = decode_register(world.node("n3").local.outbox.register(key)).value
        return bool(value) and decode_record(value)[0].intent is not None

    told = send(world.node("n1").door.connect(), "MSET a 1 b 1")
    world.run_until(lambda: locked(b"b"))
    world.pause("n1")
    send(world.node("n2").door.connect(), "GET b")
    world.run_until(lambda: not locked(b"a"))
    world.pause("n2")
    world.resume("n1")
    world.run_until(lambda: not locked(b"b"))
    world.run_until(lambda: locked(b"b"))
    world.pause("n1")
    world.resume("n2")
    world.run(60)
    world.resume("n1")
    world.run_until(lambda: bool(told))
    assert (told, ask(world, "n3", "MGET a b")) == ([b"OK"], [[b"1", b"1"]])
