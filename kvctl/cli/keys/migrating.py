"""The progress, the summary and the exit code of a move from or to Redis."""

from __future__ import annotations

import time
from collections.abc import Sequence

from msgspec.structs import asdict

from kvctl.cli.keys.figures import show_figures
from kvctl.cli.keys.progressbar import progress_bar
from kvctl.cli.line.command import Ctl
from kvctl.client.errors import Invalid
from kvctl.migrate.assessment import DataAssessment
from kvctl.migrate.migration import Migration
from kvctl.migrate.values import MigrationSide, MigrationSource
from kvctl.output import Object, tally


def migrate(
    ctl: Ctl,
    name: str,
    migration: Migration,
    sides: Sequence[tuple[MigrationSource, MigrationSide]],
    keys: int | None,
) -> None:
    """Copy, compare, and print the summary. `keys` is about how many there are, if that is known."""
    took: Object = {}
    for what, step, field in (
        ("copied", migration.copy, "copy_ms"),
        ("compared", migration.compare, "took_ms"),
    ):
        with progress_bar(what, keys) as tick:
            for source, target in sides:
                step(source, target, tick)
        took[field] = round((time.monotonic() - migration.started) * 1000)
    counts = migration.counts
    brief = (
        f"{tally(counts.copied, 'key')} copied, {counts.left_out:,} left out; compared: {counts.equal:,} equal, "
        f"{counts.different:,} different, {counts.only_in_target:,} only in the target"
    )
    show_figures(ctl, name, asdict(counts) | took, brief)


def require_complete(migration: Migration, hint: str) -> None:
    """Raise `Invalid` if something was left out, or differs."""
    counts = migration.counts
    if counts.left_out or counts.different:
        text = f"{counts.left_out:,} left out, {counts.different:,} different"
        raise Invalid(f"the copy is not complete: {text}", hint)


def show_assessment(ctl: Ctl, data: DataAssessment, missing: Sequence[str], up: str) -> None:
    """Print the result of a dry run. Raises `Invalid` if the move would not be complete."""
    figures: Object = {
        "keys": data.keys,
        "left_out": data.left_out,
        "largest_pair_bytes": data.largest_pair_bytes,
        "missing_commands": list(missing),
        "up": up,
    }
    verdict = f"{data.left_out:,} would be left out, {tally(len(missing), 'command')} not supported"
    brief = f"{tally(data.keys, 'key')} read, {verdict}; start with: {up}"
    show_figures(ctl, "import.assessment", figures, brief)
    if data.left_out or missing:
        raise Invalid(f"the application cannot move as it is: {verdict}")
