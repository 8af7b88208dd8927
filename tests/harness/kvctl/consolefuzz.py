"""Random values for the editor, and random bytes from a terminal."""

from __future__ import annotations

import math
from contextlib import suppress
from random import Random

from textual import events
from textual.widgets.text_area import Document

from kvctl.client.errors import Invalid
from kvctl.client.items import Item, Sibling
from kvctl.console.terminal import PASTE_SILENCE_S, InputDecoder
from kvctl.console.text.values import summary_of, value_lines
from kvctl.console.widgets.tones import text_of, width_of
from kvctl.operate.editing import (
    ValueDraft,
    entry_fields,
    entry_text,
    is_plain_text,
    reformatted,
    with_escapes,
    without_escapes,
)
from kvctl.operate.elements import position_of
from kvctl.operate.fields import FieldDraft, field_names
from kvnode.protocol.redis.kinds import LIST, SET, ZSET, by_score, kind_problem, pack_collection
from kvnode.protocol.types import HASH, STRING, Version, encode_record, pack_meta

PIECES = (
    b"a", b" ", b"\n", b"\r\n", b"\r", b"\t", b"\0", b"\\", b"\\x41", b"\\udc80", b'"', b"\xff", b"\x0c",
    b"\xed\xa0\x80", b"\x1b[2J", b"[/b]", b'{"a": [1.0, 1e999]}', b">>>>>>>", b"[" * 30,
    *(text.encode() for text in "é宽😀\u2028\x85\ufeff\u202e\u200d"),
)  # fmt: skip
SCORES = (0.0, -0.0, 0.1, 3.0, 1e15, 2.0**63, 5e-324, math.inf, -math.inf)
TERMINAL = (
    b"\x1b", b"\x1b[", b"\x1b[M", b"\x1b[<", b"\x1bO", b"\x1b]", b"\x1bP", b"\x1b[200~", b"\x1b[201~", b";",
    b":", b"0", b"1", b"55296", b"99999999999", b"u", b"~", b"M", b"t", b"\x07", b"\x1b[48;9;9;0;0t",
    b"\x1b[<0;5;5M", b"\xff", b"\xe2\x82", b"\0",
)  # fmt: skip


def any_bytes(rng, pieces=PIECES, most=6):
    some = (rng.choice([*pieces, rng.randbytes(2)]) for _ in range(rng.randrange(most)))
    return b"".join(some)


def any_value(rng, kind):
    names = [any_bytes(rng) for _ in range(rng.randint(1, 4))]
    members = {
        HASH: {name: any_bytes(rng) for name in names},
        LIST: names,
        SET: list(dict.fromkeys(names)),
        ZSET: by_score({name: rng.choice(SCORES) for name in names}),
    }
    value = b"".join(names) if kind == STRING else pack_collection(members[kind])
    flags = rng.choice((0, 42)) if kind == STRING else 0
    return Sibling(value, 0, 0, rng.choice((0, 4_000_000_000_000)), pack_meta(kind, flags, 0))


def through_text_area(content):
    if is_plain_text(content):
        return Document(content.decode()).text.encode()
    return without_escapes(Document(with_escapes(content)).text)


def fuzz_editing(seed):
    """A value is drawn, and comes back from the editor as it was. Damaged text is valid or refused."""
    rng, kind = Random(seed), seed % 5
    value = any_value(rng, kind)
    version = Version(1, 1, {}, value.value, expires_at=value.expires_at, meta=value.meta)
    item = Item(b"k", encode_record([version]))
    assert summary_of(item).isprintable(), f"seed {seed}"
    for line in value_lines(item, 30):
        assert sum(width_of(text_of(cell)) for cell in line) <= 30, f"seed {seed}"
    fuzz_elements(Random(seed))
    fields = [FieldDraft(item, field) for field in field_names(value.members or ())]
    for draft in (ValueDraft(item), *fields):
        assert item.changed_to(draft.packed(through_text_area(draft.content))) == value, (
            f"seed {seed}"
        )
        at = rng.randint(0, len(draft.content))
        damaged = draft.content[:at] + any_bytes(rng, most=3) + draft.content[at + 1 :]
        with suppress(Invalid):
            formatted = reformatted(damaged, draft.content)
            assert b"".join(formatted.split()) == b"".join(damaged.split()), f"seed {seed}"
        with suppress(Invalid):
            packed = draft.packed(without_escapes(damaged.decode(errors="replace")))
            assert kind == STRING or not kind_problem(kind, packed), f"seed {seed}"


def fuzz_elements(rng):
    """The same for the entry of a stream. Any text is a position, or is refused."""
    fields = tuple(any_bytes(rng, most=2) for _ in range(2 * rng.randint(1, 3)))
    text = through_text_area(entry_text(fields))
    assert entry_fields(text) == fields, fields
    at = rng.randrange(len(text))
    with suppress(Invalid):
        assert len(entry_fields(text[:at] + any_bytes(rng, most=3) + text[at + 1 :])) % 2 == 0, text
    with suppress(Invalid):
        position_of(rng.randint(1, 5), "".join(rng.choices("99999-, .eé", k=rng.randrange(24))))


def fuzz_terminal(seed):
    """After any bytes and a pause, the next key arrives."""
    rng, decoder = Random(seed), InputDecoder()
    for _ in range(5):
        for event in decoder.feed(any_bytes(rng, TERMINAL, 8)):
            if isinstance(event, events.Key):
                (event.character or "").encode()
    list(decoder.idle(PASTE_SILENCE_S))
    assert [*decoder.feed(b"\x1b[A")][-1].key == "up", f"seed {seed}"


if __name__ == "__main__":
    first = Random().randrange(1 << 40)
    for each in range(first, first + 30_000):
        fuzz_editing(each)
        fuzz_terminal(each)
    print("30,000 values and inputs of a terminal: no failure")
