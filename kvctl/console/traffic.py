"""The console's own traffic: a `kvctl load` in a process of its own, and its latest counts.

Promises: the counts are those that the command prints; the load ends with the console, also with one
that is killed, because nobody reads its lines then. Never: blocks the console; changes
anything outside its event loop.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
import threading
from collections import deque
from contextlib import suppress

import msgspec

from kvctl.console.actions import Action, Outcome, Runner, error_of
from kvctl.console.widgets.tones import Line
from kvctl.operate.load import LoadCounts

LOAD = Action(("load",))
ERROR_LINES = 3


class Traffic:
    """At most one running load."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        """The load that runs and was not told to stop."""
        self.action = LOAD
        self.counts: LoadCounts | None = None
        """The counts of the last load; None before the first."""
        self.problem = ""
        """Why the last load ended by itself, if it failed."""

    @property
    def running(self) -> bool:
        """Whether a load runs."""
        return self._process is not None

    def start(self, action: Action, runner: Runner) -> None:
        """Start a load, in place of the one that runs."""
        self.stop()
        self.action, self.counts, self.problem = action, LoadCounts(), ""
        argv, environment = runner.process_of(action, "-o", "jsonl")
        self._process = process = subprocess.Popen(  # noqa: S603 -- our own command
            argv,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        arguments = process, asyncio.get_running_loop()
        threading.Thread(target=self._read, args=arguments, name="traffic", daemon=True).start()

    def stop(self) -> None:
        """End the load. Its counts stay."""
        process, self._process = self._process, None
        if process is not None:
            process.send_signal(signal.SIGTERM)

    def _read(self, process: subprocess.Popen[bytes], loop: asyncio.AbstractEventLoop) -> None:
        """In a thread: hand the counts of a load to the loop, and then its end."""
        assert process.stdout is not None
        other: deque[bytes] = deque(maxlen=ERROR_LINES)
        with suppress(RuntimeError):  # the loop has closed
            with process:
                for line in process.stdout:
                    with suppress(msgspec.MsgspecError):
                        if b'"acknowledged"' in line:
                            counts = msgspec.json.decode(line, type=LoadCounts)
                            loop.call_soon_threadsafe(self._on_counts, process, counts)
                            continue
                    other.append(line)
            errors = b"".join(other).decode("utf-8", "replace").strip()
            loop.call_soon_threadsafe(
                self._on_end, process, Outcome(process.returncode, "", errors)
            )

    def _on_counts(self, process: subprocess.Popen[bytes], counts: LoadCounts) -> None:
        if self._process is process:
            self.counts = counts

    def _on_end(self, process: subprocess.Popen[bytes], outcome: Outcome) -> None:
        if self._process is process:
            self._process = None
            self.problem = error_of(outcome) if outcome.code else ""

    def line(self, key: str, width: int, *, idle: bool) -> Line:
        """The command and the checker's count; before the first load, an `idle` cluster names the
        `key` that starts one.
        """
        counts = self.counts
        if counts is None:
            invitation = (" The cluster is idle. Press ", (key, "head"), " for traffic: ")
            return (*invitation, (LOAD.line, "accent")) if idle else ()
        if self.problem and not counts.acknowledged:
            return ((f" {self.action.short} failed: {self.problem}", "bad"),)
        head = f" $ {self.action.short}  " if self.running else " load ended  "
        tail = f"  {key} {'stops it' if self.running else 'starts it again'}"
        troubled = counts.unconfirmed or counts.failed or counts.failed_reads
        tone = "bad" if counts.lost else "warn" if troubled else "good"
        head = " " if self.running and len(head + counts.text) > width else head
        fits = len(head + counts.text + tail) <= width
        return ((head, "accent"), (counts.text, tone), (tail * fits, "dim"))
