"""Runs `kvctl diagnose` beside the console's polls.

Promises: one run at a time, with pauses that grow with its cost. Each result is handed out once, and
is small enough to be recorded. Never: delays a poll other than the first.
"""

from __future__ import annotations

import math
import threading
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from kvctl.client.errors import KvError
from kvctl.facts.diagnosis.causes import Diagnosis
from kvctl.facts.diagnosis.shared import without_repeats
from kvctl.facts.rules import Finding
from kvctl.local.cluster import Cluster
from kvctl.operate.diagnose import diagnose
from kvctl.target import Target

PAUSE_S, PAUSE_S_MAX = 5.0, 90.0
CPU_SHARE = 0.02
"""Between those pauses, the share of a core that the runs may take."""
FIRST_WAIT_S = 0.5
"""The first poll waits so long, so that the overview does not open with "nothing is wrong"."""
NOTES_MAX, SERIES_MAX = 20, 6


class Diagnoser:
    """The diagnoses of one cluster."""

    def __init__(self, target: Target, cluster: Cluster | None) -> None:
        self._target = target
        self._cluster = cluster
        self._due = 0.0
        self._results: deque[Diagnosis] = deque(maxlen=1)

    def take(self, silent: Sequence[str]) -> Diagnosis | None:
        """Return a new result if there is one. Start a run if one is due, without the silent nodes."""
        if time.monotonic() >= self._due:
            is_first = not self._due
            self._due = math.inf
            run = threading.Thread(target=self._run, args=(silent,), name="diagnose", daemon=True)
            run.start()
            if is_first:
                run.join(FIRST_WAIT_S)
        return self._results.pop() if self._results else None

    def start_over(self) -> None:
        """Drop what was found, and what a run under way finds: it is of another cluster."""
        self._results = deque(maxlen=1)
        if self._due != math.inf:
            self._due = time.monotonic()

    def _run(self, silent: Sequence[str]) -> None:
        began, results = time.thread_time(), self._results
        try:
            # The poll itself reports a cluster that cannot be reached.
            with suppress(KvError), self._target.client() as client:
                log = self._cluster.faults() if self._cluster else None
                found = diagnose(client, silent=silent, local=log is not None, processes=log)
                notes = [
                    _with_few_series(note) for note in without_repeats(found.notes)[:NOTES_MAX]
                ]
                results.append(replace(found, notes=notes))
        finally:
            pause_s = (time.thread_time() - began) / CPU_SHARE
            self._due = time.monotonic() + min(max(PAUSE_S, pause_s), PAUSE_S_MAX)


def _with_few_series(note: Finding) -> Finding:
    evidence = [replace(each, series=each.series[:SERIES_MAX]) for each in note.evidence]
    return replace(note, evidence=tuple(evidence))
