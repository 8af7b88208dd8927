"""The write barrier of a connection: what a refused read means for the commands behind it.

Promises: a write that was sent before the client could know that a read of its key was refused is refused
too. Never: refuses a read, or a command that names other keys only. A script without keys stands for all.

    LRANGE jobs 0 -1        refused for its size
    DEL jobs                already on its way, and would delete what nobody has read

The barrier stands until the connection has parsed all that it had received when the error left. The
port withholds that error until the client has stopped sending (`ports/withholding.py`).
"""

from __future__ import annotations

from collections.abc import Container, Sequence

from kvnode.core.functions import Problem
from kvnode.core.functions.content import refused_read
from kvnode.core.functions.registry import Functions
from kvnode.fronts.common.asking import Fan, Request, Run, Together
from kvnode.protocol.transactions import COMPILES, READS_ONLY, SCRIPT

ANY_KEY = b""
"""The key of a script that declares none, and of a command whose bytes were dropped."""
BARRED = refused_read(
    "ERR not carried out, because an earlier command of this pipeline could not read the key. "
    "Read it in parts, or send this command again"
)


class Barrier:
    """The keys that a connection has failed to read."""

    def __init__(self) -> None:
        self.keys: set[bytes] = set()
        self.grown = False
        """Whether a read was refused since the port has reset this."""


def unread_keys(request: Request, problem: Problem) -> list[bytes]:
    """The keys that a request with this error has not read, or not copied, because of a limit."""
    runs = _runs_of(request) if problem.aborts else ()
    if not problem.unread:
        runs = [run for run in runs if run.more and run.function != SCRIPT]
    return [key for run in runs for key in (run.key, *run.more)]


def writes_any(request: Request, keys: Container[bytes], functions: Functions) -> bool:
    """Whether a request may write one of these keys."""
    for run in _runs_of(request):
        if run.function in functions.reads:
            continue
        if run.function == SCRIPT and run.args[1].startswith((READS_ONLY, COMPILES)):
            continue
        if ANY_KEY in keys or run.key == ANY_KEY:
            return True
        if any(key in keys for key in (run.key, *run.more)):
            return True
    return False


def _runs_of(request: Request) -> Sequence[Run]:
    if isinstance(request, Fan | Together):
        return request.runs
    return (request,) if type(request) is Run else ()
