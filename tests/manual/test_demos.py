"""The stories that the manual names, which take minutes: `make test-all`."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from tests.conftest import Kvctl

STORY_S = 840


@pytest.mark.slow
@pytest.mark.timeout(STORY_S + 60)
@pytest.mark.parametrize("story", ["tour", "backup", "queue", "scale", "unattended"])
def test_a_story_keeps_its_claims(story: str, kvctl: Kvctl) -> None:
    """The tour has the stories about failures, among them `merkle` and `refill`."""
    command = [sys.executable, "-m", "kvctl", "demo", story]
    ran = subprocess.run(command, env=kvctl.env, capture_output=True, text=True, timeout=STORY_S)
    held = re.search(r"(?m)^([1-9]\d*) of \1 claims held", ran.stdout)
    assert ran.returncode == 0 and held, ran.stdout + ran.stderr
