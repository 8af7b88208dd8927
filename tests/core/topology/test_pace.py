"""The pace of transfers stays within the operator's limit."""

from __future__ import annotations

import pytest

from kvnode import config
from kvnode.core.transfer.pace import Pace


@pytest.mark.parametrize("limit", [1_000, 100_000, 32_000_000])
def test_the_limit_holds_however_many_requests_are_open(limit):
    """Files are asked for whenever that is allowed, and come a tick later."""
    pace, asked = Pace(limit), []
    for now in range(0, 10_000, 20):
        pace.on_tick(now)
        while asked:
            pace.settle(size := asked.pop(), size, 20)
        while not pace.throttled:
            asked.append(pace.reserve())
    assert 9.8 * limit < pace.bytes < 10.2 * limit
    assert 0.85 * limit < pace.per_s < 1.15 * limit


def test_files_grow_until_one_comes_late():
    pace = Pace(0)
    for _ in range(5):
        pace.settle(size := pace.reserve(), size, 50)
    assert pace.reserve() == config.FILE_BYTES_MAX and not pace.throttled
    pace.settle(config.FILE_BYTES_MAX, 0, config.TRANSFER_STEP_MS)
    assert pace.reserve() == config.FILE_BYTES_MIN
