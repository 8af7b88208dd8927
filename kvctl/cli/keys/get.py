"""What `kvctl get` does, once its command line is understood.

Promises: one key gives its value and a newline, several keys give a row each. What is missing is
said on stderr, and the rest is printed all the same. Never: chooses between siblings, or loads
typer.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from kvctl.cli.line.running import Ctl, key_bytes
from kvctl.cli.line.words import Usage
from kvctl.client.errors import Conflict, KvError
from kvctl.client.items import NotFound
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.client.items import Item, Sibling


class Reading(NamedTuple):
    """How to read, as the options of `get` say."""

    r: str | None = None
    mode: str | None = None
    siblings: bool = False
    raw: bool = False
    via: str | None = None
    explain: bool = False


def show_values(ctl: Ctl, keys: Sequence[str], how: Reading | None = None) -> None:
    """Print what is under these keys. Raises `NotFound` and `Conflict` after that."""
    how = how or Reading()
    if how.raw and (how.siblings or ctl.shared.output or len(keys) > 1):
        raise Usage("--raw takes one key, and cannot be used with --siblings or -o")
    if len(keys) == 1:
        show_value(ctl, keys[0], how)
    else:
        show_rows(ctl, [key_bytes(key) for key in keys], how)


def show_value(ctl: Ctl, key: str, how: Reading) -> None:
    """Print the value of one key."""
    client = ctl.client()
    story = ctl.asks_story or how.explain
    item = client.fetch(key_bytes(key), r=how.r, mode=how.mode, via=how.via, story=story)
    ctl.heard(item.story, explain=how.explain)
    if item.register and how.mode is None and how.r is None:
        note_strays(ctl, item, how)
    # `--raw` goes before a format of the environment or the context.
    as_object = ctl.wants_story and not how.raw
    if as_object:
        from kvctl.render.keys import get_view

        ctl.show(get_view(item))
    if not item.found:
        raise absent(ctl, item, how)
    if len(item.siblings) > 1 and not how.siblings:
        raise undecided(item, listed=not as_object)
    if ctl.form == "wide" and not how.raw:
        from kvctl.render.keys import get_view

        ctl.show(get_view(item))
    elif not as_object:
        print_values([printed(ctl, item, value, how) for value in item.siblings], raw=how.raw)


def printed(ctl: Ctl, item: Item, value: Sibling, how: Reading) -> bytes:
    """A value as `get` prints it. Programs get the packed bytes of a hash, and with `--raw` of all."""
    if value.kind == "string":
        return value.value
    if value.is_hash and (how.raw or not sys.stdout.isatty()):
        ctl.note(
            suggest("a hash of a Redis client: redis-cli hgetall {} shows its fields", item.key)
        )
        return value.value
    from kvctl.render.collections import as_json

    ctl.note(f"a {value.kind} of a Redis client, {'packed' if how.raw else 'as JSON'}")
    return value.value if how.raw else as_json(value.value, value.meta)


def note_strays(ctl: Ctl, item: Item, how: Reading) -> None:
    """Say so if a strong key has values of mode `eventual` beside it, which a plain get leaves out."""
    with suppress(KvError):
        local = ctl.client().fetch(item.key, r=1, mode="eventual", via=how.via)
        if item.record[0] in local.record and local.siblings != item.siblings:
            text = "a value of mode eventual stands beside this strong key: kvctl convert {}"
            ctl.note(suggest(text, item.key))


def absent(ctl: Ctl, item: Item, how: Reading) -> NotFound:
    """The error for a key without a value. It tells of a value of the other kind."""
    from kvctl.output import show

    error = NotFound(f"no value under '{show(item.key)}'", item)
    if how.mode == "strong" and ctl.client().fetch(item.key).found:
        error.message += " in mode strong: the key was written in another mode"
        error.hint = suggest("kvctl get {}", item.key) + suggest(", or kvctl convert {}", item.key)
    else:
        from kvctl.cli.line.aliases import NO_KEYS

        error.hint = NO_KEYS.get(show(item.key), "")
    return error


def undecided(item: Item, *, listed: bool) -> Conflict:
    """The error for a key with siblings, with the command that ends them."""
    from kvctl.render.keys import siblings_text

    text = f"the key has {len(item.siblings)} siblings"
    if listed:
        return Conflict(f"{text}\n{siblings_text(item)}")
    return Conflict(text, "merge the values, and put the result with this context")


def print_values(values: Sequence[bytes], *, raw: bool) -> None:
    """Print values as bytes. On a terminal they are escaped, so that no value can control it."""
    escaped = sys.stdout.isatty() and not raw
    sys.stdout.flush()
    for value in values:
        if escaped:
            from kvctl.output import show

            value = show(value).encode("utf-8", "backslashreplace")
        sys.stdout.buffer.write(value if raw else value + b"\n")
    sys.stdout.buffer.flush()


def show_rows(ctl: Ctl, keys: Sequence[bytes], how: Reading) -> None:
    """Print a row for each key that has a value, in the order in which they were named."""
    from kvctl.output import Table, View, show
    from kvctl.render.keys import item_json, scan_row

    told = ctl.client().get_many(
        keys, r=how.r, mode=how.mode, via=how.via, story=ctl.asks_story or how.explain
    )
    items: list[Item] = []
    errors: list[KvError] = []
    for key in keys:
        item = told[key]
        if isinstance(item, KvError):
            ctl.note(f"{show(key)}: {item.message}")
            errors.append(item)
        else:
            ctl.heard(item.story, explain=how.explain)
            items.append(item)
    found = [item for item in items if item.found]
    lines = [item_json(item) for item in items]
    ctl.show(
        View(
            "get" if ctl.form == "jsonl" else "get.many",
            {"items": lines, "count": len(found)},
            Table(("KEY", "VALUE"), tuple(scan_row(item)[:2] for item in found)),
            lines=lines,
        )
    )
    if errors:
        raise errors[0]
    missing = [item for item in items if not item.found]
    if missing:
        named = ", ".join(show(item.key) for item in missing)
        raise NotFound(f"{len(missing)} of {len(items)} keys have no value: {named}", missing[0])
    split = [item for item in items if len(item.siblings) > 1]
    if split and not how.siblings:
        named = ", ".join(show(item.key) for item in split)
        raise Conflict(f"these keys have siblings: {named}", suggest("kvctl get {}", split[0].key))
