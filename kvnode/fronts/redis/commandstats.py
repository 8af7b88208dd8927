"""The calls and the work of each command, for `INFO commandstats`.

Promises: a reset leaves the node's own counters alone. Never: counts the time that a command waits.
"""

from __future__ import annotations

from collections import Counter

from kvnode import config
from kvnode.core.metering.counts import UNKNOWN_COMMAND, PortCounts


class CommandStats:
    """The counts of a port since the last CONFIG RESETSTAT."""

    def __init__(self) -> None:
        self._calls_before: Counter[str] = Counter()
        self._work_before: Counter[str] = Counter()

    def reset(self, port: PortCounts) -> None:
        """Count from now on."""
        self._calls_before = Counter(port.by_name)
        self._work_before = Counter(port.work_us)

    def rows(self, port: PortCounts) -> dict[str, str]:
        """The section of INFO."""
        called = Counter(port.by_name) - self._calls_before
        del called[UNKNOWN_COMMAND]
        work_us = Counter(port.work_us) - self._work_before
        rows = {}
        for name, calls in sorted(called.items()):
            usec = work_us[name] + calls * config.COMMAND_WORK_US
            rows[f"cmdstat_{name}"] = f"calls={calls},usec={usec},usec_per_call={usec / calls:.2f}"
        return rows
