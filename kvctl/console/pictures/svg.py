"""Frames of the console as SVG: a row, a still picture, or an animation. Pure.

Promises: blocks, lines and braille are shapes, so they join up in any font. Each text has one position,
because librsvg and slide programs ignore a list of them. Never: lets a character become markup.
"""

from __future__ import annotations

import re
import unicodedata
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from html import escape
from itertools import groupby
from typing import NamedTuple, TypeAlias

from rich.cells import split_graphemes
from rich.color import Color
from rich.segment import Segment
from rich.style import Style

W, H, PAD = 8, 16, 12
"""The size of a cell, and the margin."""
PIECE = 24
"""Cells in a piece of a row. An animation stores each piece once."""
GROUND, INK = "#0f1419", "#d8dee9"
FONT = (
    "font-family='Menlo,DejaVu Sans Mono,Liberation Mono,Courier New,monospace' font-size='13.29'"
)
"""At this size a letter of these fonts is as wide as a cell."""
BLOCKS = {"▀": (0, 8), **{char: (14 - 2 * i, 2 + 2 * i) for i, char in enumerate("▁▂▃▄▅▆▇█")}}
"""Character -> its top and its height."""
BARS = {char: 1 + i for i, char in enumerate("▏▎▍▌▋▊▉")}
"""Character -> its width."""
DOTS = ((0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (0, 3), (1, 3))
STROKES = {"LIGHT": [(0, 1)], "SINGLE": [(0, 1)], "HEAVY": [(0, 2)], "DOUBLE": [(-1, 1), (2, 1)]}
"""The weight of a line -> the shift and the width of each of its strokes."""
ARMS = {"UP": "U", "DOWN": "D", "LEFT": "L", "RIGHT": "R", "VERTICAL": "UD", "HORIZONTAL": "LR"}


class Glyph(NamedTuple):
    """One cell of a terminal. The second half of a wide character has no text."""

    text: str
    ink: str
    ground: str
    bold: bool


GlyphRow: TypeAlias = tuple[Glyph, ...]
Frame: TypeAlias = Sequence[GlyphRow]


def glyphs_of(row: Iterable[Segment]) -> GlyphRow:
    """A row of segments as cells. An accent stays with its letter."""

    def colour(given: Color | None, default: str) -> str:
        return default if given is None or given.is_default else given.get_truecolor().hex

    glyphs: list[Glyph] = []
    for text, given, _ in row:
        style = given or Style()
        ink, ground = colour(style.color, INK), colour(style.bgcolor, GROUND)
        if style.reverse:
            ink, ground = ground, ink
        for start, end, width in split_graphemes(text)[0]:
            halves = (text[start:end], "")[:width]
            glyphs += [Glyph(half, ink, ground, bool(style.bold)) for half in halves]
    return tuple(glyphs)


def _arms_of(char: str) -> dict[str, str]:
    """The arms of a box-drawing character with their weights, from its name. Empty for others."""
    name = unicodedata.name(char, "") if len(char) == 1 else ""
    if not name.startswith("BOX DRAWINGS") or "DASH" in name or "DIAGONAL" in name:
        return {}
    arms: dict[str, str] = {}
    weight = "LIGHT"
    for part in name.split(" AND "):
        words = part.split()
        weight = next((word for word in words if word in STROKES), weight)
        arms |= {arm: weight for word in words for arm in ARMS.get(word, "")}
    return arms


def _box(x: int, y: int, width: int, height: int) -> str:
    return f"M{x} {y}h{width}v{height}h{-width}z"


def _shape(char: str, x: int, count: int) -> str:
    """The path of `count` such characters from `x` on. Empty for one that a font draws."""
    places = range(x, x + count * W, W)
    if char in BLOCKS:
        top, height = BLOCKS[char]
        return _box(x, top, count * W, height)
    if char in ("─", "━"):
        return _box(x, 7, count * W, 2 if char == "━" else 1)
    boxes = []
    if char in BARS:
        boxes.append((0, 0, BARS[char], H))
    elif len(char) == 1 and "\u2800" <= char <= "\u28ff":
        dots = [dot for bit, dot in enumerate(DOTS) if ord(char) >> bit & 1]
        boxes += [(1 + 4 * column, 1 + 4 * row, 2, 2) for column, row in dots]
    for arm, weight in _arms_of(char).items():
        for shift, w in STROKES[weight]:
            vertical = {"U": (3 + shift, 0, w, 8), "D": (3 + shift, 7, w, 9)}
            horizontal = {"L": (0, 7 + shift, 4, w), "R": (3, 7 + shift, 5, w)}
            boxes.append((vertical | horizontal)[arm])
    return "".join(_box(at + left, *rest) for at in places for left, *rest in boxes)


def _text(text: str, x: int, like: Glyph) -> str:
    weight = ' font-weight="bold"' if like.bold else ""
    return f'<text x="{x}" y="12" fill="{like.ink}"{weight}>{escape(text)}</text>'


def _phrases(row: GlyphRow) -> Iterator[str]:
    """The ASCII text of a row. Words stay together, so that they can be searched for and copied."""
    x = 0
    for _, group in groupby(row, lambda glyph: (glyph.ink, glyph.bold)):
        run = list(group)
        text = "".join(g.text if g.text.isascii() and g.text else "\n" for g in run)
        for phrase in re.finditer(r"[!-~]+(?: [!-~]+)*", text):
            yield _text(phrase[0], x + phrase.start() * W, run[0])
        x += len(run) * W


def row_svg(row: GlyphRow) -> str:
    """A row, or a piece of one, at the origin."""
    grounds: dict[str, str] = defaultdict(str)
    shapes: dict[str, str] = defaultdict(str)
    texts = list(_phrases(row))
    x = 0
    for glyph, run in groupby(row):
        count = len(list(run))
        if glyph.ground != GROUND:
            grounds[glyph.ground] += _box(x, 0, count * W, H)
        if not glyph.text.isascii() and glyph.text != "\u2800":
            if shape := _shape(glyph.text, x, count):
                shapes[glyph.ink] += shape
            else:  # it may come from a font of another width
                texts += [_text(glyph.text, x + at * W, glyph) for at in range(count)]
        x += count * W
    paths = [f'<path fill="{c}" d="{d}"/>' for kind in (grounds, shapes) for c, d in kind.items()]
    return "".join((*paths, *texts))


def canvas_svg(columns: int, rows: int, title: str, content: str) -> str:
    """A picture of so many cells. `content` is SVG whose origin is the first cell."""
    width, height = columns * W + 2 * PAD, rows * H + 2 * PAD
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" '
        f'height="{height}" {FONT} text-rendering="geometricPrecision" class="frame">'
        f"<title>{escape(title)}</title>"
        f'<rect width="100%" height="100%" rx="8" fill="{GROUND}"/>\n'
        f'<g transform="translate({PAD} {PAD})" shape-rendering="crispEdges">{content}</g></svg>\n'
    )


def still_svg(frame: Frame, title: str) -> str:
    """One frame as a picture."""
    rows = (f'<g transform="translate(0 {y * H})">{row_svg(r)}</g>' for y, r in enumerate(frame))
    return canvas_svg(len(frame[0]), len(frame), title, "".join(rows))


def animation_svg(frames: Sequence[Frame], frame_s: float, title: str) -> str:
    """The frames, one after the other and for ever. A reader that animates nothing shows the first."""
    ids: dict[GlyphRow, str] = {}
    defs: list[str] = []
    # The frames in which each piece is at each place.
    shown: dict[str, list[int]] = defaultdict(list)
    for number, frame in enumerate(frames):
        for y, row in enumerate(frame):
            for x in range(0, len(row), PIECE):
                piece = row[x : x + PIECE]
                if piece not in ids:
                    drawn = row_svg(piece)
                    ids[piece] = f"p{len(defs):x}" if drawn else ""
                    if drawn:
                        defs.append(f'<g id="{ids[piece]}">{drawn}</g>')
                if ids[piece]:
                    shown[f'<use href="#{ids[piece]}" x="{x * W}" y="{y * H}"/>'].append(number)
    together: dict[frozenset[int], str] = defaultdict(str)
    for element, numbers in shown.items():
        together[frozenset(numbers)] += element
    groups = [
        _shown_during([number in numbers for number in range(len(frames))], frame_s, elements)
        for numbers, elements in together.items()
    ]
    content = f"<defs>{''.join(defs)}</defs>\n{''.join(groups)}"
    return canvas_svg(len(frames[0][0]), len(frames[0]), title, content)


def _shown_during(is_visible: Sequence[bool], frame_s: float, elements: str) -> str:
    """A group that is visible during some frames of an animation."""
    changes = [at for at, now in enumerate(is_visible) if at == 0 or now != is_visible[at - 1]]
    values = ["inline" if is_visible[at] else "none" for at in changes]
    times = ";".join(f"{at / len(is_visible):.4g}" for at in changes)
    animation = (
        f'<animate attributeName="display" calcMode="discrete" dur="{len(is_visible) * frame_s:g}s" '
        f'repeatCount="indefinite" keyTimes="{times}" values="{";".join(values)}"/>'
    )
    return f'<g display="{values[0]}">{animation if values[1:] else ""}{elements}</g>'
