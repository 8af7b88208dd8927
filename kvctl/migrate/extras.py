"""The keys that only the target of a move has, and their deletion.

Promises: a key is deleted only if the source answers that it lacks it, and could hold it whole. Both
are checked before the confirmation, and again before the deletion. Never: deletes a key that was not
named and confirmed, or keeps the names in memory.

A key that the source cannot hold was not deleted there: the target may have its only copy.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from kvctl.client.errors import Invalid, KvError
from kvctl.migrate.migration import about_key
from kvctl.migrate.values import MigrationSide, MigrationSource, Unreadable
from kvctl.operate.copying import BATCH_KEYS
from kvctl.output import tally

ACCEPTED_KEYS_NAMED = 100
"""How many are named of the keys that the user has accepted in advance."""


class ExtraKeys:
    """Those of one run, over any number of databases."""

    def __init__(self, report: Callable[[str], None], *, accepted: bool = False) -> None:
        self._report = report
        self._accepted = accepted
        self._store = sqlite3.connect("")
        self._store.execute("CREATE TABLE planned (db, key, PRIMARY KEY (db, key)) WITHOUT ROWID")
        self.remaining = 0
        self.deleted = 0
        self.planned: Counter[int] = Counter()
        """How many may be deleted, by the target's databases."""

    def find(self, source: MigrationSource, target: MigrationSide) -> None:
        """Name and count them."""
        for keys in _only_in_target(source, target):
            for key in keys:
                self._count(target.db, key, "the source lacks it")

    def plan(self, source: MigrationSide, target: MigrationSide) -> None:
        """Name and count them, and remember those that may be deleted."""
        for keys in _only_in_target(source, target):
            for key, reason in _reasons_to_keep(source, target, keys).items():
                if reason:
                    self._count(target.db, key, f"it is kept: {reason}")
                elif self._remember(target.db, key):
                    self.planned[target.db] += 1
                    self._count(target.db, key, "it is to be deleted")

    def _remember(self, db: int, key: bytes) -> bool:
        """False for a key that a scan has given twice."""
        try:
            added = self._store.execute("INSERT OR IGNORE INTO planned VALUES (?, ?)", (db, key))
        except sqlite3.OperationalError as error:
            text = f"the keys to delete do not fit into a temporary file: {error}"
            raise KvError(text, "set TMPDIR to a disk with room") from None
        return added.rowcount == 1

    def _count(self, db: int, key: bytes, text: str) -> None:
        self.remaining += 1
        if not self._accepted or self.remaining <= ACCEPTED_KEYS_NAMED:
            self._report(f"only in the target: {about_key(db, key, text)}")

    def delete(
        self, source: MigrationSide, target: MigrationSide, require_unchanged: Callable[[], None]
    ) -> None:
        """Delete the planned keys of one database. Raises `KvError` at the first batch that fails."""
        rows = self._store.execute("SELECT key FROM planned WHERE db = ?", (target.db,))
        while keys := [key for (key,) in rows.fetchmany(BATCH_KEYS)]:
            reasons = _reasons_to_keep(source, target, keys)
            require_unchanged()
            failures = {key: reason for key, reason in reasons.items() if reason}
            failures |= target.delete([key for key in reasons if key not in failures])
            self.deleted += len(reasons) - len(failures)
            self.remaining -= len(keys) - len(failures)
            for key, reason in failures.items():
                self._report(f"not deleted: {about_key(target.db, key, reason)}")
            if failures:
                text = (
                    f"the move is not complete: {tally(len(failures), 'key')} could not be deleted"
                )
                raise Invalid(text, "remove the causes, pause all writers, and run it again")

    def close(self) -> None:
        """Forget the names."""
        self._store.close()


def _only_in_target(source: MigrationSource, target: MigrationSide) -> Iterator[list[bytes]]:
    for keys in target.batches():
        if others := set(keys) - source.existing(keys):
            yield sorted(others - target.denied(list(others)))


def _reasons_to_keep(
    source: MigrationSide, target: MigrationSide, keys: Sequence[bytes]
) -> dict[bytes, str]:
    """For each key that the target still has: why it must stay, or nothing."""
    reasons = {}
    for value in target.read(keys):
        if isinstance(value, Unreadable):
            reasons[value.key] = value.reason
        elif value.loss:
            reasons[value.key] = f"the source cannot hold {value.loss}"
        else:
            reasons[value.key] = source.storage_problem(value)
    reasons |= target.never_copied(keys)
    candidates = [key for key, reason in reasons.items() if not reason]
    for key in set(candidates) - source.denied(candidates):
        reasons[key] = "the source does not confirm that it lacks it"
    return reasons
