"""One backup, from the snapshot to its file on disk.

Promises: a chain never continues across clusters. The nodes hear of a backup only once it is on disk.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from kvctl.backup.catalog import Catalog
from kvctl.backup.chain import BackupChain, open_chain
from kvctl.backup.create import ClusterSnapshot
from kvctl.backup.file import BackupBase, Manifest, cluster_id_of, new_backup
from kvctl.backup.folder import keep_foreign_backup, read_catalog
from kvctl.backup.members import MemberAccess
from kvctl.client.errors import Invalid
from kvctl.output import show
from kvnode.core.values.leafsets import LeafHashes

Progress = Callable[[int], AbstractContextManager[Callable[[int], None]]]
"""Is given the number of keys, and yields a function that is told of those that are done."""


class Earlier(NamedTuple):
    """The backup that a new one follows."""

    chain: BackupChain
    base: BackupBase
    hashes: LeafHashes


class BackupOptions(Struct, frozen=True, kw_only=True):
    """How a backup is taken."""

    max_pair_bytes: int
    bytes_per_s: int = 0
    allow_incomplete: bool = False
    warn: Callable[[str], None] = lambda _: None
    progress: Progress = lambda _: nullcontext(lambda _: None)


def take_backup(
    members: MemberAccess, target: Path, earlier: Earlier | None, options: BackupOptions
) -> tuple[ClusterSnapshot, Manifest]:
    """One attempt at a backup. Raises `KvError`."""
    chain, base, hashes = earlier or (None, None, None)
    with ExitStack() as stack:
        with new_backup(target) as writer:
            catalog = Catalog(()) if chain else _beside(target)
            snapshot = ClusterSnapshot(members, allow_incomplete=options.allow_incomplete)
            stack.enter_context(snapshot)
            if chain:
                snapshot.follow(chain)
            else:
                _adopt_older_files(snapshot, catalog)
            with options.progress(snapshot.keys) as advance:
                for entries in snapshot.entries(options.bytes_per_s, hashes):
                    writer.add(entries)
                    advance(len(entries))
            source = snapshot.source(options.max_pair_bytes)
            manifest = writer.finish(source, snapshot.leaves, base)
            if kept := keep_foreign_backup(target, manifest):
                text = "the old file has more keys, and may be from another cluster"
                options.warn(f"{text}: it is kept as {show(str(kept))}")
        if not source.incomplete:
            snapshot.note_finished()
    return snapshot, manifest


def _beside(target: Path) -> Catalog:
    try:
        return read_catalog(target.resolve().parent)
    except PermissionError:  # a directory may be writable without being readable
        return Catalog(())


def _adopt_older_files(snapshot: ClusterSnapshot, catalog: Catalog) -> None:
    if older := catalog.last_without_id(snapshot.ring.cluster, cluster_id_of(snapshot.ring)):
        # A chain that cannot be read goes on counting as another cluster's.
        with suppress(Invalid, OSError), open_chain(str(older.path)) as chain:
            snapshot.adopt(chain)
