"""The options of `kvctl import` that say how a text file becomes keys. Pure."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.cli.keys.exportline import BOM, FIELDS, Line, excerpt
from kvctl.client.errors import Invalid
from kvctl.client.items import Sibling
from kvctl.client.requests import key_bytes
from kvctl.output import suggest


class ImportOptions(NamedTuple):
    """Those options as they were given."""

    key: str | None = None
    """The column or field with the key. None if the records have the fields of an export."""
    value: str | None = None
    """That with the value. None for the whole row."""
    columns: tuple[str, ...] = ()
    """The names of the columns of a table without a header."""
    prefix: bytes = b""
    ttl_ms: int = 0
    mode: str | None = None
    others: tuple[str, ...] = ()
    """The further flags that a suggested command has to repeat, such as `--dry-run`."""

    def command(self, file: str) -> str:
        """The command that imports a file with these options."""
        given = {
            "--columns": ",".join(self.columns),
            "--key": self.key,
            "--value": self.value,
            "--prefix": os.fsdecode(self.prefix),
            "--ttl": self.ttl_ms and f"{self.ttl_ms / 1000:.3f}".rstrip("0").rstrip(".") + "s",
            "--mode": self.mode,
        }
        flags = [suggest(flag + " {}", value) for flag, value in given.items() if value]
        path = f"./{file}" if file.startswith("-") and file != "-" else file
        return " ".join([suggest("kvctl import {}", path), *flags, *self.others])

    def through_jq(self, program: str, file: str) -> str:
        """The command that imports what a program of jq makes of a file."""
        source = "" if file == "-" else suggest(" < {}", file)
        return f"{suggest('jq -c {}', program)}{source} | {self.command('-')}"

    def naming(self, names: Sequence[str], file: str) -> str:
        """The commands for rows with these columns or fields."""
        by_name = {column_name(name): name for name in names if name}
        key = by_name.pop("key", None) or by_name.pop(next(iter(by_name)))
        value = by_name.get("value") or (
            next(iter(by_name.values())) if len(by_name) == 1 else None
        )
        whole = self._replace(key=key, value=None).command(file)
        if value is None:
            return f"{whole} stores each row as JSON, and with --value NAME only that part of it"
        named = self._replace(key=key, value=value).command(file)
        return f"{named} (without --value, each row is stored as JSON)"

    def for_unknown(self, names: Sequence[str], file: str) -> str:
        """What to do about rows with a column or field that no export has."""
        known = [name for name in names if column_name(name) in FIELDS]
        meaningful = [name for name in known if column_name(name) not in ("key", "value")]
        unknown = [name for name in names if name and name not in known]
        if not (meaningful and unknown) or len(known) - len(meaningful) < 2:
            return self.naming(names, file)
        return f"rename or delete {listed(unknown)}; --key and --value would ignore {listed(meaningful)}"

    def applied_to(self, line: Line, expires_at: int) -> Line:
        """A line with the prefix, and with this expiry where it has none. Raises `Invalid`."""
        if self.prefix:
            line = replace(line, key=key_bytes(self.prefix + line.key))
        if self.ttl_ms:
            values, beside = (_expiring(each, expires_at) for each in (line.values, line.beside))
            line = replace(line, values=values, beside=beside)
        return line


def _expiring(values: tuple[Sibling, ...], expires_at: int) -> tuple[Sibling, ...]:
    return tuple(replace(value, expires_at=value.expires_at or expires_at) for value in values)


def column_name(heading: str) -> str:
    """A name without the differences that people do not mean: case, outer spaces, `-` or `_`."""
    return re.sub("[ -]", "_", heading.replace(BOM, "").strip().lower())


def place_of(wanted: str, names: Sequence[str]) -> int | None:
    """Which of the names the user means; None if none. Raises `Invalid` if several fit."""
    places = [at for at, name in enumerate(names) if name == wanted] or [
        at for at, name in enumerate(names) if column_name(name) == column_name(wanted)
    ]
    if len(places) > 1:
        raise Invalid(f"`{excerpt(wanted)}` is there twice", "rename one of them")
    return places[0] if places else None


def listed(names: Sequence[str]) -> str:
    """The first few names, for a message."""
    return ", ".join(f"`{excerpt(name)}`" for name in names[:8]) + ", …" * (len(names) > 8)
