"""The commands that read a key and write it back: incr, edit, ttl and expire.

Promises: a value that somebody else has written meanwhile is never overwritten. `incr` is exact: it
works in mode `strong`, where each addition counts once. Never: loses what was typed in an editor.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import msgspec
import typer

from kvctl.cli.keys.options import KeyArg, KeyMode
from kvctl.cli.keys.values import only_value, show_receipt
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.cli.line.words import Usage, key_mode, seconds
from kvctl.client.errors import Conflict, Invalid, KvError
from kvctl.effects import Changes, Reads
from kvctl.output import suggest
from kvnode.protocol.redis.kinds import by_score, pack_collection

if TYPE_CHECKING:
    from kvctl.client.items import Item, Sibling

EDITED: dict[str, tuple[Any, str, str]] = {
    "hash": (dict[str, str], "object whose values are text in quotes", "field"),
    "list": (list[str], "array of text in quotes", "element"),
    "set": (list[str], "array of text in quotes", "member"),
    "zset": (
        dict[str, float | Literal["inf", "-inf"]],
        "object whose values are numbers",
        "member",
    ),
}
"""Kind -> its type as JSON, that type in words, and what it consists of."""

START, MIDDLE, END = b"<<<<<<< siblings", b"=======", b">>>>>>>"
"""The lines around and between siblings in an editor."""


def register(app: typer.Typer) -> None:
    """Add these commands."""
    command(app, Changes())(incr)
    command(app, Reads())(ttl)
    command(app, Changes())(expire)
    command(app, Changes(host=True, terminal=True))(edit)


def incr(
    ctl: Ctl,
    key: KeyArg,
    by: Annotated[int, typer.Option("--by", metavar="N", help="What to add; may be negative.")] = 1,
) -> None:
    """Add to a number and print the sum. A key without a value counts as 0.

    This uses mode strong, in which each addition counts exactly once.
    """
    from kvctl.output import Table, View, key_fields

    raw = key_bytes(key)
    total = ctl.client().incr(raw, by)
    table = Table(("VALUE",), ((str(total),),))
    ctl.show(View("incr", {**key_fields(raw), "value": total}, table, brief=str(total)))


def ttl(ctl: Ctl, key: KeyArg) -> None:
    """Print how long a key still lives. Exit 5 if it has no value."""
    from kvctl.output import Table, View, key_fields, utc

    item = only_value(ctl, ctl.client().fetch(key_bytes(key)))
    (value,) = item.siblings
    left = seconds_left(value.expires_at)
    ends = utc(value.expires_at or None)
    data = {**key_fields(item.key), "ttl_s": left and round(left, 3), "expires_at": ends}
    row = ("never" if left is None else f"{left:.3f}", ends or "-")
    brief = "never expires" if left is None else f"expires in {left:,.1f} s, at {ends}"
    ctl.show(View("ttl", data, Table(("TTL_S", "EXPIRES"), (row,)), brief=brief))


def seconds_left(expires_at: int) -> float | None:
    """The time to live of a value that expires then, in wall milliseconds. None for never."""
    return max(0.001, expires_at / 1000 - time.time()) if expires_at else None


def expire(
    ctl: Ctl,
    key: KeyArg,
    after: Annotated[
        str, typer.Argument(metavar="TIME|never", show_default=False, help="60s, 5m, 1h or never.")
    ],
) -> None:
    """Set when a key expires, counted from now. Its value stays as it is."""
    lifetime = None if after == "never" else seconds(after)
    item = ctl.client().fetch(key_bytes(key))
    (value,) = only_value(ctl, item).siblings
    lasting = msgspec.structs.replace(value, expires_at=0)
    written = ctl.writer().put(item.key, lasting, if_match=item.context, ttl=lifetime, story=True)
    show_receipt(ctl, "put", written, judged=True)


def edit(ctl: Ctl, key: KeyArg, mode: KeyMode = None) -> None:
    """Change a value in $VISUAL or $EDITOR. Siblings are shown together, to be merged.

    Nothing is written if the text is unchanged. If somebody else has written the key meanwhile, your
    text is kept in a file. A hash, list, set or sorted set of a Redis client is edited as JSON.
    """
    item = ctl.client().fetch(key_bytes(key), mode=key_mode(mode))
    as_json = collection_as_json(item)
    before = as_json or editable(item.siblings)
    draft = Path(tempfile.mkdtemp(prefix="kvctl-edit-")) / "value"
    draft.write_bytes(before)
    after = typed(draft, before)
    try:
        if after == before:
            discard(draft)
            return ctl.note("unchanged: nothing was written")
        if any(line.startswith((START, END)) for line in after.splitlines()):
            raise Conflict("the text still has the marks between siblings: leave one value")
        packed = collection_from_json(after, item.siblings[0].kind) if as_json else after
        value = item.changed_to(packed)
        written = ctl.writer().put(item.key, value, if_match=item.context, mode=mode, story=True)
    except KvError as error:
        error.hint = f"your text is in {draft}"
        if not any(sibling.meta for sibling in item.siblings):  # a put would drop kind and flags
            error.hint += "; " + suggest("kvctl put {} --file {} --mode {}", key, draft, mode)
        raise
    discard(draft)
    return show_receipt(ctl, "put", written, judged=True)


def collection_as_json(item: Item) -> bytes:
    """A hash, list, set or sorted set as JSON. Empty for another value, or if a part is no text."""
    from kvctl.render.collections import as_json

    if len(item.siblings) != 1:
        return b""
    try:
        text = as_json(item.siblings[0].value, item.siblings[0].meta, "strict")
    except UnicodeDecodeError:
        return b""
    return text and msgspec.json.format(text) + b"\n"


def collection_from_json(text: bytes, kind: str) -> bytes:
    """The packed collection of this kind that a JSON text shows. Raises `Invalid`."""
    form, rule, part = EDITED[kind]
    try:
        found = msgspec.json.decode(text, type=form)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise Invalid(f"a {kind} is a JSON {rule}: {error}") from None
    if not found:
        raise Invalid(f"a {kind} has at least one {part}: delete the key instead")
    if kind == "hash":
        return pack_collection({k.encode(): v.encode() for k, v in found.items()})
    if kind == "zset":
        return pack_collection(by_score({k.encode(): float(v) for k, v in found.items()}))
    return pack_collection(
        [each.encode() for each in (dict.fromkeys(found) if kind == "set" else found)]
    )


def editable(siblings: tuple[Sibling, ...]) -> bytes:
    """What an editor is given: the value, or all siblings with marks between them."""
    values = [sibling.value for sibling in siblings]
    if len(values) < 2:
        return b"".join(values)
    return b"\n".join([START, (b"\n" + MIDDLE + b"\n").join(values), END, b""])


def typed(draft: Path, before: bytes) -> bytes:
    """Run the editor on a file, and return what it has left there.

    Editors end a file with a newline. Where the value had none, it is taken off again.
    """
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
    try:
        done = subprocess.run([*shlex.split(editor), str(draft)], check=False)  # noqa: S603
    except (OSError, ValueError) as error:
        discard(draft)
        raise Usage(f"{editor!r} cannot be started: {error}", "set EDITOR") from None
    if done.returncode:
        raise Invalid(f"{editor} ended with {done.returncode}: nothing was written")
    after = draft.read_bytes()
    return after if before.endswith(b"\n") else after.removesuffix(b"\n")


def discard(draft: Path) -> None:
    """Delete the file that was edited, with its directory."""
    draft.unlink(missing_ok=True)
    draft.parent.rmdir()
