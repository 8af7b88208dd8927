"""The progress, the summary and the exit code of a move from or to Redis."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import closing
from typing import TYPE_CHECKING, TypeAlias

from msgspec.structs import asdict

from kvctl.cli.keys.figures import show_figures
from kvctl.cli.keys.moveflags import MoveFlags
from kvctl.cli.keys.progressbar import progress_bar
from kvctl.cli.line.command import Ctl
from kvctl.client.errors import Invalid, Refused
from kvctl.migrate.assessment import DataAssessment
from kvctl.migrate.extras import ExtraKeys
from kvctl.migrate.migration import Migration
from kvctl.migrate.values import MigrationSide, MigrationSource
from kvctl.output import Object, tally

if TYPE_CHECKING:
    from kvctl.migrate.server import RedisServer

Sides: TypeAlias = Sequence[tuple[MigrationSource, MigrationSide]]
LiveSides: TypeAlias = Sequence[tuple[MigrationSide, MigrationSide]]
"""The source and the target of each database."""
IMPORT_SCHEMA, EXPORT_SCHEMA = "import.redis", "export.redis"


class MoveRun:
    """The steps of one move, as its user sees them."""

    def __init__(self, ctl: Ctl, name: str, migration: Migration, flags: MoveFlags) -> None:
        self._ctl = ctl
        self._name = name
        self._migration = migration
        self._flags = flags
        self._copy_ms = 0
        self.extras = ExtraKeys(ctl.note, accepted=flags.keep_extra)

    def from_file(self, sides: Sides, keys: int) -> None:
        """Copy, compare, and print the summary. `keys` is about how many there are."""
        with closing(self.extras):
            self._copy_and_compare(sides, keys)
            self._find_extras(sides)
        self._show_summary()

    def between_servers(self, sides: LiveSides, keys: int | None, server: RedisServer) -> None:
        """The same from a live source, after which extra keys may be deleted."""
        with closing(self.extras):
            self._copy_and_compare(sides, keys)
            if self._flags.delete_extra and self._migration.is_complete:
                for source, target in sides:
                    self.extras.plan(source, target)
            else:
                self._find_extras(sides)
            try:
                server.require_unchanged()
                if self.extras.planned:
                    self._confirm()
                    for source, target in sides:
                        self.extras.delete(source, target, server.require_unchanged)
            finally:
                self._show_summary()

    def _copy_and_compare(self, sides: Sides, keys: int | None) -> None:
        with progress_bar("copied", keys) as tick:
            for source, target in sides:
                self._migration.copy(source, target, tick)
        self._copy_ms = self._elapsed_ms()
        with progress_bar("compared", keys) as tick:
            for source, target in sides:
                self._migration.compare(source, target, tick)

    def _find_extras(self, sides: Sides) -> None:
        for source, target in sides:
            self.extras.find(source, target)

    def _confirm(self) -> None:
        planned = self.extras.planned
        target = "Redis" if self._name == EXPORT_SCHEMA else "the cluster"
        places = ", ".join(f"{count:,} in database {db}" for db, count in planned.items())
        what = (
            f"delete {tally(planned.total(), 'key')} from {target} ({places}); "
            f"the source has {tally(self._migration.counts.equal, 'key')}"
        )
        try:
            self._ctl.confirm(what, yes=self._flags.yes)
        except Refused:
            text = f"the keys are copied, and none is deleted. This was not confirmed: {what}"
            raise Refused(text, "--yes confirms it") from None

    def _elapsed_ms(self) -> int:
        return round((time.monotonic() - self._migration.started) * 1000)

    def _show_summary(self) -> None:
        counts = self._migration.counts
        figures = asdict(counts) | {
            "only_in_target": self.extras.remaining,
            "copy_ms": self._copy_ms,
            "took_ms": self._elapsed_ms(),
            "deleted": self.extras.deleted,
        }
        brief = (
            f"{tally(counts.copied, 'key')} copied, {counts.left_out:,} left out; "
            f"compared: {counts.equal:,} equal, {counts.different:,} different, "
            f"{self.extras.remaining:,} only in the target"
        )
        if self._flags.delete_extra:
            brief += f"; {self.extras.deleted:,} deleted"
        show_figures(self._ctl, self._name, figures, brief)

    def require_complete(self, hint: str) -> None:
        """Raise `Invalid` if something was left out, or differs."""
        if self._migration.is_complete:
            return
        counts = self._migration.counts
        text = f"{counts.left_out:,} left out, {counts.different:,} different"
        if self._flags.delete_extra:
            text += ", so nothing was deleted"
        if counts.different and not self._flags.overwrite:
            hint += "; --overwrite replaces the keys that differ"
        raise Invalid(f"the copy is not complete: {text}", hint)


def show_assessment(
    ctl: Ctl,
    data: DataAssessment,
    up: str,
    *,
    commands: Sequence[str] = (),
    features: Sequence[str] = (),
    unseen: Sequence[str] = (),
) -> None:
    """Print the result of a dry run. Raises `Invalid` if the move would not be complete."""
    for what in unseen:
        ctl.note(f"not checked: {what}")
    figures: Object = {
        "keys": data.keys,
        "left_out": data.left_out,
        "largest_pair_bytes": data.largest_pair_bytes,
        "missing_commands": list(commands),
        "up": up,
        "missing_features": list(features),
        "not_checked": list(unseen),
    }
    missing = " and ".join([tally(len(commands), "command"), *features])
    verdict = f"{data.left_out:,} would be left out, {missing} not supported"
    if unseen:
        verdict += f", {tally(len(unseen), 'point')} not checked"
    brief = f"{tally(data.keys, 'key')} read, {verdict}; start with: {up}"
    show_figures(ctl, "import.assessment", figures, brief)
    if data.left_out or commands or features:
        raise Invalid(f"the application cannot move as it is: {verdict}")
