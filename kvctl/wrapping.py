"""Text in a given width, which is counted in the cells of a terminal: `한` takes two, an accent none.

rich does the measuring. It is loaded only for a text that needs it, so that commands start quickly.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING

from kvctl.output import cells

if TYPE_CHECKING:
    from rich.console import Console

_BLANKS = str.maketrans("\t\n\v\f\r", "     ")


def wrap(
    text: str, width: int, *, initial_indent: str = "", subsequent_indent: str = ""
) -> list[str]:
    """The lines of a paragraph; none if it is blank. Only a word that fits no line is broken."""
    text = text.translate(_BLANKS).rstrip()
    if not text:
        return []
    if cells(initial_indent + text) <= width:
        return [initial_indent + text]
    first, *others = _lines(text, width - cells(initial_indent))
    if cells(subsequent_indent) != cells(initial_indent):
        others = _lines(text[len(first) :].lstrip(), width - cells(subsequent_indent))
    return [initial_indent + first, *(subsequent_indent + line for line in others if line)]


def cut(text: str, width: int) -> str:
    """A text that takes at most `width` cells. What is missing is marked."""
    if cells(text) <= width:
        return text
    from rich.cells import set_cell_size

    return set_cell_size(text, max(0, width - 1)) + "…"


def _lines(text: str, width: int) -> list[str]:
    from rich.text import Text

    # A line needs room for one wide character.
    return [line.plain.rstrip() for line in Text(text).wrap(_console(), max(2, width))]


@cache
def _console() -> Console:
    from rich.console import Console

    return Console()
