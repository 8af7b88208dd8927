"""`kvctl export` and `kvctl import`: keys and values as NDJSON, one key on each line.

Promises: what `export` writes, `import` takes. A bad line is named on stderr by its number, its key
and its text, and the others are written. A value that has expired meanwhile is not written, and
counted apart. Exit 0 only if every other line was acknowledged. Never: more than a few hundred lines
in memory.

    {"key","key_encoding"?,"value","encoding"?,"expires_at"?}     or "siblings": [{"value",...}, ...]
    {"key","key_encoding"?,"value","encoding"?,"register":true}   a register: written in mode `strong`

A register replaces whatever register there is, as a plain key does. If a key exists in the other
form, as a register instead of a plain key or the reverse, it stays as it is, and its line fails.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import IO, TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.options import Prefix
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.client.errors import Invalid, KvError
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.cli.keys.exportline import Line
    from kvctl.client.blocking import Client
    from kvctl.client.items import Written
    from kvctl.client.requests import Key

CHUNK = 512
"""How many puts are sent in one batch."""
BOM = b"\xef\xbb\xbf"
"""What some editors write at the beginning of a file. It says nothing."""


def register(app: typer.Typer) -> None:
    """Add these commands."""
    command(app, "import")(import_)
    command(app)(export)


def export(ctl: Ctl, prefix: Prefix = "") -> None:
    """Print keys and values as NDJSON, for `kvctl import`. They are in byte order."""
    from kvctl.output import View, to_json
    from kvctl.render.keys import export_line, scan_row, scan_table

    items = ctl.client().scan(key_bytes(prefix))
    with counting(ctl, "exported") as tick:
        match ctl.form_given:
            case None | "jsonl":
                for item in items:
                    print(to_json(export_line(item)))
                    tick(1)
            case "json":
                lines = [export_line(item) for item in items]
                ctl.show(View("export", {"items": lines, "count": len(lines)}, scan_table(())))
            case _:
                ctl.show(View("export", {}, scan_table([scan_row(item) for item in items])))


def import_(
    ctl: Ctl,
    file: Annotated[
        str, typer.Argument(metavar="FILE|-", show_default=False, help="A file, or - for stdin.")
    ],
    begin: Annotated[
        int, typer.Option("--from", metavar="LINE", min=1, help="Begin with this line.")
    ] = 1,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Read every line, report bad ones, write nothing.")
    ] = False,
) -> None:
    """Write the keys of an NDJSON file. Bad lines are reported and skipped: exit 9.

    What has expired since the export is not written. After Ctrl-C, --from goes on.
    """
    work = Importing(None if dry_run else ctl.client(), begin)
    started = time.monotonic()
    errors: list[KvError] = []
    with ExitStack() as stack:
        source = sys.stdin.buffer if file == "-" else stack.enter_context(open(file, "rb"))
        tick = stack.enter_context(counting(ctl, "read" if dry_run else "imported"))
        try:
            for number, error in work.run(source):
                tick(1)
                if error is not None:
                    ctl.note(f"line {number}: {named(error)}")
                    errors.append(error)
        except KeyboardInterrupt:
            ctl.note(suggest("stopped: kvctl import {} --from {} goes on", file, work.next_line))
            raise
    show_summary(ctl, work, len(errors), dry_run, round((time.monotonic() - started) * 1000))
    if errors:
        # A bad line decides the exit code: it stays bad, and the others may succeed next time.
        kind = next((type(e) for e in errors if isinstance(e, Invalid)), type(errors[0]))
        raise kind(
            f"{len(errors)} of {work.imported + work.expired + len(errors)} lines were not imported",
            "correct these lines and import them again",
            maybe_applied=any(error.applied == "maybe" for error in errors),
        )


def named(error: KvError) -> str:
    """What is wrong with a line, with its key. A line that cannot be read names it itself."""
    from kvctl.output import show

    return error.message if error.key is None else f"key '{show(error.key)}': {error.message}"


def show_summary(ctl: Ctl, work: Importing, failed: int, dry_run: bool, took_ms: int) -> None:
    """Print how many lines were written, and how many were not."""
    from kvctl.output import Object, Table, View, schema, tally, to_json

    figures = {
        "imported": work.imported,
        "failed": failed,
        "took_ms": took_ms,
        "expired": work.expired,
    }
    data: Object = {**figures, "dry_run": True} if dry_run else {**figures}
    if ctl.form_given is None and not sys.stdout.isatty():
        print(to_json({**data, "schema": schema("import")}))
        return
    table = Table(tuple(map(str.upper, figures)), (tuple(map(str, figures.values())),))
    done = "can be imported" if dry_run else "imported"
    brief = f"{'ok  ' if not failed else ''}{tally(work.imported, 'key')} {done}"
    brief += f", {work.expired:,} have expired" if work.expired else ""
    brief += f", {tally(failed, 'line')} failed" if failed else ""
    ctl.show(View("import", data, table, brief=brief))


class Importing:
    """An import under way: which lines are written, and which is the next one."""

    def __init__(self, client: Client | None, begin: int) -> None:
        self._client = client
        """None for a trial, which writes nothing."""
        self._begin = begin
        self._chunk: dict[bytes, tuple[int, Line]] = {}
        self.next_line = begin
        """All lines before this one are done."""
        self.imported = 0
        self.expired = 0

    def run(self, source: IO[bytes]) -> Iterator[tuple[int, KvError | None]]:
        """Write every line, and yield what became of it, in any order."""
        from kvctl.cli.keys.exportline import parse

        number = 0
        for number, raw in lines_of(source):
            if number < self._begin or not raw.strip():
                continue
            try:
                line = parse(raw, time.time_ns() // 1_000_000)
            except Invalid as error:
                yield number, error
                continue
            if not line.values:
                self.expired += 1
                yield number, None
                continue
            # Two lines with one key must be written in order, so they never share a batch.
            if not line.plain or line.key in self._chunk or len(self._chunk) >= CHUNK:
                yield from self._flush(number)
            if line.plain:
                self._chunk[line.key] = (number, line)
            else:
                yield self._told(number, self._one_by_one(line))
        yield from self._flush(number + 1)

    def _flush(self, next_line: int) -> Iterator[tuple[int, KvError | None]]:
        """Write a batch of plain lines at once."""
        chunk, self._chunk = self._chunk, {}
        results: dict[Key, Written | KvError] = {}
        for mode in ("eventual", "strong"):
            pairs: dict[Key, bytes] = {
                key: line.values[0].value
                for key, (_, line) in chunk.items()
                if line.register == (mode == "strong")
            }
            if pairs and self._client is not None:
                results |= self._client.put_many(pairs, mode=mode)
        self.next_line = next_line
        for key, (number, _) in chunk.items():
            result = results.get(key)
            yield self._told(number, result if isinstance(result, KvError) else None)

    def _one_by_one(self, line: Line) -> KvError | None:
        """Write a line that has siblings or a time to live.

        The first value replaces what is there, and the others stand beside it.
        """
        if self._client is None:
            return None
        mode = "strong" if line.register else "eventual"
        try:
            for i, each in enumerate(line.values):
                self._client.put(line.key, each.value, mode=mode, ttl=each.ttl_s, siblings=i > 0)
        except KvError as error:
            return error
        return None

    def _told(self, number: int, error: KvError | None) -> tuple[int, KvError | None]:
        self.imported += error is None
        return number, error


def lines_of(source: IO[bytes]) -> Iterator[tuple[int, bytes]]:
    """Every line with its number. Of one that is too long, only the beginning."""
    from kvctl.cli.keys.exportline import LINE_BYTES_MAX

    number = 0
    while raw := source.readline(LINE_BYTES_MAX):
        number += 1
        yield number, raw.removeprefix(BOM) if number == 1 else raw
        while len(raw) == LINE_BYTES_MAX and not raw.endswith(b"\n"):
            raw = source.readline(LINE_BYTES_MAX)


@contextmanager
def counting(ctl: Ctl, what: str) -> Iterator[Callable[[int], None]]:
    """Show a count on stderr while the command runs, on a terminal only."""
    if not sys.stderr.isatty():
        yield lambda _: None
        return
    from rich.console import Console
    from rich.progress import Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

    console = Console(stderr=True)
    columns = (SpinnerColumn(), TextColumn("{task.completed:,.0f} " + what), TimeElapsedColumn())
    with Progress(*columns, console=console, transient=True) as progress:
        task = progress.add_task(what, total=None)
        yield lambda n: progress.advance(task, n)
