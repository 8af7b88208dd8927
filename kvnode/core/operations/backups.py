"""The wiring of backups: a node's snapshots, and its part in a restore.

Promises: each message of `protocol/backup` has its handler. Never: decides anything itself.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.operations.restore import Restorer
from kvnode.core.operations.snapshot import OpenSnapshots
from kvnode.core.state.dispatch import Handled, from_client
from kvnode.core.state.local import Local
from kvnode.protocol.backup import restores, snapshots


def backup_rows(local: Local, opened: OpenSnapshots, keys: Callable[[], int]) -> list[Handled]:
    """What kvctl may say about backups, and who acts on it. `keys`: this node's live keys."""
    restorer = Restorer(local, keys)
    return [
        from_client(snapshots.OpenSnapshot, opened.on_open),
        from_client(snapshots.ReleaseSnapshot, opened.on_release),
        from_client(snapshots.ReadSnapshot, opened.on_read),
        from_client(snapshots.ReadLeaves, opened.on_read),
        from_client(snapshots.SelectLeaves, opened.on_read),
        from_client(snapshots.NoteBackup, opened.on_note),
        from_client(restores.AskRestore, restorer.on_ask),
        from_client(restores.BeginRestore, restorer.on_begin),
        from_client(restores.RestoreBlock, restorer.on_block),
        from_client(restores.RestoreRows, restorer.on_block),
        from_client(restores.EndRestore, restorer.on_end),
    ]
