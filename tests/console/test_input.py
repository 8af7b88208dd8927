"""What a terminal sends, and what an editor gives back, whatever the bytes are."""

from __future__ import annotations

import pytest
from textual import events

from kvctl.client.errors import Invalid
from kvctl.client.items import Item
from kvctl.console.terminal import PASTE_BYTES_MAX, InputDecoder
from kvctl.console.text.values import string_lines
from kvctl.operate.editing import ValueDraft
from tests.harness.kvctl.consolefuzz import fuzz_editing, fuzz_terminal


def heard(*pieces):
    decoder = InputDecoder()
    found = [event for piece in pieces for event in decoder.feed(piece)] + [*decoder.idle(1)]
    return [e.text if isinstance(e, events.Paste) else getattr(e, "key", "mouse") for e in found]


@pytest.mark.parametrize(
    ("data", "meant"),
    [
        (b"\x1b[M\x43\x84q3", ["3"]),
        (b"\xffa\xc3\xa9", ["a", "é"]),
        (b"\x1b[5 q\x1b[15~", ["f5"]),
        (b"\x1b]11;rgb:q\x1b\\a", ["a"]),
        (b"\x1b[99999999ua", ["a"]),
        (b"\x1b[" + b"1;" * 40 + b"qa", ["a"]),
        (b"\x1b[200~\x1b[31mq\x1b[0m\x1b[201~a", ["\x1b[31mq\x1b[0m", "a"]),
        (b"\x1b[<0;5;5M\x1bOP\x1b[Z\x1b", ["mouse", "f1", "shift+tab", "escape"]),
        (b"\x1b\xff[200~\x1b[A", ["up"]),
        (b"\x1b\x1b", ["escape", "escape"]),
    ],
)
def test_only_keys_become_keys_wherever_the_input_is_cut(data, meant):
    for at in range(len(data)):
        assert heard(data[:at], data[at:]) == meant, at


def test_a_paste_takes_bounded_memory():
    text, key = heard(b"\x1b[200~", *[b"q" * 65_536] * 40, b"\x1b[201~a")
    assert (len(text), key) == (PASTE_BYTES_MAX, "a")


def test_no_input_ends_the_reader():
    for seed in range(1_000):
        fuzz_terminal(seed)


def test_values_of_every_type_come_back_from_the_editor_unchanged():
    for seed in range(1_000):
        fuzz_editing(seed)


def test_json_that_is_nested_too_deeply_is_shown_as_text_and_refused_as_a_list():
    deep = b"[" * 40_000 + b"]" * 40_000
    assert len(string_lines(deep, 100)) == 800
    with pytest.raises(Invalid, match="a list is a JSON array"):
        ValueDraft(Item(b"k", b""), new_kind="list").packed(deep)
