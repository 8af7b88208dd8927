"""A canvas of terminal cells: pixels in half-blocks, thin lines in braille, and text. Pure.

Promises: what lies outside the canvas is left out; text covers pixels, and pixels cover lines. Never:
knows a colour: everything has a tone.

A point is (x, y) in pixels. A pixel is one cell wide and half a cell high, so it is about square.
"""

from __future__ import annotations

from itertools import groupby
from operator import itemgetter

from kvctl.console.widgets.tones import PLAIN, Line, Span, clean, width_of

XY = tuple[float, float]

BRAILLE = 0x2800
DOT_BITS = ((0x01, 0x02, 0x04, 0x40), (0x08, 0x10, 0x20, 0x80))
"""The bit of each dot of a braille character, by column and row."""
BLANK = (" ", PLAIN)


class Canvas:
    """`width` by `height` cells."""

    def __init__(self, width: int, height: int) -> None:
        self.width, self.height = width, height
        self.pixels: dict[tuple[int, int], str] = {}
        self._dots: dict[tuple[int, int], tuple[int, str]] = {}
        self._texts: dict[tuple[int, int], Span] = {}

    def dot(self, at: XY, tone: str) -> None:
        """Set a braille dot. A cell takes the tone of its last dot."""
        x, y = int(at[0] * 2 // 1), int(at[1] * 2 // 1)
        cell = x >> 1, y >> 2
        self._dots[cell] = self._dots.get(cell, (0, ""))[0] | DOT_BITS[x & 1][y & 3], tone

    def line(self, start: XY, end: XY, tone: str, every: int = 1) -> None:
        """Draw a line of braille dots; a dotted one if only `every` n-th dot is set."""
        dots = max(1, round(2 * max(abs(end[0] - start[0]), abs(end[1] - start[1]))))
        for i in range(0, dots + 1, every):
            self.dot(between(start, end, i / dots), tone)

    def text(self, x: int, row: int, text: str, tone: str) -> None:
        """Write from a cell to the right."""
        for char in clean(text):
            cells = width_of(char)
            if cells:
                self._texts[x, row] = char, tone
            if cells == 2:
                self._texts[x + 1, row] = "", tone
            x += cells

    def label(self, at: XY, text: str, tone: str, below: int = 0) -> None:
        """Write around a point, or some rows below it, and inside the canvas if that is possible."""
        self.text(self._columns(at, text).start, int(at[1] // 2) + below, text, tone)

    def is_free(self, at: XY, text: str, below: int) -> bool:
        """Whether such a label would be inside the canvas, and cover no other text."""
        row = int(at[1] // 2) + below
        is_taken = any((x, row) in self._texts for x in self._columns(at, text))
        return 0 <= row < self.height and not is_taken

    def _columns(self, at: XY, text: str) -> range:
        cells = width_of(clean(text))
        x = max(0, min(round(at[0] - cells / 2), self.width - cells))
        return range(x, x + cells)

    def lines(self) -> list[Line]:
        """The picture."""
        cells: dict[tuple[int, int], Span] = {
            at: (chr(BRAILLE + bits), tone) for at, (bits, tone) in self._dots.items()
        }
        for x, y in self.pixels:
            cells[x, y >> 1] = _half_blocks(
                self.pixels.get((x, y & ~1)), self.pixels.get((x, y | 1))
            )
        cells |= self._texts
        rows = [[BLANK] * self.width for _ in range(self.height)]
        for (x, y), cell in cells.items():
            if 0 <= x < self.width and 0 <= y < self.height:
                rows[y][x] = cell
        return [
            [("".join(map(itemgetter(0), run)), tone) for tone, run in groupby(row, itemgetter(1))]
            for row in rows
        ]


def between(start: XY, end: XY, share: float) -> XY:
    """The point at this share of the way."""
    return start[0] + (end[0] - start[0]) * share, start[1] + (end[1] - start[1]) * share


def _half_blocks(upper: str | None, lower: str | None) -> Span:
    if upper is None or lower is None:
        return ("▀", upper) if upper is not None else ("▄", lower or PLAIN)
    return ("█", upper) if upper == lower else ("▀", f"{upper} on {lower}")
