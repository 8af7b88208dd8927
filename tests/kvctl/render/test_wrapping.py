"""Text is measured and wrapped by the cells of a terminal, in every script."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvctl.console.text.captions import caption_lines
from kvctl.console.widgets.tones import line_width, text_of
from kvctl.output import aligned, cells
from kvctl.scenarios.cues import Cue
from kvctl.wrapping import cut, wrap

TEXTS = st.lists(st.sampled_from(["a", "tea", "-", " ", "  ", "한", "日本語", "สวัสดี", "é"])).map(
    "".join
)


def test_a_korean_caption_keeps_all_its_words() -> None:
    words = ["노드가", "멈추어도", "데이터는", "남습니다"] * 4
    lines = caption_lines(Cue(scene="", caption=" ".join(words)), 80, 3)
    assert max(map(line_width, lines)) <= 80
    assert [word for line in lines for cell in line for word in text_of(cell).split()] == words


@given(TEXTS, st.integers(8, 30), st.sampled_from(["", "  "]), st.sampled_from(["", "    "]))
def test_wrapped_lines_fit_and_lose_nothing(text: str, width: int, first: str, later: str) -> None:
    lines = wrap(text, width, initial_indent=first, subsequent_indent=later)
    assert all(cells(line) <= width for line in lines)
    assert "".join(lines).replace(" ", "") == text.replace(" ", "")


@given(TEXTS, st.integers(1, 30))
def test_a_cut_text_fits_and_is_marked(text: str, width: int) -> None:
    short = cut(text, width)
    assert cells(short) <= width
    assert short == text or (short.endswith("…") and text.startswith(short[:-1].rstrip()))


def test_an_option_is_not_broken_at_its_hyphens() -> None:
    assert wrap("try --allow-incomplete", 20) == ["try", "--allow-incomplete"]


def test_columns_are_aligned_beside_thai_vowel_signs() -> None:
    lines = aligned(("KEY", "VALUE"), [("สวัสดี", "1"), ("abcd", "2")], frozenset())
    assert list(lines)[1:] == ["สวัสดี  1", "abcd  2"]
