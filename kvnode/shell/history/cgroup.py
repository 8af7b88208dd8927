"""The time for which Linux has held this process back for a CPU limit.

Promises: it reads both versions of cgroups, in a container and on a host. Never: fails without them.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

_GROUP = re.compile(r"(?m)^\d+:(|(?:\w+,)*cpu(?:,\w+)*):/(.*)$")
_THROTTLED = re.compile(rb"throttled_(usec|time) (\d+)")
_UNITS_PER_MS = {b"usec": 1_000, b"time": 1_000_000}


class CpuThrottling:
    """That of this process' cgroup."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._files: list[Path] = []
        self._total_ms = 0
        with suppress(OSError, ValueError):
            for controllers, group in _GROUP.findall((root / "proc/self/cgroup").read_text()):
                mount = root / "sys/fs/cgroup" / controllers
                # A container may see its own group at the top.
                files = mount / group / "cpu.stat", mount / "cpu.stat"
                self._files += [file for file in files if file.exists()]

    def total_ms(self) -> int:
        """Since the group was made. The last reading if there is no new one."""
        for file in self._files:
            with suppress(OSError):
                if found := _THROTTLED.search(file.read_bytes()):
                    self._total_ms = int(found[2]) // _UNITS_PER_MS[found[1]]
                    break
        return self._total_ms
