"""Runs a node that gets SIGKILL as soon as a function of it has returned.

python -m tests.harness.live.dying kvnode.MODULE:Class.method serving|idle python -m kvnode run ...
"""

from __future__ import annotations

import os
import pkgutil
import runpy
import signal
import sys
from inspect import isgenerator

from kvnode import config


def after(step: str, *, serving: bool = False) -> tuple[str, ...]:
    """What stands before the command of a node that is to die after this method. It keeps the pace
    for clients all the time, or never: which steps it takes must not depend on a test's last writes.
    """
    return sys.executable, __file__, f"kvnode.{step}", "serving" if serving else "idle"


def _die_after(name: str) -> None:
    path, _, method = name.rpartition(".")
    owner = pkgutil.resolve_name(path)
    original = getattr(owner, method)

    def exhausted(items):
        yield from items
        os.kill(os.getpid(), signal.SIGKILL)

    def dying(*args, **more):
        result = original(*args, **more)
        return exhausted(result) if isgenerator(result) else os.kill(os.getpid(), signal.SIGKILL)

    setattr(owner, method, dying)


if __name__ == "__main__":
    _die_after(sys.argv[1])
    config.CLIENTS_REQUESTS = 0 if sys.argv[2] == "serving" else sys.maxsize
    config.CLIENTS_WINDOW_MS = 0
    del sys.argv[: sys.argv.index("kvnode")]
    runpy.run_module("kvnode", run_name="__main__")
