"""The commands that read a key and write it back: incr, edit, ttl and expire.

Promises: a value that somebody else has written meanwhile is never overwritten. `incr` is exact: it
works in mode `strong`, where each addition counts once. Never: loses what was typed in an editor.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.get import undecided
from kvctl.cli.keys.options import KeyArg, KeyMode
from kvctl.cli.keys.values import seconds_left, show_receipt
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.cli.line.words import Usage, mode_word, seconds
from kvctl.client.errors import Conflict, Invalid, KvError
from kvctl.client.items import NotFound
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.client.items import Item, Sibling

START, MIDDLE, END = b"<<<<<<< siblings", b"=======", b">>>>>>>"
"""The lines around and between siblings in an editor."""


def register(app: typer.Typer) -> None:
    """Add these commands."""
    for function in (incr, ttl, expire, edit):
        command(app)(function)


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


def expire(
    ctl: Ctl,
    key: KeyArg,
    after: Annotated[
        str, typer.Argument(metavar="TIME|never", show_default=False, help="60s, 5m, 1h or never.")
    ],
) -> None:
    """Set when a key expires, counted from now. Its value stays as it is."""
    lifetime = None if after == "never" else seconds(after)
    item, mode = to_change(ctl, key, None)
    (value,) = only_value(ctl, item).siblings
    written = ctl.writer().put(
        item.key, value.value, if_match=item.context, mode=mode, ttl=lifetime, story=True
    )
    show_receipt(ctl, "put", written, mode, judged=True)


def to_change(ctl: Ctl, key: str, mode: str | None) -> tuple[Item, str]:
    """Read a key that is to be written again, and say in which mode. Without a `mode` it is the one
    that the key was written in.
    """
    item = ctl.client().fetch(key_bytes(key), mode=mode or "eventual")
    if mode is None and item.register:
        mode = "strong"  # only this mode reads what a condition can be judged by
        item = ctl.client().fetch(item.key, mode=mode)
    return item, mode or "eventual"


def only_value(ctl: Ctl, item: Item) -> Item:
    """The item, if it has exactly one value. Raises `NotFound` or `Conflict`."""
    from kvctl.output import show

    if not item.found:
        raise NotFound(f"no value under '{show(item.key)}'", item)
    if len(item.siblings) > 1:
        raise undecided(item, listed=not ctl.wants_story)
    return item


def edit(ctl: Ctl, key: KeyArg, mode: KeyMode = None) -> None:
    """Change a value in $VISUAL or $EDITOR. Siblings are shown together, to be merged.

    Nothing is written if the text is unchanged. If somebody else has written the key meanwhile, your
    text is kept in a file.
    """
    item, mode = to_change(ctl, key, None if mode is None else mode_word(mode))
    before = editable(item.siblings)
    draft = Path(tempfile.mkdtemp(prefix="kvctl-edit-")) / "value"
    draft.write_bytes(before)
    after = typed(draft, before)
    try:
        if after == before:
            discard(draft)
            return ctl.note("unchanged: nothing was written")
        if any(line.startswith((START, END)) for line in after.splitlines()):
            raise Conflict("the text still has the marks between siblings: leave one value")
        ends = {sibling.expires_at for sibling in item.siblings}
        written = ctl.writer().put(
            item.key,
            after,
            if_match=item.context,
            mode=mode,
            ttl=seconds_left(max(ends)) if ends and all(ends) else None,
            story=True,
        )
    except KvError as error:
        error.hint = f"your text is in {draft}; " + suggest("kvctl put {} --file {}", key, draft)
        raise
    discard(draft)
    return show_receipt(ctl, "put", written, mode, judged=True)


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
