"""Runs a node that gets SIGKILL as soon as a function of it has returned.

python -m tests.harness.live.dying kvnode.MODULE:Class.method python -m kvnode run ...
"""

from __future__ import annotations

import os
import pkgutil
import runpy
import signal
import sys
from inspect import isgenerator


def after(step: str) -> tuple[str, ...]:
    """What stands before the command of a node that is to die after this method."""
    return sys.executable, __file__, f"kvnode.{step}"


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
    del sys.argv[: sys.argv.index("kvnode")]
    runpy.run_module("kvnode", run_name="__main__")
