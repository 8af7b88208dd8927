"""The decisions about a directory of backups: which to restore, to continue and to remove. Pure.

Promises: only a recorded succession decides between clusters, never which backup is newer.
Never: offers a file for removal that a kept backup needs, or the last good chain of any cluster.

    cluster A   a1 ─ a2 ─ a3    all disks are lost
    cluster B                   b1 ─ b2 ─ restore of a3 ─ b3

Until b3 exists, a3 and b2 are both candidates. b3 succeeds A, and is then the only one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from statistics import median_low
from typing import NamedTuple

from kvctl.backup.file import BackupReader, BackupSource
from kvctl.output import utc
from kvnode import config

SUFFIX = ".kvbackup"
SCHEDULED_NAME = re.compile(r"\d{8}T[\d.]+Z-(full|incr)-[0-9a-f]{12}\.kvbackup")


class ListedBackup(NamedTuple):
    """A file whose manifest can be read."""

    path: Path
    source: BackupSource
    identity: str
    base: str
    """The identity of the backup that it follows; empty for a full one."""
    keys: int
    """Those in this file alone."""

    @classmethod
    def of(cls, reader: BackupReader) -> ListedBackup:
        """The entry of an open file."""
        manifest = reader.manifest
        return cls(
            path=Path(reader.path),
            source=manifest.source,
            identity=reader.identity,
            base=manifest.base.identity if manifest.base else "",
            keys=manifest.counts.keys,
        )

    @property
    def taken_ms(self) -> int:
        """Its moment, by the clocks of its cluster."""
        return self.source.taken_ms

    @property
    def scheduled_name(self) -> str:
        """The name that a schedule gives it."""
        timestamp = (utc(max(1, self.taken_ms)) or "").replace("-", "").replace(":", "")
        kind = "incr" if self.base else "full"
        return f"{timestamp}-{kind}-{self.identity[:12]}{SUFFIX}"


def _newest_of_each(backups: Sequence[ListedBackup]) -> list[ListedBackup]:
    return list({backup.source.origin: backup for backup in backups}.values())


def _without_successor(backups: Sequence[ListedBackup]) -> list[ListedBackup]:
    """The newest backup of each cluster that no other succeeds; of all, if they form a circle."""
    newest = _newest_of_each(backups)
    return [
        last for last in newest if not any(other.source.succeeds(last.source) for other in backups)
    ] or newest


class Catalog:
    """The backups of a directory, the oldest first."""

    def __init__(self, backups: Iterable[ListedBackup], unreadable: Iterable[str] = ()) -> None:
        self.backups = sorted(backups, key=lambda backup: (backup.taken_ms, backup.path))
        self.unreadable = sorted(unreadable)
        """The other files that are named like backups."""
        self._by_identity = {backup.identity: backup for backup in self.backups}

    def chain(self, last: ListedBackup) -> list[ListedBackup]:
        """A backup and those that it needs, as far as they are here, the newest first."""
        files = [last]
        while base := self._by_identity.get(files[-1].base):
            files.append(base)
        return files

    def candidates(self, at_ms: int | None = None) -> list[ListedBackup]:
        """The backup to restore for a time, or for now. Of several, the operator must choose one."""
        current = _without_successor(self.backups)
        if at_ms is None:
            return current
        earlier = [backup for backup in self.backups if backup.taken_ms <= at_ms]
        if len(current) > 1:
            return _newest_of_each([*current, *earlier])
        return _without_successor(earlier)

    def last_without_id(self, cluster: str, cluster_id: str) -> ListedBackup | None:
        """The file that may be this cluster's last from an older kvctl, unless it has a later one."""
        for backup in reversed(self.backups):
            if backup.source.cluster_id == cluster_id:
                break
            if backup.source.cluster == cluster and not backup.source.cluster_id:
                return backup
        return None

    def scheduled(self, origin: str) -> list[ListedBackup]:
        """The files that a schedule has written of one cluster."""
        return [
            backup
            for backup in self.backups
            if backup.path.name == backup.scheduled_name and backup.source.origin == origin
        ]

    def next_base(self, cluster_id: str, cutoff_ms: int, previous: str = "") -> ListedBackup | None:
        """The backup that the next one follows. None if a new chain is due.

        `previous` is the identity of the last one written. It is not the newest if clocks were set back.
        """
        own = self.scheduled(cluster_id)
        if not own:
            return None
        last = next((backup for backup in own if backup.identity == previous), own[-1])
        chain = self.chain(last)
        if len(chain) >= config.BACKUP_CHAIN_MAX or chain[-1].taken_ms < cutoff_ms:
            return None
        return last

    @property
    def unknown_files(self) -> list[str]:
        """Unreadable files that no schedule has written. Any backup may be the base of one."""
        return [name for name in self.unreadable if not SCHEDULED_NAME.fullmatch(name)]

    def removable(
        self, cluster_id: str, cutoff_ms: int, is_undamaged: Callable[[ListedBackup], bool]
    ) -> list[ListedBackup]:
        """The expired backups of a cluster and its predecessors.

        The newest of each comes first, so that a crash leaves no file without its base.
        """
        if self.unknown_files:
            return []
        removable = []
        for origin in self._lineage(cluster_id):
            own = self.scheduled(origin)
            expired = self._expired(own, cutoff_ms)
            if expired and (good := self._last_good_chain(own, is_undamaged)):
                removable += [backup for backup in reversed(expired) if backup.identity not in good]
        return removable

    def _lineage(self, cluster_id: str) -> list[str]:
        """A cluster, and those of the same name that it succeeds, directly or not."""
        newest = {last.source.origin: last.source for last in self.backups}
        lineage = [newest.pop(cluster_id)] if cluster_id in newest else []
        for source in lineage:
            for other in list(newest.values()):
                if other.cluster == source.cluster and source.succeeds(other):
                    lineage.append(newest.pop(other.origin))
        return [source.origin for source in lineage]

    def _expired(self, own: list[ListedBackup], cutoff_ms: int) -> list[ListedBackup]:
        old = [backup for backup in own if backup.taken_ms < cutoff_ms]
        # The last old one has the state at the beginning of the period.
        outdated = {backup.path for backup in old[:-1]}
        kept = [backup for backup in self.backups if backup.path not in outdated]
        needed = {file.identity for backup in kept for file in self.chain(backup)}
        # A file that cannot be read just now may link a kept chain to the files before it.
        for backup in kept:
            first = self.chain(backup)[-1]
            if first.base and self.unreadable:
                for before in [other for other in old if other.taken_ms < first.taken_ms][-1:]:
                    needed.update(file.identity for file in self.chain(before))
        return [backup for backup in old if backup.identity not in needed]

    def _last_good_chain(
        self, own: list[ListedBackup], is_undamaged: Callable[[ListedBackup], bool]
    ) -> set[str]:
        for backup in reversed(own):
            chain = self.chain(backup)
            if not chain[-1].base and all(map(is_undamaged, chain)):
                return {file.identity for file in chain}
        return set()


def retention_cutoff(keep_ms: int | None, host_ms: int, members_ms: Sequence[int]) -> int:
    """Backups before this time have expired, by this host's clock and by those of a majority.

    `members_ms` has the clock of each member, and 0 for one that does not answer.
    """
    if keep_ms is None:
        return 0
    return min(host_ms, median_low(members_ms)) - keep_ms
