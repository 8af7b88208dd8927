"""What a node uses at one moment, and how that changes over a run.

Promises: memory is the resident size of the node and its Lua process. Growth is that of a least-squares
line, so that it does not depend on where between two flushes the first and the last sample fall.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from statistics import linear_regression
from typing import NamedTuple

import psutil

GROWTH_MAX = 0.02


class Sample(NamedTuple):
    """One node's resources."""

    seconds: float
    memory_bytes: int
    descriptors: int


def measure(node: psutil.Process, seconds: float) -> Sample:
    """Sample a node. Raises `psutil.Error` if it has ended."""
    if node.status() == psutil.STATUS_ZOMBIE:
        raise psutil.ZombieProcess(node.pid)
    memory = node.memory_info().rss
    for child in node.children():
        with suppress(psutil.NoSuchProcess):
            memory += child.memory_info().rss
    return Sample(seconds, memory, node.num_fds())


def memory_growth(samples: Sequence[Sample]) -> float:
    """By what share memory has grown in the last third of the time."""
    end = samples[-1].seconds
    start = end * 2 / 3
    last = [sample for sample in samples if sample.seconds >= start]
    slope, intercept = linear_regression(
        [sample.seconds for sample in last], [sample.memory_bytes for sample in last]
    )
    return slope * (end - start) / (intercept + slope * start)
