"""Limits of backups: the snapshots of nodes, and the blocks of a file.

Promises: a kvctl that dies costs a node a known time and a known amount of memory.
Never: bounds what a snapshot keeps of overwritten keys: an operator does (`snapshot_bytes`).
"""

from __future__ import annotations

FENCE_MS, FENCE_MS_MAX = 250, 1_000
"""How long a node holds back acknowledgements for a snapshot if nobody lifts the fence: at the first
attempt, and at most. Then the snapshot is dropped, and kvctl tries again."""

SNAPSHOT_TRIES = 8
"""Attempts at a snapshot of one moment. Then the backup fails."""

SNAPSHOTS_MAX = 4
"""Snapshots that a node has open. Another one is refused."""

SNAPSHOT_IDLE_MS = 60_000
"""A snapshot that nobody has read for so long is dropped."""

SNAPSHOT_PAGE_KEYS, SNAPSHOT_PAGE_BYTES = 256, 512 * 1024
"""Where a page of a snapshot ends. It is read in one turn, for which all other requests wait."""

SNAPSHOT_PAGE_SLOTS = 1024
"""Slots whose leaves one message tells: 512 KB."""

SNAPSHOT_LIST_COST = 4
"""A row that is found by its leaf costs as much as so many rows of a scan."""

BACKUP_CHAIN_MAX = 100
"""Files of a chain, of each of which a reader holds one block. Then `--since` is refused."""

BACKUP_BLOCK_KEYS_MAX, BACKUP_BLOCK_BYTES = 2_000, 1024 * 1024
"""Where a block of a backup ends."""

BACKUP_BLOCK_BYTES_MAX = 96 * 1024 * 1024
"""Largest block that is read, compressed or not: one whose last key fills a frame. A larger one counts
as damage."""

BACKUP_MANIFEST_BYTES_MAX = 1024 * 1024
"""The same for a manifest."""

BACKUP_STEP_S = 10.0
"""How long a node may take for a page or a block. Then a backup goes on without it, and a restore
stops."""

RESTORE_WAIT_S = 60.0
"""How long a restore waits for nodes that have just started, or refill their disks. Then it is
refused."""

RESTORE_QUEUED_MAX = 512
"""Blocks that a node has taken and not stored. kvctl waits at half of this, or once the intake is full."""

RESTORE_STALL_S = 300.0
"""How long a node that answers may take to store what it has taken. Then the restore stops."""
