"""Scenarios: the ones that come with kvctl, in this folder, and those of users, in any folder.

A name without a slash or `.toml` means a scenario that comes with kvctl.

running.py      from a file and a seed to a verdict. Read this first
live.py         a real cluster as the ground on which a case is run
striking.py     does the faults of a case to that cluster
machines.py     its processes
ending.py       waits until it is quiet, and reads what every owner holds
simulating.py   many seeds in the simulator, on all cores
sessions.py     the Python client on a simulated cluster
blocking.py     the same for code that waits for its answers
tools.py        conversions, backups, restores and scripts on a simulated cluster
schedule.py     the backup service there
sandbox.py      a temporary home in which the commands of a demo or a lab run
abridged.py     their output, without ids and timestamps
cues.py         what the film, a demo or a scenario tells the console
tradeoffs.py    the scenarios that compare R, W and the modes, and what their results must show
verdict.py      the result, as text and as JSON
"""

from __future__ import annotations

from pathlib import Path

from kvctl.client.errors import Invalid, KvError
from kvctl.scenarios import tradeoffs
from kvctl.scenarios.cues import screen_problem
from kvnode.config.tomlfile import TomlError, read_text
from kvnode.sim.cases.scenario import Scenario, ScenarioWrong, parse

__all__ = ["NoScenario", "Scenario", "built_in_text", "load", "shipped"]

HERE = Path(__file__).parent


class NoScenario(KvError):
    """There is neither a file nor a scenario of this name."""

    exit = 5


def shipped() -> dict[str, Scenario]:
    """The scenarios that come with kvctl, by name."""
    return {path.stem: load(str(path)) for path in sorted(HERE.glob("*.toml"))}


def built_in_text(name: str) -> str:
    """The file of a scenario that comes with kvctl. Raises `NoScenario`."""
    if name in tradeoffs.CELLS:
        return tradeoffs.CELLS[name].text
    if name not in {path.stem for path in HERE.glob("*.toml")}:
        raise NoScenario(f"there is no scenario {name!r}", "kvctl scenario ls")
    return read_text(HERE / f"{name}.toml")


def load(name: str) -> Scenario:
    """Read a scenario, by its file or its name. Raises `NoScenario` or `Invalid`."""
    path, is_file = Path(name), "/" in name or name.endswith(".toml")
    if is_file and path.exists() and not path.is_file():
        raise Invalid(
            f"{name} is {'a directory' if path.is_dir() else 'not a regular file'}: name a TOML file"
        )
    if is_file and not path.is_file():
        raise NoScenario(f"there is no scenario {name!r}", "kvctl scenario ls")
    try:
        return parse(read_text(path) if is_file else built_in_text(name), screen_problem)
    except (TomlError, ScenarioWrong) as error:
        raise Invalid(f"{name}: {error}") from error
