"""Three nodes for all comparisons, and their seeds."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from tests.suites.servers import Nodes, three_nodes

FIRST, _, LAST = os.environ.get("PEERS_SEEDS", "1..1").partition("..")
SEEDS = range(int(FIRST), int(LAST or FIRST) + 1)


@pytest.fixture(scope="package")
def nodes() -> Iterator[Nodes]:
    """A cluster that may be flushed."""
    with three_nodes("-q", "16") as cluster:
        yield cluster
