"""The way between the core and the Lua process.

Promises: a result is acted on in a turn of its own. Never: runs Lua, or waits for it.
"""

from __future__ import annotations

from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
from kvnode.core.state.local import Local
from kvnode.core.tasks.scheduler import Tasks


class Scripts:
    """The jobs that tasks have for the shell."""

    def __init__(self, local: Local, tasks: Tasks) -> None:
        self._local = local
        self._tasks = tasks
        self.due = tasks.jobs
        """The jobs that there are to take."""

    def take_jobs(self) -> list[ScriptJob]:
        """What the shell is to have evaluated."""
        jobs = self.due.copy()
        self.due.clear()
        return jobs

    def on_result(self, result: ScriptResult) -> None:
        """The shell brings a result, between two turns."""
        self._local.outbox.soon(self._tasks.on_answer, result)
