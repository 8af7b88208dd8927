"""`kvctl watch`: prints each change of a key or a prefix, or runs a command for it.

Promises: one command runs at a time, and the last one has the latest value. Never: hands a key or a
value to a shell, or chooses between siblings.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.options import KeyMode, Program
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.cli.line.signals import ending
from kvctl.cli.line.words import Usage, key_mode, seconds
from kvctl.client.blocking import next_changes
from kvctl.client.errors import KvError
from kvctl.client.operations import PASSING
from kvctl.client.watching import KeyWatch
from kvctl.effects import Db, Parameters, Reads
from kvctl.local.programs import exit_code, require_program
from kvctl.output import show, suggest, tally

if TYPE_CHECKING:
    from kvctl.client.items import Item


def register(app: typer.Typer) -> None:
    """Add this command."""
    effect = Reads(host=_runs_command, terminal=lambda given: given["for_"] is None, db=Db.OBEYED)
    command(app, effect)(watch)


def _runs_command(given: Parameters) -> bool:
    return bool(given["program"]) or None not in (given["key"], given["prefix"])


def watch(
    ctl: Ctl,
    key: Annotated[str | None, typer.Argument(metavar="[KEY]", show_default=False)] = None,
    program: Program = None,
    prefix: Annotated[
        str | None, typer.Option(metavar="P", help="Watch every key that begins with P.")
    ] = None,
    every: Annotated[
        str, typer.Option(metavar="TIME", help="Polling interval, if nodes cannot notify.")
    ] = "500ms",
    for_: Annotated[
        str | None,
        typer.Option(
            "--for", metavar="TIME", help="How long to watch.", show_default="until Ctrl-C"
        ),
    ] = None,
    mode: KeyMode = None,
) -> None:
    """Print values as they change, or run a command for each.

    It may skip a value that is quickly replaced. COMMAND runs for the present value, and then for
    each change, one at a time. Its stdin is the value, $KVCTL_WATCH_KEY is the key, and
    $KVCTL_WATCH_CHANGE is `is` at the start, then `put`, or `deleted` with an empty stdin.
    `kvctl put KEY --file FILE` stores a file.
    """
    from kvctl.render.keys import change_view

    words = [] if key is None else [key, *(program or ())]
    keys, words = ([], words) if prefix is not None else (words[:1], words[1:])
    if not (keys or prefix is not None) or len(words) > ctl.after_dashes:
        raise Usage(
            "watch takes one KEY or --prefix P, and a command only after --",
            "kvctl watch KEY, or kvctl watch KEY -- COMMAND",
        )
    if words:
        require_program(words[0])
    name = key_bytes(keys[0]) if prefix is None else ctl.prefix(prefix)
    state = KeyWatch(name, prefix=not keys, every=seconds(every) or 0.001, mode=key_mode(mode))
    failures = 0
    for change, item in changes(ctl, state, float("inf") if for_ is None else seconds(for_)):
        if not words:
            ctl.show(change_view(change, item, time.time_ns() // 1_000_000), continued=True)
            sys.stdout.flush()
        elif change != "absent" and (problem := run_for(words, change, item)):
            ctl.note(f"{show(item.key)}: {problem}")
            failures += 1
    if failures:
        raise KvError(f"the command failed or was not run for {tally(failures, 'change')}")


def changes(ctl: Ctl, state: KeyWatch, for_s: float) -> Iterator[tuple[str, Item]]:
    """What there is, and then each change, with the word for it."""
    end = time.monotonic() + for_s
    while (left := end - time.monotonic()) > 0 or not state.started:
        absent, present = ("deleted", "put") if state.started else ("absent", "is")
        try:
            items = next_changes(ctl.client(), state, left)
        except PASSING as error:
            if not state.started:
                raise
            ctl.note(f"waiting: {error.message}")
            continue
        for item in items:
            yield present if item.found else absent, item


def run_for(words: Sequence[str], change: str, item: Item) -> str:
    """Run the command for one change, and wait for it. Returns what went wrong, if anything."""
    if len(item.siblings) > 1:
        return f"not run, because the key has siblings; {suggest('kvctl edit {}', item.key)} merges them"
    if item.is_description:
        return "not run, because a stream or a collection of more than 1 MB is no single value"
    if b"\0" in item.key:
        return "not run, because the environment cannot hold a key with a zero byte"
    variables = {"KVCTL_WATCH_KEY": os.fsdecode(item.key), "KVCTL_WATCH_CHANGE": change}
    # A file, unlike a pipe, has the whole value also if kvctl ends while the command reads it.
    with tempfile.TemporaryFile() as value:
        value.write(_bytes_of(item))
        value.seek(0)
        try:
            child = subprocess.Popen(words, stdin=value, env=os.environ | variables)  # noqa: S603
        except OSError as error:
            return f"{words[0]} cannot be started: {error.strerror}"
        with ending.undoing(child.terminate):
            code = exit_code(child.wait())
    return f"{words[0]} exited with {code}" if code else ""


def _bytes_of(item: Item) -> bytes:
    """The value, or the JSON of a collection."""
    from kvctl.render.collections import as_json

    if not item.found:
        return b""
    (value,) = item.siblings
    return value.value if value.kind == "string" else as_json(value.value, value.meta)
