"""What can follow in a command line that is being typed after a colon.

Promises: screens, nodes and faults come from the view, so they are there at once; kvctl's commands,
options and values come from kvctl itself. Never: changes what the user has typed; asks the cluster
in the thread of the screen.

    "fault ki"     ─► words before: fault   word: ki   offers: kill      ─► "fault kill "
    "fault kill "  ─► words before: fault kill         offers: n1 n2 n3
"""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

from kvctl.console.keymap import SCREEN_TABS
from kvctl.console.model.view import ClusterView, fault_label

WAIT_S = 1.0
"""How long kvctl may take to name what can follow. What is named later is not offered."""
COMPLETE_BELOW = 50
"""kvctl names at most so many keys, so a list of this length may lack some."""
LINES_MAX = 200
"""So many lines are remembered."""
OWN_WORDS = (
    ("merkle", "how Merkle trees find and repair differences"),
    ("key", "open the page of a key"),
    ("item", "open the page of an item: TABLE KEY [SORT_KEY]"),
    ("node", "open the page of a node, or run a command for nodes"),
    ("ctx", "list the contexts and local clusters, or switch to one"),
    ("db", "switch to another database: 0 to 15"),
    ("table", "browse the items of a DynamoDB table"),
    ("databases", "list the databases and tables"),
    ("largest", "scan for the largest keys and prefixes"),
    ("compare", "compare the processes, disks and links of all nodes"),
    ("gossip", "see how the news of a dead or restarted node has spread"),
    ("vnodes", "compare modulo, one point, virtual nodes and partitions"),
    ("help", "show the keys of this screen, and what the words mean"),
    ("quit", "close the console"),
)
OF_NODES = ("node", "fault", "hints", "cluster")
"""The commands that take names of nodes."""


class Offer(NamedTuple):
    """A word that can follow."""

    text: str
    about: str = ""


Commands = Callable[[Sequence[str], str], Sequence[Offer]]
"""Returns the words that kvctl knows after some words, and that begin with another one. It may take
time."""


class Typed(NamedTuple):
    """A command line in parts."""

    before: tuple[str, ...]
    word: str
    start: int
    """Where the word begins in the line."""


def typed(line: str) -> Typed:
    """Split a line into its whole words and the one that is being typed. In a list of nodes, only
    the last node is being typed.
    """
    start = line.rfind(" ") + 1
    try:
        before = tuple(shlex.split(line[:start]))
    except ValueError:
        before = tuple(line[:start].split())
    if before and not line.startswith("-", start):
        start = max(start, line.rfind(",") + 1, line.rfind(">") + 1)
    return Typed(before, line[start:], start)


def narrows(earlier: Typed, line: Typed) -> bool:
    """Whether a line only adds letters or digits to the last word of an earlier one. Punctuation can
    begin an option or a value, which have other offers.
    """
    is_longer = earlier.before == line.before and line.word.startswith(earlier.word)
    return is_longer and line.word[len(earlier.word) :].isalnum()


def own_offers(line: Typed, view: ClusterView) -> list[Offer]:
    """Return what the console itself knows: screens, nodes and faults."""
    before, word = line.before, line.word
    if not before:
        found = [Offer(tab.name, tab.about) for tab in SCREEN_TABS]
        found += [Offer(*own) for own in OWN_WORDS]
    elif before == ("fault", "heal"):
        found = [Offer(fault.id, f"{fault_label(fault)} {fault.target}") for fault in view.faults]
    elif before == ("node",) or (len(before) > 1 and before[0] in OF_NODES):
        found = [Offer(row.id, row.state) for row in view.sorted_rows]
    else:
        found = []
    return [offer for offer in found if offer.text.startswith(word)]


def completed(line: str, offers: Sequence[Offer]) -> str:
    """Return the line with what all offers have in common, and a blank after an only one."""
    if not offers:
        return line
    start = typed(line).start
    if len(offers) == 1:
        return f"{line[:start]}{shlex.quote(offers[0].text)} "
    first, last = min(offers).text, max(offers).text
    common = first[
        : next((i for i, (a, b) in enumerate(zip(first, last, strict=False)) if a != b), len(first))
    ]
    return line[:start] + common if len(common) > len(line) - start else line


class Completer:
    """Names what can follow, and remembers the lines that were typed."""

    def __init__(self, view: Callable[[], ClusterView], commands: Commands | None = None) -> None:
        self._view, self._commands = view, commands
        self._lines: list[str] = []
        self._answer: tuple[Typed, Sequence[Offer]] | None = None
        """The last line that kvctl was asked about, and all that it offers there."""

    def forget_offers(self) -> None:
        """Ask kvctl again next time: keys and nodes come and go."""
        self._answer = None

    def known_offers(self, line: str) -> list[Offer] | None:
        """Return what can follow, if that is known without asking kvctl: a word that grows only
        narrows the offers.
        """
        parts = typed(line)
        if self._commands is None:
            return self._with_own(parts, ())
        if self._answer is None or not narrows(self._answer[0], parts):
            return None
        return self._with_own(parts, [o for o in self._answer[1] if o.text.startswith(parts.word)])

    async def offers(self, line: str) -> list[Offer]:
        """Return what can follow in this line."""
        parts = typed(line)
        found: Sequence[Offer] = ()
        if self._commands is not None:
            asked = asyncio.to_thread(self._commands, parts.before, parts.word)
            # The first call reads all commands, which may take longer; the next one has them.
            with suppress(TimeoutError):
                found = await asyncio.wait_for(asked, WAIT_S)
                self._answer = (parts, found) if len(found) < COMPLETE_BELOW else None
        return self._with_own(parts, found)

    def _with_own(self, parts: Typed, offers: Sequence[Offer]) -> list[Offer]:
        found = [*own_offers(parts, self._view()), *offers]
        return list({offer.text: offer for offer in reversed(found)}.values())[::-1]

    def remember(self, line: str) -> None:
        """Keep a line that was typed."""
        if line:
            self._lines = [*(old for old in self._lines if old != line), line][-LINES_MAX:]

    def recalled(self, steps: int) -> str | None:
        """Return the line of so many steps ago; None if there is none."""
        return self._lines[-steps] if 0 < steps <= len(self._lines) else None

    def begun(self, line: str) -> str | None:
        """Return the newest line that begins like this one."""
        older = (old for old in reversed(self._lines) if old.startswith(line) and old != line)
        return next(older, None) if line else None
