"""Frames as SVG, the slides of a story, and the file that they are saved in. No node runs."""

from __future__ import annotations

from pathlib import Path
from random import Random
from xml.etree import ElementTree

import pytest
from kvctl_demo.lab import captions_of
from rich.cells import cell_len
from rich.segment import Segment

from kvctl.console.pictures.slides import MOTION_FRAMES_MAX, SIGNATURE, Slide, frame_of_text
from kvctl.console.pictures.svg import W, glyphs_of, still_svg
from kvctl.console.playstates import TRANSITIONS, PlayEvent, PlayState, state_after
from kvctl.scenarios.cues import CAPTION_CELLS_MAX, CAPTION_ROWS, Cue, cue_in
from kvctl.wrapping import wrap
from tests.conftest import Kvctl
from tests.harness.source import ROOT

TEXT = "{http://www.w3.org/2000/svg}text"
PIECES = ("a", "Z", " ", "  ", "<", "&", '"', "한", "e\u0301", "●", "word. ")


@pytest.mark.parametrize("seed", range(20))
def test_each_character_is_drawn_in_its_cell(seed: int) -> None:
    """Also after wide characters and accents, and whatever it means in XML."""
    rng = Random(seed)
    line = "".join(rng.choices(PIECES, k=30))
    picture = ElementTree.fromstring(still_svg([glyphs_of([Segment(line)])], "<title>"))
    redrawn = ""
    for x, text in sorted((int(part.attrib["x"]), part.text) for part in picture.iter(TEXT)):
        redrawn += " " * (x // W - cell_len(redrawn)) + text
    assert redrawn == line.rstrip()


def test_no_picture_of_the_manual_has_a_list_of_positions() -> None:
    """librsvg would use only the first one."""
    for path in (ROOT / "docs").glob("*.svg"):
        positions = [text.attrib["x"] for text in ElementTree.parse(path).iter(TEXT)]
        assert positions and all(map(str.isdecimal, positions)), path


def test_a_command_and_its_result_are_one_slide_with_few_frames() -> None:
    begun = Cue(scene="", caption="n3 dies", command="fault kill n3", leads=True)
    done = Cue(scene="", caption="n3 dies", command="fault kill n3  (exit 8)")
    slide = Slide(begun, [frame_of_text(["before"])])
    assert slide.goes_on_with(done)
    assert not slide.goes_on_with(Cue(scene="", caption="n3 dies", command="fault heal"))
    for number in range(100):
        slide.add_motion(frame_of_text([str(number)]))
    slide.go_on(done, frame_of_text(["after"]))
    assert slide.frames[-1] == frame_of_text(["after"]) and len(slide.frames) <= MOTION_FRAMES_MAX
    assert not slide.goes_on_with(done)


@pytest.mark.parametrize("seed", range(20))
def test_a_long_text_of_a_lab_is_split_into_captions_and_loses_nothing(seed: int) -> None:
    rng = Random(seed)
    text = "".join(rng.choices((*PIECES, "x" * 90, "long " * 60, "\n"), k=80))
    captions = list(captions_of(text))
    assert "".join("".join(captions).split()) == "".join(text.split())
    assert all(len(wrap(caption, CAPTION_CELLS_MAX)) <= CAPTION_ROWS for caption in captions)


def test_printed_text_is_never_a_cue() -> None:
    cue = Cue(scene="", caption="One", action="app.quit")
    assert cue_in(cue.line) == cue
    assert cue_in("".join(filter(str.isprintable, cue.line))) is None


def test_enter_ends_every_pause() -> None:
    assert TRANSITIONS.keys() == set(PlayState)
    for state in PlayState:
        assert not state_after(state, PlayEvent.NEXT).holds_story


@pytest.mark.parametrize(
    "words", [("demo", "conflict"), ("learn", "clocks"), ("scenario", "run", "bridge")]
)
def test_a_page_replaces_no_other_file(
    words: tuple[str, ...], kvctl: Kvctl, tmp_path: Path
) -> None:
    (notes := tmp_path / "notes.html").write_text(text := SIGNATURE[:15] + "my notes")
    assert kvctl(*words, "--html", str(notes)).code == 8
    assert kvctl(*words, "--html", str(notes), "--dashboard").code == 2
    assert notes.read_text() == text
