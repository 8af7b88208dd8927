"""Commands that make the value of one key depend on another: RENAME, COPY and MSETNX.

Promises: time to live, client flags and kind travel with a value. Never: locks anything.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kvnode.core.functions.content import (
    GONE,
    OK,
    SYNTAX,
    Changes,
    Command,
    Content,
    Problem,
    Reply,
)

NO_KEY = Problem("ERR no such key")


def _rename(done: Reply, *, replaces: bool) -> Command:
    def rename(
        keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
    ) -> tuple[Reply, Changes]:
        source, target = keys[0], keys[-1]
        if held[source].value is None:
            return NO_KEY, {}
        if not replaces and held[target].value is not None:
            return 0, {}
        return done, {} if source == target else {source: GONE, target: held[source]}

    return rename


def copy(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    """COPY. With any argument it replaces a value."""
    source, target = keys[0], keys[-1]
    if held[source].value is None or (held[target].value is not None and not args):
        return 0, {}
    return 1, {target: held[source]}


def msetnx(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    """MSETNX: the arguments are the values."""
    if len(keys) != len(args):
        return SYNTAX, {}
    if any(held[key].value is not None for key in keys):
        return 0, {}
    return 1, dict(zip(keys, map(Content, args), strict=True))


rename = _rename(OK, replaces=True)
renamenx = _rename(1, replaces=False)
