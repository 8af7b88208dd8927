"""The hosts of each test, or the reason why this machine cannot have any."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.hosts.network import why_not_here
from tests.hosts.site import Site

reason_to_skip = cache(why_not_here)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """A switch with the operator's host."""
    if reason_to_skip():
        pytest.skip(reason_to_skip())
    made = Site(tmp_path)
    try:
        yield made
    finally:
        made.network.close()
