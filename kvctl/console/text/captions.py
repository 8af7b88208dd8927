"""A cue as lines: its scene and command, its caption, and its claim or choices. Pure."""

from __future__ import annotations

from kvctl.console.widgets.tones import Line, clean, line_width, width_of
from kvctl.scenarios.cues import Cue
from kvctl.wrapping import cut, wrap


def scene_line(cue: Cue, width: int, note: str = "") -> Line:
    """The scene, the command or else what the story waits for, and at the right a note."""
    room = width - width_of(note)
    line = [(cut(f" {clean(cue.scene)} ", room // 2), "ground on accent")]
    if cue.waiting:
        line.append((cut(f" waiting {clean(cue.waiting)}", room - line_width(line)), "plain"))
    elif cue.command:
        line.append((cut(f" $ kvctl {clean(cue.command)}", room - line_width(line)), "accent"))
    return (*line, " " * (room - line_width(line)), (note, "warn"))


def claim_mark(cue: Cue) -> str:
    """The words before the claim."""
    if not cue.holds:
        return "✗ FAILED:"
    return "✓ checked:" if cue.answer is None else "✓ it was"


def caption_lines(cue: Cue, width: int, rows: int) -> list[Line]:
    """The caption, and below it the claim, in so many rows. If both do not fit, the claim stays.
    A question with its choices, and a claim, take more rows if they need them.
    """

    def lines(text: str, tone: str) -> list[Line]:
        return [((f" {part}", tone),) for part in wrap(clean(text), max(8, width - 2))]

    tone = "good" if cue.holds else "bad"
    claim = lines(f"{claim_mark(cue)} {cue.claim}", tone) if cue.claim else []
    caption = lines(cue.caption, "plain" if claim else "bright")
    if cue.choices:
        shown = caption + [line for choice in cue.choices for line in lines(choice, "accent")]
    elif claim:
        shown = claim if len(caption) + len(claim) > rows else caption + claim
    else:
        shown = caption[:rows]
    return [*shown, *[()] * (rows - len(shown))]
