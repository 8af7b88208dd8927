"""Processes for one test."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.client import routes
from tests.harness.live.nodes import Nodes, running
from tools.live.watching import WITHIN_S


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    with running(tmp_path) as started:
        yield started


@pytest.fixture
def every_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client that connects waits for a slow endpoint, too, before it decides on its cluster."""
    monkeypatch.setattr(routes, "SECOND_S", WITHIN_S)
    monkeypatch.setattr(routes, "LONE_S", WITHIN_S)
