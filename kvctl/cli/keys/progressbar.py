"""The progress of backups, imports, exports and other long commands."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from kvctl.client.errors import KvError
from kvctl.operate.partprogress import observing_parts
from kvctl.output import escape

if TYPE_CHECKING:
    from kvctl.client.blocking import Client

LARGE_KEY_BYTES = 500_000
"""From this size on, a second row shows the progress within a key."""
STATUS_EVERY_S = 5.0


def expected_keys(client: Client) -> int | None:
    """About how many keys the cluster has. None if that is not known, or no bar would show it."""
    if sys.stderr.isatty():
        with suppress(KvError):
            cluster = client.admin.status()
            if held := [report.keys for report in cluster.reports if report]:
                copies = sum(held) * len(cluster.reports) // len(held)
                return copies // len(cluster.ring.owners[0])
    return None


@contextmanager
def progress_bar(
    what: str, keys: int | None = None, *, prints: bool = False
) -> Iterator[Callable[[int], None]]:
    """A bar on stderr, on a terminal only. Yields the function that advances it.

    prints: the command prints data meanwhile. If that goes to the terminal, there is no bar.
    """
    if not sys.stderr.isatty() or (prints and sys.stdout.isatty()):
        yield lambda _: None
        return
    from rich import progress
    from rich.console import Console

    columns = (
        progress.TextColumn("{task.description}"),
        progress.BarColumn(),
        progress.TextColumn("{task.completed:,.0f}{task.fields[unit]}"),
        progress.TimeElapsedColumn() if keys is None else progress.TimeRemainingColumn(),
    )
    console = Console(stderr=True)
    with progress.Progress(*columns, console=console, transient=True, redirect_stdout=False) as bar:
        task = bar.add_task(what, total=keys, unit="" if keys is None else f" of {keys:,} keys")
        reading = bar.add_task("this key", total=None, visible=False, unit=" KB read")
        passing = bar.add_task("this key", visible=False, unit="")
        shown: set[progress.TaskID] = set()

        def show_part(done: int, total: int | None) -> None:
            if (total or done) < LARGE_KEY_BYTES:
                return
            row, other = (passing, reading) if total else (reading, passing)
            if total:
                bar.update(row, total=total / 1000, unit=f" of {total / 1000:,.0f} KB")
            bar.update(row, completed=done / 1000, visible=True)
            bar.update(other, visible=False)
            shown.add(row)

        def advance(count: int) -> None:
            bar.advance(task, count)
            while count and shown:
                bar.update(shown.pop(), visible=False)

        with observing_parts(show_part):
            yield advance


@contextmanager
def status_bar() -> Iterator[Callable[[str, int, int], None]]:
    """A bar with a sentence, on stderr. Yields the function that takes the sentence, the steps done
    and all steps. Without a terminal it prints the sentence every few seconds.
    """
    if not sys.stderr.isatty():
        due_at = time.monotonic() + STATUS_EVERY_S

        def write(text: str, done: int, total: int) -> None:
            nonlocal due_at
            if time.monotonic() >= due_at:
                due_at = time.monotonic() + STATUS_EVERY_S
                print(escape(text), file=sys.stderr, flush=True)

        yield write
        return
    from rich import progress
    from rich.console import Console
    from rich.table import Column

    columns = (
        progress.BarColumn(bar_width=16),
        progress.TimeElapsedColumn(),
        progress.TextColumn("{task.description}", markup=False, table_column=Column(ratio=1)),
    )
    console = Console(stderr=True)
    with progress.Progress(*columns, console=console, transient=True, expand=True) as bar:
        task = bar.add_task("", total=None)
        yield lambda text, done, total: bar.update(
            task, description=escape(text), completed=done, total=total or None
        )
