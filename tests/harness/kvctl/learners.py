"""A learner for tests, who replies by a function of what the lesson shows."""

from __future__ import annotations

import time
from collections.abc import Callable

from kvctl.labs.lesson import LessonState


class Scripted:
    """Keeps the last picture of each step."""

    def __init__(self, decide: Callable[[LessonState], str | None]) -> None:
        """`decide` returns the reply; None to let the lesson wait."""
        self._decide = decide
        self._now = LessonState()
        self.steps: dict[int, LessonState] = {}

    def show(self, progress: LessonState) -> None:
        self._now = self.steps[progress.step] = progress

    def reply(self, timeout_s: float | None) -> str | None:
        assert self._now.phase != "stuck", f"{self._now.detail}\n{self.transcript}"
        line = None if self._now.phase == "wait" else self._decide(self._now)
        if line is None:
            assert timeout_s is not None, f"the lesson waits for ever:\n{self.transcript}"
            time.sleep(min(timeout_s, 0.2))
        return line

    @property
    def transcript(self) -> str:
        """All that was shown."""
        return "\n".join(note.text for step in self.steps.values() for note in step.notes)
