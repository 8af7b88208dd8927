"""Labs: lessons that are predicted and then tried on a real cluster. `kvctl learn` runs them.

A name without a slash or `.toml` means a lab of this folder.
docs/lessons.md describes the format.

lab.py        the file: its tables, and what may be wrong with them. Read this first
script.py     the lines, conditions and texts in it
facts.py      what a lab can measure on its cluster
cluster.py    that cluster, in the sandbox that demos use, too
lesson.py     goes through the steps with a learner
plain.py      the learner at a plain terminal; the console has its own
"""

from __future__ import annotations

from pathlib import Path

from kvctl.client.errors import Invalid, NoSuchObject
from kvctl.labs.lab import Lab, parse
from kvctl.labs.script import CommandCheck, LabError
from kvctl.output import escape
from kvnode.config.tomlfile import TomlError, nearest, read_text

__all__ = ["COURSE", "Lab", "built_in_text", "load"]

HERE = Path(__file__).parent
COURSE = (
    "hashing", "quorums", "hints", "clocks", "cap", "gossip", "merkle", "deletes", "incident",
    "diagnosis",
)  # fmt: skip
"""The labs that come with kvctl, in the order in which they build on each other."""


def built_in_text(name: str) -> str:
    """The file of a lab that comes with kvctl. Raises `NoSuchObject`."""
    if name not in COURSE:
        raise NoSuchObject(
            f"there is no lab {name!r}: {nearest(name, COURSE)}", "kvctl learn --list"
        )
    return read_text(HERE / f"{name}.toml")


def load(name: str, check: CommandCheck | None = None) -> Lab:
    """Read a lab, by its file or its name. Raises `NoSuchObject` or `Invalid`.

    `check` says what is wrong with the words of a kvctl command.
    """
    is_file = "/" in name or name.lower().endswith(".toml")
    path = Path(name)
    if is_file and not path.exists():
        raise NoSuchObject(f"there is no file {name!r}", "kvctl learn --list")
    if is_file and not path.is_file():
        raise Invalid(f"{name} is not a regular file: name a TOML file")
    try:
        return parse(read_text(path) if is_file else built_in_text(name), check)
    except (TomlError, LabError) as error:
        raise Invalid(f"{name}: {escape(str(error))}") from error
