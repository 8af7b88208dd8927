"""`kvctl simulate --mode strong`: every key is judged as a register, and a store that is none is
found.

kvctl simulate --seed 1..100 --mode strong --profile hostile          # more of them, on all cores
"""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from kvctl.cli import run as kvctl
from kvctl.scenarios.simulating import run
from kvnode.config import Settings
from kvnode.core.registers import acceptor
from kvnode.core.state.promises import Promises
from kvnode.core.values.consensus import NOT_ACCEPTED
from tests.harness.cases import many, some
from tests.harness.sim.plants import a_write_is_made_again, reads_do_not_complete_what_they_show
from tests.harness.sim.schedules import stored

SHORT = ["simulate", "--mode", "strong", "--minutes", "1", "-o", "json"]


def told(capsys: pytest.CaptureFixture[str]) -> dict[str, object]:
    found: dict[str, object] = json.loads(capsys.readouterr().out)
    return found


def test_the_command_says_whether_it_was_linearizable(capsys: pytest.CaptureFixture[str]) -> None:
    """True, in the JSON of the contract; null in other modes, where nobody asked."""
    assert kvctl([*SHORT, "--nodes", "3", "--seed", "3", "--profile", "rough"]) == 0
    said = told(capsys)
    assert (said["linearizable"], said["verdict"]) == (True, "pass")
    assert said["acked"] == said["survivors"]
    assert (
        kvctl([*SHORT, "--nodes", "3", "--seed", "3", "--profile", "calm", "--mode", "quorum"]) == 0
    )
    assert told(capsys)["linearizable"] is None


def test_a_leave_may_wait_for_a_wiped_node_that_is_still_down_when_the_run_ends():
    """That node takes its partitions only after the write deadline, which is no failure to heal."""
    report = run(stored("leave_awaits_wiped_node"))
    assert report.passed
    assert report.healed_ms > Settings().write_deadline_ms


def promises_bind_nobody(patch: pytest.MonkeyPatch) -> None:
    """An acceptor takes whatever comes, under whatever ballot, and asserts nothing."""
    patch.setattr(acceptor, "assert_acceptable", lambda *_: None)
    patch.setattr(Promises, "_assert_not_lower", lambda *_: None)
    patch.setattr(Promises, "of", lambda self, keys, *_: [NOT_ACCEPTED] * len(keys))


PLANTED: dict[Callable[[pytest.MonkeyPatch], None], tuple[range, int]] = {
    reads_do_not_complete_what_they_show: (range(6, 11), 100),
    a_write_is_made_again: (range(1, 9), 200),
    promises_bind_nobody: (range(1, 6), many(15, 60)),
}
"""Each bug, seeds of which one at least shows it, and at how many operations a second."""


@pytest.mark.parametrize("plant", some(PLANTED, promises_bind_nobody))
def test_a_store_that_is_no_register_fails(
    plant: Callable[[pytest.MonkeyPatch], None],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Exit 1, `"linearizable": false`, the key and what its clients were told; the replay says the
    same.
    """
    seeds, rate = PLANTED[plant]
    plant(monkeypatch)
    for seed in seeds:
        code = kvctl([*SHORT, "--seed", str(seed), "--profile", "hostile", "--rate", str(rate)])
        said = told(capsys)
        if said["linearizable"] is False:
            break
    else:
        raise AssertionError(f"not found by {seeds}")
    assert (code, said["verdict"]) == (1, "fail")
    claims = {violation["claim"] for violation in said["other"]}  # type: ignore[attr-defined]
    asserted = {"invariants_hold"} if plant is a_write_is_made_again else set()
    assert claims == {"linearizable"} | asserted
    assert kvctl([*str(said["replay"]).split()[1:], "-o", "json"]) == 1
    assert told(capsys)["trace_hash"] == said["trace_hash"]


MINE = """
about = "mine"
seconds = 20
[workload]
mode = "strong"
keys = 3
[[fault]]
every = "3s"
kind = "kill"
node = "any"
for = "1s"
"""


def test_a_scenario_may_be_of_mode_strong(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The same checker, the same JSON."""
    path = tmp_path / "mine.toml"
    path.write_text(MINE)
    assert kvctl(["scenario", "run", str(path), "--on", "sim", "-o", "json"]) == 0
    said = told(capsys)
    assert (said["linearizable"], said["verdict"]) == (True, "pass")
    assert said["faults"]["kill"] >= 4  # type: ignore[index]
