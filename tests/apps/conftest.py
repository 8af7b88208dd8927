"""One cluster for all programs, with the settings of a cache."""

from __future__ import annotations

import pytest

from tests.suites.servers import three_nodes


@pytest.fixture(scope="session")
def nodes():
    with three_nodes() as started:
        yield started
