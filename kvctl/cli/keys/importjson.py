"""What the JSON of an import means: records of ours, rows with named fields, or one object of pairs. Pure.

Promises: JSON that can be read in two ways is refused, with the command for each. Never: takes Base64 or
the wrapper of a table for a value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable

from kvctl.cli.keys.exportline import (
    BY_RECORDS,
    DECODER,
    FIELDS,
    Members,
    as_json,
    decoded,
    excerpt,
)
from kvctl.cli.keys.importoptions import ImportOptions, listed, place_of
from kvctl.client.errors import Invalid
from kvnode.config.tomlfile import nearest

RECORD_FIELDS = ("key", "value", "siblings")
"""An object with one of these is a record, and no set of pairs."""
EXPORT = "kvctl export --file FILE writes what import reads"
_BASE64 = re.compile("(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
_ETCD = '{key, key_encoding: "base64", value: (.value // ""), encoding: "base64"}'
_CONSUL = '{key: (.key // .Key), value: (.value // .Value // ""), encoding: "base64"}'


def not_an_export() -> Invalid:
    """The error for what another command of kvctl has printed."""
    return Invalid("this is the JSON output of a kvctl command, not an export", EXPORT)


def named_fields(text: str, options: ImportOptions) -> dict[str, object]:
    """The key and the value of a row, by the fields that the user has named. Raises `Invalid`."""
    row = decoded(text)
    if not isinstance(row, Members):
        raise Invalid(f"this is not an object: {excerpt(text)}")
    key = _field(row, options.key or "")
    return {
        "key": key,
        "value": as_json(row) if options.value is None else _field(row, options.value),
    }


def _field(row: Members, wanted: str) -> object:
    names = [name for name, _ in row]
    at = place_of(wanted, names)
    if at is None:
        raise Invalid(f"there is no field `{excerpt(wanted)}`, only {listed(names)}")
    return row[at][1]


class RecordCheck:
    """Looks at the records of a file before any is written. Its methods raise `Invalid`."""

    def __init__(
        self, options: ImportOptions, file: str, *, in_array: bool, is_single: bool
    ) -> None:
        self._is_single = is_single
        self._options = options
        self._file = file
        self._each = ".[] | " if in_array else ""
        self._records = 0
        self._is_like_consul = True
        self._has_named_fields = False
        self._first: list[str] = []

    def take(self, line: int, text: str) -> None:
        """Look at one record. One that is only malformed is left to be reported by itself."""
        try:
            record = DECODER.decode(text)
        except ValueError, RecursionError:
            return
        if not isinstance(record, Members) or not any(name for name, _ in record):
            return
        names = [name for name, _ in record]
        fields = {name.lower(): value for name, value in record}
        self._first = self._first or names
        self._records += 1
        self._is_like_consul = self._is_like_consul and _is_like_consul(fields)
        if {"key", "value", "mod_revision"} <= fields.keys():
            self._refuse_base64("etcd", _ETCD)
        if {"key", "value", "modifyindex"} <= fields.keys():
            self._refuse_base64("Consul", _CONSUL)
        if self._options.key is not None:
            wanted = filter(None, (self._options.key, self._options.value))
            self._has_named_fields = self._has_named_fields or all(
                place_of(name, names) is not None for name in wanted
            )
        elif unknown := [name for name in names if name.lower() not in FIELDS]:
            self._on_unknown(line, names, unknown[0], has_pair={"key", "value"} <= fields.keys())

    def end(self) -> None:
        """Judge the records as a whole."""
        if self._records and self._is_like_consul:
            self._refuse_base64("Consul", _CONSUL)
        if self._records and self._options.key is not None and not self._has_named_fields:
            wanted = " and ".join(f"`{n}`" for n in (self._options.key, self._options.value) if n)
            hint = self._options.naming(self._first, self._file)
            if self._is_single:
                inner = self._options.through_jq(".NAME", self._file)
                hint = f"if one of these holds the rows: {inner}\notherwise: {hint}"
            raise Invalid(f"no record has {wanted}; the first has {listed(self._first)}", hint)

    def _on_unknown(self, line: int, names: list[str], unknown: str, *, has_pair: bool) -> None:
        if self._is_like_consul or not (has_pair or self._records == 1):
            return
        hint = self._options.for_unknown(names, self._file)
        if self._is_single:
            pairs = self._options.through_jq("to_entries", self._file)
            hint += f"\nif each field is a key: {pairs}"
        if "key" not in map(str.lower, names):
            raise Invalid(f"line {line} has no field `key`, only {listed(names)}", hint)
        text = f"line {line}: unknown field `{excerpt(unknown)}` ({nearest(unknown, FIELDS)})"
        raise Invalid(text, hint)

    def _refuse_base64(self, source: str, program: str) -> None:
        if self._options.key is None or self._options.value is not None:
            plain = self._options._replace(key=None, value=None)
            raise Invalid(
                f"this looks like an export of {source}, whose values are Base64",
                plain.through_jq(self._each + program, self._file),
            )


def _is_like_consul(fields: dict[str, object]) -> bool:
    """Our own export has these fields too, but in another order, and never with the flags 0."""
    names = [name for name in fields if name not in ("namespace", "partition")]
    if sorted(names) != ["flags", "key", "value"] or (
        names[0] == "flags" and fields["flags"] != "0"
    ):
        return False
    return isinstance(value := fields["value"], str) and bool(_BASE64.fullmatch(value))


def check_pairs(members: Iterable[tuple[str, object]], options: ImportOptions, file: str) -> None:
    """Raise `Invalid` if an object that is no record may be something else than a set of pairs."""
    as_pairs = f"if each field is a key: {options.through_jq('to_entries', file)}"
    count, columns, parts = 0, 0, set()
    table: tuple[str, Members] | None = None
    for name, value in members:
        _refuse_foreign(name, value, options, file)
        if _has(value, "key", "value"):
            hint = f"if its fields are records: {options.through_jq('.[]', file)}\n{as_pairs}"
            raise Invalid(f"the field `{excerpt(name)}` may be a record or a value", hint)
        first = value[0] if isinstance(value, list) and value else None
        if isinstance(first, Members) and first and (not count or _has(first, "key", "value")):
            table = name, first
        count += 1
        columns += isinstance(value, Members) and bool(value) and value[0][0] == "0"
        if name in ("columns", "data") and isinstance(value, list):
            parts.add(name)
    if 0 < count == columns or len(parts) == 2:
        raise Invalid("this may be a table by columns", f"{BY_RECORDS}\n{as_pairs}")
    if table is not None and (count == 1 or _has(table[1], "key", "value")):
        name, first = table
        rows = options if _has(first, "key", "value") else options._replace(key=first[0][0])
        hint = f"for its rows: {rows.through_jq(f'.[{json.dumps(name)}]', file)}\n{as_pairs}"
        raise Invalid(f"the field `{excerpt(name)}` may be a table to import, or one value", hint)


def _refuse_foreign(name: str, value: object, options: ImportOptions, file: str) -> None:
    """Raise `Invalid` for a field by which the output of a known program is recognised."""
    if name == "schema" and isinstance(value, str) and value.startswith("kvctl."):
        raise not_an_export()
    if name == "header" and _has(value, "cluster_id", "revision"):
        text = "this looks like an export of etcd, whose keys and values are Base64"
        raise Invalid(text, options.through_jq(f".kvs[]? | {_ETCD}", file))


def _has(value: object, *names: str) -> bool:
    return isinstance(value, Members) and {*names} <= {name.lower() for name, _ in value}
