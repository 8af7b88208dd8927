"""Redis clients at simulated nodes: whatever breaks, what they are told fits into one order.

kvctl simulate --clients redis --profile hostile --reshape --seed 1..100 --minutes 1     # more seeds
"""

from __future__ import annotations

import json

import pytest
from msgspec.structs import replace

from kvctl.cli import run as kvctl
from kvctl.scenarios.simulating import Wanted, run
from kvnode.protocol.types import Ballot
from kvnode.sim.judge.redis import NO_REPLY, Told
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.core.hand import N1, blob, version
from tests.harness.core.voting import (
    accept_of,
)
from tests.harness.sim.guarding import world_of
from tests.harness.sim.registers import accepted
from tests.harness.sim.schedules import stored

SIMULATE = ["simulate", "--clients", "redis", "--profile", "hostile", "--minutes", "1"]


def send(world: World, via: str, line: str) -> list[Told]:
    """Send a command on a new connection. The list will get its reply."""
    told: list[Told] = []
    world.node(via).door.connect().send([tuple(line.encode().split())], told.append)
    return told


def ask(world: World, via: str, line: str) -> Told:
    """The reply to a command."""
    told = send(world, via, line)
    world.run_until(lambda: bool(told))
    return told[0]


@pytest.mark.parametrize("more", ["--seed 19 --nodes 3", *later("--seed 4 --reshape")])
def test_the_verdict_counts_what_was_judged(more: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Each key has a history, and some outcomes in them are unknown."""
    assert kvctl([*SIMULATE, *more.split(), "-o", "json"]) == 0
    said = json.loads(capsys.readouterr().out)
    assert (said["linearizable"], said["histories"]) == (True, said["keys"])
    assert said["ops"] > said["acked"] > said["indeterminate"] > 0


def test_a_value_lives_until_its_expiry_and_no_longer() -> None:
    report = run(stored("reads_around_an_expiry"))
    assert report.passed, report.judgement


def test_a_part_of_a_case_runs_the_same_each_time() -> None:
    """Shrinking and the command that repeats a failure rest on that."""
    wanted = Wanted(minutes=1, profile="hostile", mode="strong", clients="redis", ops="3-20")
    case = replace(wanted.case(7), lasts_ms=2_000)
    assert run(case) == run(case)
    assert "--clients redis" in wanted.replay(7)


def test_redis_clients_are_judged_in_no_other_mode() -> None:
    """To ask for one is a mistake of usage."""
    assert kvctl([*SIMULATE, "--mode", "quorum"]) == 2


def test_a_connection_lives_at_its_node() -> None:
    """It stands still with that node, and dies with it. Times to live go by the median clock."""
    world = world_of(3)
    assert ask(world, "n1", "SET k v EX 100") == b"OK"
    world.wall_skew("n2", 5_000)
    assert (ask(world, "n1", "TTL k"), ask(world, "n2", "TTL k")) == (100, 100)
    world.pause("n2")
    told = send(world, "n2", "PING")
    world.run(100)
    assert not told
    world.crash("n2")
    world.restart("n2")
    world.run(100)
    assert told == [NO_REPLY]


@pytest.mark.parametrize(("line", "nothing"), [("GET k", None), ("EXISTS k", 0)])
def test_a_first_write_that_is_half_done_is_no_value_of_another_mode(
    line: str, nothing: Told
) -> None:
    """Only n1 has accepted it, and its disk is slow, so the other two say that there is nothing."""
    world = world_of(3)
    half = accept_of(
        rid=0,
        epoch=1,
        key=b"k",
        ballot=Ballot(version(5, 1).time, 5),
        record=blob(version(5, 1)),
        deadline=world.wall_ms + 2_000,
    )
    world.disk("n1").commit = (1_000, 1_000)
    world.node("n2").send([(N1, [half])])
    world.run(5)
    assert ask(world, "n1", line) == nothing
    world.run(150)
    assert accepted(world) == [True, False, False]
