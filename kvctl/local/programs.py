"""Programs that the user names on the command line, with the exit codes that a shell gives them."""

from __future__ import annotations

import os
import shutil

from kvctl.client.errors import KvError


class NoSuchProgram(KvError):
    """The command that is to be run does not exist."""

    exit = 127


class NotExecutable(KvError):
    """The command that is to be run is a file that may not be executed."""

    exit = 126


def require_program(name: str) -> None:
    """Raise unless a program of this name can be run."""
    if shutil.which(name) is not None:
        return
    if os.sep in name and os.path.exists(name):
        raise NotExecutable(f"{name} is not an executable file", "chmod +x makes it one")
    hint = "no shell reads the command; for one, write -- sh -c 'LINE'" if " " in name else ""
    raise NoSuchProgram(f"there is no program {name!r}", hint)


def exit_code(returncode: int) -> int:
    """The exit code of a child, or 128 and the number of the signal that has ended it."""
    return returncode if returncode >= 0 else 128 - returncode
