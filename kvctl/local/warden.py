"""The warden: a second process that ends what runs in a temporary directory, should this process not
live to do it.

Promises: nodes of a temporary cluster end with the process that started them, even if that one is
killed. Never: touches a process that has nothing to do with the directory.

    with guarded(root):          ─► the warden reads its stdin, which stays open and silent
        start nodes in root
    the block ends               ─► everything in root is ended; the warden reads "done", and leaves
    the process is killed        ─► the warden reads nothing more: it ends all in root, and deletes it
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING

if TYPE_CHECKING:
    import psutil


END_S = 5.0
"""How long a killed process may take to disappear."""

_pipes: set[IO[bytes]] = set()
"""The pipes to the wardens of this process."""


def _close_pipes() -> None:
    """A forked child that kept a pipe open would hide the death of its parent from the warden."""
    while _pipes:
        _pipes.pop().close()


os.register_at_fork(after_in_child=_close_pipes)


@contextmanager
def guarded(root: Path) -> Iterator[None]:
    """End every process of this directory after the `with` block, however it ends.

    A forked child that leaves the block ends nothing.
    """
    command = [sys.executable, "-P", "-m", "kvctl.local.warden", str(root)]
    warden = subprocess.Popen(  # noqa: S603 -- our own command line
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    assert warden.stdin is not None
    _pipes.add(warden.stdin)
    try:
        yield
    finally:
        if warden.stdin in _pipes:
            sweep(root)
            _pipes.remove(warden.stdin)
            warden.communicate(b"done")


def sweep(root: Path) -> None:
    """End every process of this directory. What they start meanwhile is ended, too."""
    import psutil

    while True:
        ended = []
        for process in psutil.process_iter():
            with suppress(psutil.Error):
                if process.status() != psutil.STATUS_ZOMBIE and _belongs(process, str(root)):
                    process.kill()
                    ended.append(process)
        if not ended:
            return
        psutil.wait_procs(ended, END_S)


def _belongs(process: psutil.Process, root: str) -> bool:
    """Whether a process names the directory in its command line, or has it as its `KVCTL_HOME`."""
    words = process.cmdline()[1:]
    if "kvctl.local.warden" in words:
        return False
    named = any(word == root or word.startswith(f"{root}/") for word in words)
    return named or process.environ().get("KVCTL_HOME") == root


def main(root: Path) -> None:
    """Wait until the guarded process has ended. If it left no word, clean up after it."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    if sys.stdin.buffer.read(1):
        return
    sweep(root)
    shutil.rmtree(root, ignore_errors=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
