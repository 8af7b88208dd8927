"""Answered requests by kind, mode and outcome, for the metrics.

Promises: every request counts, also one without a record. Never: runs on a node that serves no metrics.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from kvnode.core.metering.counts import NATIVE_NAMES
from kvnode.protocol.messages import Error, Failed, Got, Scan, Transact
from kvnode.protocol.types import MODES

OUTCOMES = {0: "ok"} | {int(error): error.name.lower() for error in Error}
ONLY_MODE: dict[type, str] = {Transact: "strong", Scan: "none"}
"""The label `mode` of requests that name none."""
TWO_VERSIONS = b"\x92"
"""How msgpack begins an array of two. A record that sorts lower has at most one version."""


class Outcomes:
    """Answered requests by kind, mode and outcome."""

    def __init__(self) -> None:
        self._counts = {
            kind: [[0] * (max(OUTCOMES) + 1) for _ in range(1 if kind in ONLY_MODE else len(MODES))]
            for kind in NATIVE_NAMES
        }
        """Kind -> mode -> error, or 0 -> requests. Lists, because a tuple as a key costs twice the time."""
        self.sibling_reads = 0
        """Gets that were answered with concurrent versions."""

    def count(self, request: Any, reply: Any) -> None:
        """A request has got this reply."""
        kind = type(request)
        if kind not in NATIVE_NAMES:
            return
        by_error = self._counts[kind][0 if kind in ONLY_MODE else request.mode]
        by_error[reply.error if type(reply) is Failed else 0] += 1
        if type(reply) is Got and reply.record >= TWO_VERSIONS:
            self.sibling_reads += 1

    def totals(self) -> Counter[tuple[str, ...]]:
        """Kind, mode and outcome -> requests. Every combination is there, also with 0."""
        modes = {number: name for name, number in MODES.items()}
        return Counter(
            {
                (NATIVE_NAMES[kind], ONLY_MODE.get(kind) or modes[mode], outcome): by_error[error]
                for kind, by_mode in self._counts.items()
                for mode, by_error in enumerate(by_mode)
                for error, outcome in OUTCOMES.items()
            }
        )
