"""The words that can follow in a command line, for the prompt of the console.

Promises: offers what Tab offers in a shell. Never: runs a command, or offers files.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.cli.line.candidates import candidates
from kvctl.cli.line.parser import shared_tree
from kvctl.cli.line.slots import slot_of
from kvctl.console.completion import Offer
from kvctl.target import Target


def offers(target: Target | None, before: Sequence[str], word: str) -> list[Offer]:
    """Return the words that can follow `before` and that begin with `word`.

    Only the console's own `target` is asked, whatever the line says.
    """
    words = before[1:] if before[:1] == ("kvctl",) else before
    if tuple(words) == ("ctx",):
        words = ("config", "use")
    slot = slot_of(shared_tree(), words, word)
    if slot is None:
        return []
    return [Offer(*each) for each in candidates(slot._replace(connect=None, pinned=target)) or ()]
