"""The differences that a page of the manual declares."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

STALLS_MAX = 3


class Difference(NamedTuple):
    """A row of the table."""

    example: list[str]
    """Commands, of which the last one is answered differently."""
    ours: str
    theirs: str
    """The two replies, in which `…` stands for any text."""
    commands: list[str]
    """Random commands that may differ in this way."""
    why: str

    def fits(self, ours: str, theirs: str) -> bool:
        """Whether these are its two replies."""
        return _fits(self.ours, ours) and _fits(self.theirs, theirs)


def _fits(pattern: str, reply: str) -> bool:
    return bool(re.fullmatch(".*".join(map(re.escape, pattern.split("…"))), reply, re.DOTALL))


def differences(page: str) -> list[Difference]:
    """The rows under "Differences" of a page."""
    text = (Path(__file__).parents[2] / page).read_text()
    section = text.partition("\n## Differences\n")[2].partition("\n## ")[0]
    found = []
    for row in re.findall(r"^\| `.*", section, re.MULTILINE):
        *cells, why = row.strip("| ").split(" |")
        example, (ours,), (theirs,), commands = (re.findall("`([^`]*)`", cell) for cell in cells)
        found.append(Difference(example, ours, theirs, commands, why))
    assert found, f"{page} has no table of differences"
    return found


def missed_deadline(reply: str) -> bool:
    """Whether this is one of the errors that a stall of the machine causes. What follows it cannot be
    compared, so a test allows `STALLS_MAX` of them.
    """
    return bool(re.search("CLUSTERDOWN|TRYAGAIN|UNSURE", reply))


def is_declared(table: list[Difference], command: str, ours: str, theirs: str) -> bool:
    """Whether a row lets a command have these two replies."""
    return any(command in row.commands and row.fits(ours, theirs) for row in table)
