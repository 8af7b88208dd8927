"""How long scripts take, by what the Lua process has measured of their last runs.

Promises: an estimate rises at once, and falls by half at most with each batch. Never: is needed for safety:
it only decides how many scripts share a batch.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from zlib import crc32

from kvnode import config
from kvnode.protocol.transactions import SCRIPT, Transact
from kvnode.protocol.types import Address, Millis


class ScriptCosts:
    """The estimates of one node."""

    def __init__(self) -> None:
        self._ms: dict[int, Millis] = {}
        """The checksum of a transaction's scripts -> their processor time."""

    def note(self, requests: Sequence[tuple[Address, Transact]], work_us: Sequence[int]) -> None:
        """A batch was evaluated, and its transactions took these times."""
        if len(self._ms) >= config.SCRIPTS_KEPT:
            self._ms.clear()
        if len(work_us) == 1:
            self._update(_scripts_of(requests[0][1]), work_us[0] / 1000)
            return
        runs: dict[int, list[int]] = defaultdict(list)
        for (_, request), micros in zip(requests, work_us, strict=False):
            runs[_scripts_of(request)].append(micros)
        for scripts, times in runs.items():
            self._update(scripts, sum(times) / len(times) / 1000)

    def _update(self, scripts: int, measured_ms: Millis) -> None:
        lowest_ms = self._ms.get(scripts, 0) / 2
        self._ms[scripts] = measured_ms if measured_ms > lowest_ms else lowest_ms

    def expected_ms(self, request: Transact) -> Millis:
        """The processor time that a transaction with scripts will probably take."""
        return self._ms.get(_scripts_of(request), config.NEW_SCRIPT_MS)


def _scripts_of(request: Transact) -> int:
    total = 0
    for step in request.steps:
        if step.function == SCRIPT and step.args:
            total = crc32(step.args[0], total)
    return total
