"""Screens of a terminal as one small SVG: a still picture, or an animation.

Blocks, lines and braille are drawn as shapes, so they join up whatever fonts the reader has. A piece of
a row that several frames share is stored once.
"""

from __future__ import annotations

import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Sequence
from html import escape
from itertools import groupby
from typing import NamedTuple

from rich.cells import cell_len
from rich.color import Color
from rich.segment import Segment
from rich.style import Style

W, H, PAD = 8, 16, 12
"""The size of a cell, and the margin."""
PIECE = 24
"""Cells in a piece of a row."""
GROUND, INK = "#0f1419", "#d8dee9"
FONTS = "ui-monospace,Menlo,Consolas,'DejaVu Sans Mono',monospace"
BLOCKS = {"▀": (0, 8), **{char: (14 - 2 * i, 2 + 2 * i) for i, char in enumerate("▁▂▃▄▅▆▇█")}}
"""Character -> its top and its height."""
DOTS = ((0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (0, 3), (1, 3))
ARMS = {"UP": "U", "DOWN": "D", "LEFT": "L", "RIGHT": "R", "VERTICAL": "UD", "HORIZONTAL": "LR"}


class Cell(NamedTuple):
    """One cell of a terminal."""

    char: str
    ink: str
    ground: str
    bold: bool


class Frame(NamedTuple):
    """A screen, and how long it is shown."""

    rows: list[list[Cell]]
    seconds: float = 1.0


def cells_of(row: Iterable[Segment]) -> list[Cell]:
    """A row of segments as cells."""

    def colour(given: Color | None, default: str) -> str:
        return default if given is None or given.is_default else given.get_truecolor().hex

    cells = []
    for text, given, _ in row:
        style = given or Style()
        ink, ground = colour(style.color, INK), colour(style.bgcolor, GROUND)
        if style.reverse:
            ink, ground = ground, ink
        for char in text:
            cells += [Cell(c, ink, ground, bool(style.bold)) for c in (char, "")[: cell_len(char)]]
    return cells


def arms_of(char: str) -> dict[str, int]:
    """The arms of a box-drawing character with their widths, from its name. Empty for others."""
    name = unicodedata.name(char, "") if char else ""
    if not name.startswith("BOX DRAWINGS") or any(
        w in name for w in ("DASH", "DIAGONAL", "DOUBLE")
    ):
        return {}
    arms, width = {}, 1
    for part in name.split(" AND "):
        words = part.split()
        width = 2 if "HEAVY" in words else 1 if "LIGHT" in words else width
        arms |= {arm: width for word in words for arm in ARMS.get(word, "")}
    return arms


def piece_svg(cells: Sequence[Cell]) -> str:
    """Some cells of a row, at the origin."""
    grounds: dict[str, str] = defaultdict(str)
    shapes: dict[str, str] = defaultdict(str)
    texts: dict[tuple[str, bool], list[tuple[int, str]]] = defaultdict(list)

    def box(x: float, y: float, width: float, height: float) -> str:
        return f"M{x:g} {y:g}h{width:g}v{height:g}h{-width:g}z"

    x = 0
    for cell, run in groupby(cells):
        count = len(list(run))
        places = range(x, x + count * W, W)
        if cell.ground != GROUND:
            grounds[cell.ground] += box(x, 0, count * W, H)
        if cell.char in BLOCKS:
            shapes[cell.ink] += box(x, BLOCKS[cell.char][0], count * W, BLOCKS[cell.char][1])
        elif cell.char in ("─", "━"):
            shapes[cell.ink] += box(x, 7, count * W, 1 + (cell.char == "━"))
        elif arms := arms_of(cell.char):
            for at in places:
                for arm, w in arms.items():
                    boxes = {"U": (3, 0, w, 8), "D": (3, 7, w, 9), "L": (0, 7, 4, w)}
                    left, *rest = boxes.get(arm, (3, 7, 5, w))
                    shapes[cell.ink] += box(at + left, *rest)
        elif "\u2800" <= cell.char <= "\u28ff":
            dots = [dot for i, dot in enumerate(DOTS) if ord(cell.char) >> i & 1]
            shapes[cell.ink] += "".join(
                box(at + 1 + 4 * i, 1 + 4 * j, 2, 2) for at in places for i, j in dots
            )
        elif cell.char.strip():
            texts[cell.ink, cell.bold] += [(at, cell.char) for at in places]
        x += count * W
    paths = [f'<path fill="{c}" d="{d}"/>' for kind in (grounds, shapes) for c, d in kind.items()]
    for (ink, bold), chars in texts.items():
        places_text, text = " ".join(str(at) for at, _ in chars), "".join(c for _, c in chars)
        weight = ' class="b"' * bold
        paths.append(f'<text x="{places_text}" y="12" fill="{ink}"{weight}>{escape(text)}</text>')
    return "".join(paths)


def svg_of(frames: Sequence[Frame], title: str) -> str:
    """The frames, one after the other and for ever. A reader that animates nothing shows the first."""
    pieces: dict[tuple[Cell, ...], str] = {}
    defs, groups = [], []
    width = len(frames[0].rows[0]) * W + 2 * PAD
    height = len(frames[0].rows) * H + 2 * PAD
    # The frames in which each piece is at each place.
    shown: dict[str, list[int]] = defaultdict(list)
    for number, frame in enumerate(frames):
        for y, row in enumerate(frame.rows):
            for x in range(0, len(row), PIECE):
                piece = tuple(row[x : x + PIECE])
                if piece not in pieces:
                    drawn = piece_svg(piece)
                    pieces[piece] = f"p{len(defs):x}" if drawn else ""
                    defs += [f'<g id="{pieces[piece]}">{drawn}</g>'] * bool(drawn)
                if pieces[piece]:
                    shown[f'<use href="#{pieces[piece]}" x="{x * W}" y="{y * H}"/>'].append(number)
    together: dict[tuple[int, ...], str] = defaultdict(str)
    for element, numbers in shown.items():
        together[tuple(numbers)] += element
    total = sum(frame.seconds for frame in frames)
    for numbers, elements in together.items():
        steps, at = [], 0.0
        for visible, run in groupby(enumerate(frames), lambda each: each[0] in numbers):  # noqa: B023
            steps.append((f"{at / total:.4g}", "inline" if visible else "none"))
            at += sum(frame.seconds for _, frame in run)
        times, values = (";".join(column) for column in zip(*steps, strict=True))
        animation = (
            f'<animate attributeName="display" calcMode="discrete" dur="{total:g}s" '
            f'repeatCount="indefinite" keyTimes="{times}" values="{values}"/>'
        )
        groups.append(f'<g display="{steps[0][1]}">{animation * (len(steps) > 1)}{elements}</g>')
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
        f'width="{width}" height="{height}"><title>{escape(title)}</title>'
        f"<style>text{{font:13px {FONTS}}}path{{shape-rendering:crispEdges}}.b{{font-weight:700}}"
        "</style>"
        f'<rect width="100%" height="100%" rx="8" fill="{GROUND}"/>\n<defs>{"".join(defs)}</defs>\n'
        f'<g transform="translate({PAD} {PAD})">{"".join(groups)}</g></svg>\n'
    )
