"""The film, a demo, a lab or a scenario, in a process of its own, while the console shows its cluster.

Promises: all its output is kept, for the time after the console. Never: leaves the story's cluster
running.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from kvctl.client.errors import KvError
from kvctl.scenarios.cues import cue_in
from kvctl.scenarios.sandbox import SAFE_PATH

START_S = 90.0
LOOK_S = 0.1
END_S = 30.0


class Story:
    """The process of a story, and its output."""

    def __init__(self, *words: str, columns: int = 0) -> None:
        """`words` are those of the kvctl command that tells the story. `columns` is the width of its
        output, if not that of the terminal.
        """
        self.directory = Path(tempfile.mkdtemp(prefix="kvctl-tour-"))
        self.home = self.directory / "home"
        self.home.mkdir()
        self._log = self.directory / "said"
        env = os.environ | {
            "KVCTL_DEMO_HOME": str(self.home),
            "COLUMNS": str(columns or min(100, shutil.get_terminal_size((100, 0)).columns)),
            "PYTHONUNBUFFERED": "1",
            "PYTHONIOENCODING": "utf-8",
            **SAFE_PATH,
        }
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(  # noqa: S603 -- our own command
                [sys.executable, "-m", "kvctl", *words],
                env=env,
                stdin=subprocess.PIPE,
                bufsize=0,
                stdout=log,
                stderr=subprocess.STDOUT,
            )
        self._read = 0

    def addresses(self) -> list[str]:
        """Return the addresses of the story's nodes once it has begun. Raises `KvError`."""
        import msgspec

        from kvctl.local.cluster import ClusterSpec

        path = self.home / "clusters" / "local" / "cluster.json"
        deadline = time.monotonic() + START_S
        while not (path.exists() and self._log.stat().st_size):
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise KvError(
                    f"the temporary cluster did not start:\n{self._log.read_text(errors='replace')[-500:]}"
                )
            time.sleep(LOOK_S)
        return [
            node.address for node in msgspec.json.decode(path.read_bytes(), type=ClusterSpec).nodes
        ]

    @property
    def over(self) -> bool:
        """Whether the story has ended."""
        return self._process.poll() is not None

    def news(self) -> Iterator[str]:
        """Yield the complete lines printed since the last call."""
        with self._log.open("rb") as log:
            log.seek(self._read)
            raw = log.read()
        whole = raw[: raw.rfind(b"\n") + 1]
        self._read += len(whole)
        for line in whole.decode("utf-8", "replace").split("\n"):
            if line.strip():
                yield line.rstrip()

    def reply(self, text: str) -> None:
        """Send a line of `scenarios/cues.py` to the story."""
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # `over` says so
            self._process.stdin.write(f"{text}\n".encode())

    def dismiss(self) -> int:
        """Let a story end at its next cue. Returns its exit code."""
        self._process.communicate()
        return self._process.returncode

    def transcript(self) -> list[str]:
        """All lines that the story has printed, without its cues."""
        lines = self._log.read_bytes().decode("utf-8", "replace").removesuffix("\n").split("\n")
        return [line for line in lines if cue_in(line) is None]

    def close(self) -> None:
        """End the story as Ctrl-C would, so that it also stops its cluster."""
        if self._process.stdin is not None:
            self._process.stdin.close()  # this ends a pause, for which its clients would wait
        if not self.over:
            self._process.send_signal(signal.SIGINT)
            try:
                self._process.wait(END_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
        shutil.rmtree(self.directory, ignore_errors=True)
