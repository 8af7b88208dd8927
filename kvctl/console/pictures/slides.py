"""A played story as one web page. Pure, but for reading its template.

Promises: the page loads nothing. A row that several frames share is stored once, and all rows are
compressed. Never: lets a caption, a key or a value become markup.

    page.html + page.js + the steps as JSON + the rows as SVG, in JSON, gzip and Base64
"""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Sequence
from html import escape
from importlib.resources import files
from string import Template

from msgspec import Struct
from rich.segment import Segment
from rich.style import Style

from kvctl.console.pictures.camera import PICTURE_SIZE
from kvctl.console.pictures.svg import PAD, Frame, GlyphRow, H, canvas_svg, glyphs_of, row_svg
from kvctl.console.text.captions import caption_lines, claim_mark, scene_line
from kvctl.console.themes import NIGHT
from kvctl.console.widgets.tones import Line, clean, text_of, tone_of
from kvctl.scenarios.cues import CAPTION_ROWS, Cue

SIGNATURE = "<!doctype html><!-- saved by kvctl -->"
"""How every page begins."""
MOTION_FRAMES_MAX = 12
"""Of more frames before or after a slide's picture, every other one is dropped."""
TIMED_S = 1.0
"""The time for a step of a scenario."""
STYLES = {
    "ground on accent": Style(color=NIGHT.background, bgcolor=NIGHT.accent),
    "accent": Style(color=NIGHT.accent),
    "good": Style(color=NIGHT.success),
    "bad": Style(color=NIGHT.error),
    "bright": Style(bold=True),
}
"""The tones of a caption above a saved picture."""


class Slide(Struct):
    """One step of a page."""

    cue: Cue
    frames: list[Frame]
    """The last one is the picture of the step. The others lead up to it."""
    motion: list[Frame] = []
    """What followed, while the story acted."""

    def goes_on_with(self, cue: Cue) -> bool:
        """Whether a cue only shows the result of this one."""
        return (
            self.cue.leads
            and not (cue.is_news_after(self.cue) or cue.action)
            and cue.screen == self.cue.screen
            and cue.command.startswith(self.cue.command)
        )

    def go_on(self, cue: Cue, frame: Frame) -> None:
        """Take the result as the picture."""
        self.cue = cue
        self.frames = _thinned([*self.frames, *self.motion, frame])
        self.motion = []

    def add_motion(self, frame: Frame) -> None:
        """Add a frame that is shown only while the page plays."""
        self.motion = _thinned([*self.motion, frame])


def _thinned(frames: list[Frame]) -> list[Frame]:
    """Not too many frames, and among them the last."""
    while len(frames) > MOTION_FRAMES_MAX:
        frames = frames[::-2][::-1]
    return frames


def frame_of_text(lines: Sequence[str]) -> Frame:
    """Plain lines as a frame."""
    return [_row((line,)) for line in lines]


def _row(line: Line) -> GlyphRow:
    return glyphs_of(Segment(text_of(cell), STYLES.get(tone_of(cell))) for cell in line)


def page_of(title: str, slides: Sequence[Slide]) -> str:
    """The page. All frames have the same number of rows."""
    numbers: dict[GlyphRow, int] = {}
    columns = PICTURE_SIZE[0]

    def numbered(frame: Frame) -> list[int]:
        return [numbers.setdefault(row, len(numbers)) for row in frame]

    steps, drawings = [], []
    for slide in slides:
        heading = [scene_line(slide.cue, columns), *caption_lines(slide.cue, columns, CAPTION_ROWS)]
        steps.append(_step(slide.cue) | {"picture": len(slide.frames) - 1})
        drawings.append(
            {
                "heading": numbered([_row(line) for line in heading]),
                "frames": [numbered(frame) for frame in (*slide.frames, *slide.motion)],
            }
        )
    packed = json.dumps({"rows": [row_svg(row) for row in numbers], "steps": drawings})
    story = {"steps": steps, "rowHeight": H, "margin": PAD}
    folder = files(__package__)
    return SIGNATURE + Template(folder.joinpath("page.html").read_text("utf-8")).substitute(
        title=escape(clean(title)),
        screen=canvas_svg(columns, len(slides[0].frames[0]), "The console", ""),
        story=json.dumps(story, ensure_ascii=False).replace("<", "\\u003c"),
        drawings=base64.b64encode(gzip.compress(packed.encode())).decode(),
        script=folder.joinpath("page.js").read_text("utf-8"),
    )


def _step(cue: Cue) -> dict[str, object]:
    return {
        "scene": clean(cue.scene),
        "command": clean(cue.command),
        "waiting": clean(cue.waiting),
        "caption": clean(cue.caption),
        "claim": f"{claim_mark(cue)} {clean(cue.claim)}" if cue.claim else "",
        "holds": cue.holds,
        "choices": [clean(choice) for choice in cue.choices],
        "answer": cue.answer,
        "lookSeconds": TIMED_S if cue.timed else max(cue.seconds, TIMED_S),
        "readSeconds": 0 if cue.timed else round(cue.reading_s, 1),
    }
