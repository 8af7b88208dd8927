"""A directory of backups: which one is of a given time, and which ones a schedule may remove.

Promises: a schedule removes only its own files, whose names repeat the time and the checksum in their
manifests. Never: removes a file that a kept backup needs, or anything before it has read a kept chain whole.
"""

from __future__ import annotations

import fcntl
import os
import re
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import NamedTuple

from kvctl.backup.file import open_backup, sync_directory
from kvctl.client.errors import Invalid, KvError, Refused
from kvctl.output import show, utc
from kvnode import config

SUFFIX = ".kvbackup"
OWN_NAME = re.compile(r"\d{8}T[\d.]+Z-(full|incr)-[0-9a-f]{12}\.kvbackup")
DRAFT, LOCK = ".kvctl-next", ".kvctl-lock"


class ListedBackup(NamedTuple):
    """A file whose manifest can be read."""

    taken_ms: int
    path: Path
    cluster: str
    identity: str
    base: str
    """The identity of the backup that it follows; empty for a full one."""

    @property
    def scheduled_name(self) -> str:
        """The name that a schedule gives it."""
        kind = "incr" if self.base else "full"
        return f"{_timestamp(self.taken_ms)}-{kind}-{self.identity[:12]}{SUFFIX}"


def _timestamp(wall_ms: int) -> str:
    return (utc(max(1, wall_ms)) or "").replace("-", "").replace(":", "")


def _describe(path: Path) -> ListedBackup:
    with open_backup(str(path)) as reader:
        source, base = reader.manifest.source, reader.manifest.base
        return ListedBackup(
            taken_ms=source.taken_ms,
            path=path,
            cluster=source.cluster,
            identity=reader.identity,
            base=base.identity if base else "",
        )


class BackupListing:
    """The backups in a directory, the oldest first. Raises `OSError`."""

    def __init__(self, folder: Path) -> None:
        self.backups: list[ListedBackup] = []
        self.unreadable: list[str] = []
        """The other files that are named like backups."""
        for path in folder.iterdir():
            if DRAFT in path.name or path.suffix == ".part":
                continue
            try:
                self.backups.append(_describe(path))
            except (KvError, OSError):
                if path.suffix == SUFFIX:
                    self.unreadable.append(path.name)
        self.backups.sort()
        self._by_identity = {backup.identity: backup for backup in self.backups}

    def chain(self, last: ListedBackup) -> list[ListedBackup]:
        """A backup and those that it needs, as far as they are here, the newest first."""
        files = [last]
        while base := self._by_identity.get(files[-1].base):
            files.append(base)
        return files


def backup_at(folder: Path, wall_ms: int | None, warn: Callable[[str], None]) -> Path:
    """The last backup up to a time, or the last of all. Raises `Invalid`."""
    listing, name = BackupListing(folder), show(str(folder))
    for file in listing.unreadable:
        warn(f"{show(file)} cannot be read, and is left out")
    if not listing.backups:
        raise Invalid(f"{name} is not a backup: it is a directory, and has none")
    if len({backup.cluster for backup in listing.backups}) > 1:
        raise Invalid(f"{name} has backups of several clusters", "name one file")
    earlier = [b for b in listing.backups if wall_ms is None or b.taken_ms <= wall_ms]
    if not earlier:
        first = utc(listing.backups[0].taken_ms)
        raise Invalid(f"{name} has no backup that old: the first is of {first}")
    return earlier[-1].path


class BackupSchedule:
    """The chains that `backup create --every` keeps of one cluster. Use it inside `locked`."""

    def __init__(
        self, folder: Path, cluster: str, keep_ms: int | None, warn: Callable[[str], None]
    ) -> None:
        self._folder = folder
        self._cluster = cluster
        self._keep_ms = keep_ms
        self._warn = warn
        self._verified = ""
        """The identity of the last backup whose chain was read whole, or written here."""

    def _own(self, listing: BackupListing) -> list[ListedBackup]:
        return [
            backup
            for backup in listing.backups
            if backup.path.name == backup.scheduled_name and backup.cluster == self._cluster
        ]

    def add(self, take: Callable[[Path, Path | None], None], now_ms: int) -> Path:
        """Take the next backup. `take` writes a file that follows a base. Raises what that raises."""
        draft, base = self._folder / DRAFT, self._base(now_ms)
        try:
            take(draft, base)
        except (Invalid, Refused) as error:
            if base is None:
                raise
            self._warn(f"a new chain begins: {error.message}")
            take(draft, None)
        backup = _describe(draft)
        path = draft.replace(self._folder / backup.scheduled_name)
        sync_directory(self._folder)
        self._verified = backup.identity
        return path

    def _base(self, now_ms: int) -> Path | None:
        """The backup that the next one follows. None if a new chain is due."""
        listing = BackupListing(self._folder)
        own = self._own(listing)
        if not own:
            return None
        last = next((backup for backup in own if backup.identity == self._verified), own[-1])
        chain = listing.chain(last)
        if len(chain) >= config.BACKUP_CHAIN_MAX:
            return None
        if self._keep_ms is not None and chain[-1].taken_ms < now_ms - self._keep_ms:
            return None
        if last.identity != self._verified and not all(map(self._is_undamaged, chain)):
            return None
        return last.path

    def _is_undamaged(self, backup: ListedBackup) -> bool:
        try:
            with open_backup(str(backup.path)) as reader:
                deque(reader.blocks(), maxlen=0)
        except KvError as error:
            self._warn(error.message)
            self._verified = ""
            return False
        return True

    def prune(self, now_ms: int) -> list[Path]:
        """Remove the expired backups, and return them. Raises `OSError`."""
        if self._keep_ms is None:
            return []
        listing = BackupListing(self._folder)
        expired = self._expired(listing, now_ms - self._keep_ms)
        if not expired or not (good := self._last_good_chain(listing)):
            return []
        # The newest goes first, so that a crash leaves no file without its base.
        removed = [backup.path for backup in reversed(expired) if backup.identity not in good]
        for path in removed:
            path.unlink(missing_ok=True)
        return removed

    def _expired(self, listing: BackupListing, cutoff_ms: int) -> list[ListedBackup]:
        own = self._own(listing)
        old = [backup for backup in own if backup.taken_ms < cutoff_ms]
        # The last old one has the state at the beginning of the period.
        kept = set(listing.backups) - set(old[:-1])
        for name in listing.unreadable:
            if not OWN_NAME.fullmatch(name):
                self._warn(
                    f"nothing is removed while {show(name)} cannot be read: it may need a base"
                )
                return []
        needed = {file.identity for backup in kept for file in listing.chain(backup)}
        # A file that cannot be read just now may link a kept chain to the files before it.
        for backup in kept:
            first = listing.chain(backup)[-1]
            if first.base and listing.unreadable:
                for before in [other for other in old if other < first][-1:]:
                    needed.update(file.identity for file in listing.chain(before))
        return [backup for backup in old if backup.identity not in needed]

    def _last_good_chain(self, listing: BackupListing) -> set[str]:
        is_undamaged = cache(self._is_undamaged)
        for backup in reversed(self._own(listing)):
            chain = listing.chain(backup)
            if not chain[-1].base and all(map(is_undamaged, chain)):
                return {file.identity for file in chain}
        return set()


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Be the only schedule of a directory, and remove the drafts of one that crashed. Raises `Refused`."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor = os.open(folder / LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Refused(f"another process writes backups to {show(str(folder))}") from None
        for draft in (folder / DRAFT, *folder.glob(f".{DRAFT}.????????.part")):
            draft.unlink(missing_ok=True)
        yield
    finally:
        os.close(descriptor)
