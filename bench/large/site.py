"""A local cluster in a directory, with the figures that were measured on it so far.

Promises: a run that is cut short goes on with the step that it was in; no node outlives a run.
Never: begins without room on the disk.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from kvctl import Client, KvError
from kvnode.protocol.reports import NodeReport
from tools.live.procs import free_ports

PATIENCE_S = 7_200


class Site:
    """One directory of a run."""

    def __init__(self, home: Path, needed_bytes: float = 0) -> None:
        home.mkdir(parents=True, exist_ok=True)
        self.home = home = home.absolute()
        self._file = home / "figures.json"
        self.figures: dict[str, Any] = (
            json.loads(self._file.read_text()) if self._file.exists() else {}
        )
        self.env = {k: v for k, v in os.environ.items() if not k.startswith("KVCTL_")}
        self.env["KVCTL_HOME"] = str(home / "cluster")
        self._client: Client | None = None
        room = shutil.disk_usage(home).free + sum(file.stat().st_size for file in home.rglob("*"))
        if room < needed_bytes:
            sys.exit(
                f"this run needs {needed_bytes / 1e9:.0f} GB in {home}, which has {room / 1e9:.0f}"
            )

    def ctl(self, *words: object) -> Any:
        """Run kvctl, and return what it prints."""
        command = [sys.executable, "-m", "kvctl", "-o", "json", *map(str, words)]
        done = subprocess.run(command, env=self.env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return json.loads(done.stdout or "null")

    def timed(self, *words: object) -> float:
        """The seconds of a command."""
        began = time.monotonic()
        self.ctl(*words)
        return time.monotonic() - began

    def wait(self, condition: str) -> None:
        """`kvctl wait`."""
        self.ctl("wait", condition, "--timeout", f"{PATIENCE_S}s")

    def up(self, *flags: object) -> Client:
        """Start the cluster unless it runs. A new one has three nodes, and these flags."""
        if self._client is None:
            new = (
                "--nodes",
                3,
                "--no-fronts",
                "--metrics",
                0,
                "--base-port",
                free_ports(5, in_a_row=True)[0],
                *flags,
            )
            self.ctl("up", *(() if (self.home / "cluster").exists() else new))
            self._client = Client(
                ",".join(node["address"] for node in self.ctl("node", "ls")["nodes"]), 30
            )
        return self._client

    def down(self, *, wipe: bool = False) -> None:
        """Stop the cluster."""
        if self._client is not None:
            self._client.close()
            self._client = None
        if (self.home / "cluster").exists():
            self.ctl("down", "--yes")
            if wipe:
                shutil.rmtree(self.home / "cluster")

    def reports(self) -> dict[str, NodeReport]:
        """What the members that answer say of themselves."""
        with suppress(KvError):
            return {report.id: report for report in self.up().admin.status(5).reports if report}
        return {}

    def until(self, node: str, holds: Callable[[NodeReport], object]) -> NodeReport:
        """Wait for a report of a node."""
        deadline = time.monotonic() + PATIENCE_S
        while (report := self.reports().get(node)) is None or not holds(report):
            assert time.monotonic() < deadline, report
            time.sleep(0.5)
        return report

    def restart_s(self) -> float:
        """Kill n3. The seconds of `node start`."""
        self.ctl("fault", "kill", "n3", "--yes")
        return self.timed("node", "start", "n3")

    def refill_s(self, keys: int, remove: Callable[[Path], object] = shutil.rmtree) -> float:
        """Wipe the disk of n3. The seconds from its start until it has converged, and votes."""
        self.ctl("fault", "kill", "n3", "--yes")
        (log,) = (
            path for path in (self.home / "cluster").rglob("log.db") if "n3" in path.parts[-3:]
        )
        remove(log.parent)
        began = time.monotonic()
        self.ctl("node", "start", "n3")
        self.until("n3", lambda r: r.keys >= keys and not (r.recovering or r.voteless))
        self.wait("converged")
        return time.monotonic() - began

    def note(self, **figures: object) -> None:
        """Keep figures for a later run."""
        self.figures |= figures
        self._file.with_suffix(".new").write_text(json.dumps(self.figures))
        self._file.with_suffix(".new").replace(self._file)

    def run(self, steps: Iterable[Callable[[], object]], last: str | None) -> bool:
        """Do the steps that are not done, up to the one named `last`, and keep what each returns
        under its name. True if all are done.
        """
        try:
            for step in steps:
                if step.__name__ not in self.figures:
                    self.note(**{step.__name__: step()})
                    print(f"{step.__name__}: {self.figures[step.__name__]}", file=sys.stderr)
                if step.__name__ == last:
                    return False
        finally:
            self.down()
        return True
