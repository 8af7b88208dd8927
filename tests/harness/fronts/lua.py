"""Lua in the process of the tests, without limits of time: for scripts that end."""

from __future__ import annotations

from functools import cache

from kvnode.core.functions.evaluation import ScriptJob, ScriptResult


@cache
def _interpreter():
    from kvnode.shell.lua.interpreter import Interpreter

    return Interpreter()


def evaluate(job: ScriptJob) -> ScriptResult:
    """What the Lua process would answer."""
    return _interpreter().evaluate(job, lambda *_: True)
