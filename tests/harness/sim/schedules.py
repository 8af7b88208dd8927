"""Stored schedules: cases that have shown a bug, as data that no change of a generator alters.

To store one: `store("its_name", Wanted(...).case(seed))`.
"""

from __future__ import annotations

import json
import tomllib
from enum import Enum
from pathlib import Path

import msgspec

from kvnode.sim.cases.case import Case

FOLDER = Path(__file__).parents[2] / "sim" / "seeds" / "schedules"


def stored(name: str) -> Case:
    """The case in a file of `FOLDER`."""
    return parse((FOLDER / f"{name}.toml").read_text())


def store(name: str, case: Case) -> None:
    """Write a case into `FOLDER`."""
    (FOLDER / f"{name}.toml").write_text(text_of(case))


def parse(text: str) -> Case:
    """The case that `text_of` has written."""
    fields = tomllib.loads(text)
    for op in fields["ops"]:
        op["key"] = op["key"].encode("latin-1")
        op["commands"] = [line.encode("latin-1").split(b" ") for line in op.get("commands", ())]
    return msgspec.convert(fields, Case)


def text_of(case: Case) -> str:
    """A case as TOML, with a line for each operation and fault, and without defaults."""
    return "\n".join(_fields(case)) + "\n"


def _fields(struct: msgspec.Struct) -> list[str]:
    values = [(field, getattr(struct, field.name)) for field in msgspec.structs.fields(struct)]
    return [f"{field.name} = {_toml(value)}" for field, value in values if value != field.default]


def _toml(value: object) -> str:
    match value:
        case msgspec.Struct():
            return "{" + ", ".join(_fields(value)) + "}"
        case (msgspec.Struct(), *_):
            return "[\n" + "".join(f"  {_toml(row)},\n" for row in value) + "]"
        case (bytes(), *_):
            assert not any(b" " in word for word in value), value
            return _toml(b" ".join(value))
        case tuple():
            return "[" + ", ".join(map(_toml, value)) + "]"
        case bytes():
            return json.dumps(value.decode("latin-1"))
        case Enum():
            return json.dumps(value.value)
    return json.dumps(value)
