"""The quick encoder of an export's lines."""

from __future__ import annotations

from kvctl.output import Json, json_line, to_json


def test_a_line_has_the_bytes_of_to_json() -> None:
    """Controls, characters that a terminal must not get, and the order of nested fields."""
    for code in (*range(0x300), 0x200B, 0x2028, 0x202E, 0xFEFF, 0x1F600, 0xE0001):
        text = f"a{chr(code)}b"
        value: Json = {"value": text, "key": text, "beside": [{"z": True, "flags": 2**64 - 1}]}
        assert json_line(value) == f"{to_json(value)}\n".encode()
