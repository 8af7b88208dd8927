"""Starts the programs of `tests/workloads`, with the libraries that `make test-workloads` has installed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PROGRAMS = Path(__file__).parents[2] / "tests/workloads/programs"
LIBRARIES = Path(sys.prefix) / "workloads"
JOBS = int(os.environ.get("JOBS", "5000"))
WITHIN_S = 3_000
QUEUES = {
    "celery": ("python celery_app.py", "python -m celery -A celery_app worker"),
    "sidekiq": ("ruby sidekiq_app.rb", "ruby -S sidekiq -r ./sidekiq_app.rb"),
    "arq": ("python arq_app.py", "python -m arq arq_app.WorkerSettings"),
    "rq": ("python rq_app.py", "python -m rq.cli worker"),
    "dramatiq": ("python dramatiq_app.py", "python -m dramatiq dramatiq_app"),
    "bull": ("node bull_app.js add", "node bull_app.js work"),
    "bullmq": ("node bullmq_app.js add", "node bullmq_app.js work"),
}
"""Name -> the command lines of its producer and its worker."""


class Application:
    """The programs of one application, on one server."""

    def __init__(self, folder: Path, redis_url: str, **more: str) -> None:
        self._log, self._done = folder / "output.log", folder / "done"
        self._done.touch()
        gems = LIBRARIES / "ruby/usr"
        self._environment = os.environ | {"JOBS": str(JOBS)} | more
        self._environment |= {
            "REDIS_URL": redis_url,
            "RQ_REDIS_URL": redis_url,
            "DONE": str(self._done),
            "NODE_PATH": str(LIBRARIES / "node_modules"),
            "GEM_PATH": f"{gems}/share/rubygems-integration/all:",
            "RUBYLIB": f"{gems}/lib/ruby/vendor_ruby",
            "RUBYPATH": f"{gems}/bin",
        }

    @contextmanager
    def started(self, line: str) -> Iterator[subprocess.Popen[bytes]]:
        """A program that is ended with its children."""
        words = [sys.executable if word == "python" else word for word in line.split()]
        packages = LIBRARIES / next((name for name in ("arq", "preset") if name in line), "python")
        environment = self._environment | {"PYTHONPATH": str(packages)}
        with (
            self._log.open("ab") as log,
            subprocess.Popen(
                words, cwd=PROGRAMS, env=environment, stdout=log, stderr=log, process_group=0
            ) as process,
        ):
            try:
                yield process
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def run(self, line: str) -> None:
        """Run a program to its end, which must be a success."""
        with self.started(line) as process:
            assert process.wait(WITHIN_S) == 0, self.output

    @property
    def output(self) -> str:
        """The end of what the programs have printed."""
        return self._log.read_text(errors="replace")[-4_000:]

    @property
    def done(self) -> list[int]:
        """The numbers of the jobs that have run."""
        return [int(line) for line in self._done.read_text().split()]
