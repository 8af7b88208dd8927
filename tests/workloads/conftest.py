"""A new cluster for each application."""

from __future__ import annotations

import pytest

from tests.suites.servers import Nodes


@pytest.fixture
def nodes(kvctl) -> Nodes:
    """Three nodes with default settings."""
    kvctl.up(3, "--fronts")
    return Nodes(kvctl)
