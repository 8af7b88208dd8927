"""All that a release offered to programs is still there: `surface.txt` has one fact a line.

A failure here is a break. Bring the name back (`kvctl/compat.py`); never remove its line.
"""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from tests.conftest import Kvctl
from tests.releases import surface

CORRECTED = "(mode=) defaults to 'eventual'"
"""Without a mode a call follows its key. That is `eventual` for every key but a register."""


def assert_kept(today: Iterable[str], *kinds: str) -> None:
    """Each recorded fact of these kinds holds today."""
    promised = {fact for fact in surface.recorded() if fact.split()[0] in kinds}
    assert promised
    lost = sorted(fact for fact in promised - set(today) if not fact.endswith(CORRECTED))
    assert not lost, "\n".join(["a release offered these:", *lost])


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_every_python_name_and_every_way_to_call_it_is_still_there() -> None:
    """With the places, names and defaults of arguments, and the exit code of each error."""
    assert_kept(surface.python(), "import", "python")


def test_every_command_and_flag_is_still_there() -> None:
    """Of `kvctl`, and of `kvnode run`."""
    assert_kept(surface.commands(), "command")


def test_every_setting_is_still_there() -> None:
    """A file that names one which is gone would be refused."""
    assert_kept(surface.settings(), "setting", "variable", "keys.toml")


def test_every_field_of_json_is_still_printed(kvctl: Kvctl) -> None:
    """By the same command lines on real nodes, under the same schema."""
    kvctl.up(3, "-q", "16", "--fronts")
    assert_kept(surface.fields(kvctl), "json")
