"""Limits of the storage engine: commits, flushes, the commit log, and what is kept in memory.

Promises: no statement, transaction or sort is long enough to be felt by a request. Never: sizes the
memtable or the cache: an operator does (`settings.py`).
"""

from __future__ import annotations

# ---- commits and the log -----------------------------------------------------------------------

COMMIT_S_MAX = 30
"""A commit that has not returned after this time has an unknown outcome: the node stops."""

LOG_QUEUE_BYTES_MAX = 64 * 1024 * 1024
"""Bytes of writes that wait for the commit under way. Beyond it the node stops reading, as it does
for a slow flush."""

REPLAY_BYTES_MAX = 32 * 1024 * 1024
"""Bytes of batches after which a flush begins, however small the memtable is. Keys that are written over
and over do not make it larger, but the log, and so the time that a start takes: a replay takes a second for
5 to 15 MB. The log's file holds up to twice as much, and does not shrink."""

LOG_CHECKPOINT_BYTES = 4 * 1024 * 1024
"""Bytes of batches after which the log's WAL is copied into its file, behind the acks."""

LOG_TRIM_BYTES = 4 * 1024 * 1024
"""Bytes that one statement trims from the log, so that no commit waits long behind it."""

WAL_BYTES_KEPT = 32 * 1024 * 1024
"""A WAL file that grew larger is cut back to this size once its content has been copied."""

WORKER_LOOK_S = 0.1
"""How often a wait for an answer of the engine's thread looks whether that thread still lives."""

# ---- flushes -----------------------------------------------------------------------------------

FLUSH_ROWS = 250
"""Rows in one statement of a flush."""

FLUSH_BYTES = 1024 * 1024
"""Bytes of rows after which a statement of a flush ends, however few rows it has."""

FLUSH_STATEMENTS = 8
"""Statements in one transaction of a flush. A checkpoint follows each transaction."""

FLUSH_BURST_S, FLUSH_REST_FACTOR = 0.002, 16
"""Beside requests a flush rests each time it has used this much CPU: so many times as long while the
next memtable is empty, less as that fills, and not at all once it is full."""

FLUSH_RESTS_MAX = 8
"""Rests in a row, if a commit of the log was slow during each."""

SLOW_COMMIT_FACTOR, RECENT_COMMITS, USUAL_COMMITS = 1.2, 16, 2_048
"""A commit counts as slow if the moving average over the recent ones is so many times that over the
usual ones."""

FLUSH_EARLY = 0.25
"""A node flushes earlier than its limits ask by up to this share, which its name decides. So the owners
of a key, who get the same writes, do not all flush at once."""

MEMTABLE_FACTOR_MAX = 2
"""How many times its bound the next memtable may grow to while a flush runs. Then the node stops
reading."""

FORGET_ROWS = 500
"""Entries of a flushed memtable that are freed at once. To free all of them would stall the loop.
"""

FORGET_PAUSE_S = 0.001
"""Pause between two such slices, also when a flush would not rest."""

# ---- the table ---------------------------------------------------------------------------------

LARGE_ROW_BYTES, LARGE_PIECE_BYTES = 1_900, 1_000
"""A row from the first size on is kept apart from its key, in pieces of the second, which fill pages
well. SQLite would give it a page of overflow, and read that whenever it compares the key."""

MIGRATION_ROWS, MIGRATION_BYTES, MIGRATION_LOG_S = 20_000, 64 * 1024 * 1024, 2.0
"""What a migration reads between two commits, and how often it logs its progress."""

MIGRATION_ROOM_BYTES, MIGRATION_ROOM_SHARE = 1024 * 1024, 0.25
"""Free space without which a directory keeps its old format: the first number, and before format 4 also
this share of its size, for the index of due rows."""

SQLITE_VERSION_MIN, SQL_VARIABLES_MAX = (3, 24, 0), 999
"""The oldest SQLite that has all our statements, and the variables that one may have before 3.32."""

RECOUNT_ROWS = 500
"""Rows that a recount reads each `DISK_LOOK_S`."""

REBUILD_ROOM_FACTOR, REBUILD_RETRY_S = 1.5, 2.0
"""A rebuild begins once so many times the used size of the table are free, and looks again so often."""

REBUILD_CACHE_KB = 16 * 1024
"""SQLite's page cache for each of the two files that a rebuild writes."""

REBUILD_READ_PATIENCE_S = 30.0
"""A rebuild waits so long for read errors to pass before it gives up rows that no hash would prove."""

OLD_TABLE_PAUSE_MS, OLD_TABLE_PAUSE_MS_MAX = 1_000, 30_000
"""The pause after a replaced table was read in vain. It doubles up to the second."""

OLD_TABLE_KEYS, OLD_TABLE_BYTES = 20_000, 32 << 20
"""How much is read from it at once. The other damaged rows follow."""

REBUILDS_MAX, REBUILDS_WINDOW_S = 8, 60
"""A node that needs more rebuilds within this time stops: its disk keeps nothing."""

# ---- a full disk -------------------------------------------------------------------------------

HEADROOM_SHARE = 4
"""On a small disk the headroom is its size divided by this, if that is less than the setting."""

RESERVE_BYTES, RESERVE_PIECE_BYTES = 16 * 1024 * 1024, 256 * 1024
"""The reserve file, or half of the headroom if that is less; and how much of it is freed at least when
a write finds no room. A quarter of it has to take a checkpoint of the log's WAL."""

RESERVE_FROM_BYTES, RESERVE_FROM_HEADROOMS = 1024 * 1024, 16
"""The reserve is made once a node has so many live bytes, or fewer than so many headrooms are free."""

RESERVE_REFILL_S = 2.0
"""How long after that the reserve does not grow again."""

DISK_LOOK_S = 0.1
"""How often the free space is measured; and also after each 1/32 of it that was written."""

FLUSH_FREE_SHARE, FLUSH_BYTES_MIN = 16, 128 * 1024
"""A flush begins at the latest when the log has grown by the free bytes divided by the first number,
or by the second number if that is more. So what was accepted always fits the table."""

IDLE_FLUSH_S = 3_600
"""A node flushes at least so often. The tests of an idle disk are small, but a start replays each of them."""

RECLAIM_S = 1.0
"""How often a node with a full disk flushes, because only that frees the space of deleted keys."""

RECLAIM_BYTES_MIN, RECLAIM_SHARE = 4 * 1024 * 1024, 0.25
"""A table is repacked when so much of its data has gone, and gives free pages back to the file system
when they are so many: the first number, and this share of all."""

RECLAIM_FLUSH_SHARE = 0.1
"""A flush begins when this share of the data, and `RECLAIM_BYTES_MIN`, have gone since the last one."""

REPACK_ROWS = 512
"""Rows that one transaction of a repack rewrites."""

LIVE_ROW_BYTES = 200
"""About what a row takes in a table beside its key and value."""

TOMBSTONE_BYTES, TOMBSTONE_KEY_COPIES = 210, 4
"""About what a tombstone takes in a table beside its key, which three indexes repeat."""

VACUUM_PAGES = 32
"""Pages that one transaction gives back. They have to fit SQLite's cache with all that they touch."""

FULL_RETRY_S = 0.1
"""Pause before a write that found no room is tried again."""

UNEXPLAINED_FULL_MAX, UNEXPLAINED_FREE_BYTES = 5, 64 * 1024 * 1024
"""A write that finds no room so often in a row, while so many bytes more than it needs seem free,
stops the node."""

# ---- the sweep for rows that are due to expire or to be reaped -----------------------------------

SWEEP_ROWS_PER_S, SWEEP_ROWS_PER_WRITE = 5_000, 2
"""Rows that a pass reads in a second; or for each written row that will be due, if that is more."""

SWEEP_NOTE_MS = 500
"""The sweep hears of a register this long after it was written, as it is by then."""

DUE_SOON_MS, DUE_SOON_STEP_MS = 60_000, 100
"""A register that is due within the first time is remembered by its key, and needs no pass. Keys are
kept in groups of the second."""

DUE_SOON_BYTES_MAX, DUE_SOON_ENTRY_BYTES = 16 * 1024 * 1024, 200
"""Memory for those keys, and what each takes beside its bytes. Further ones are left to the sweep."""

DUE_SOON_ROWS, DUE_SOON_WAIT_MS = 128, 5_000
"""How many of them a tick visits beyond those that writes pay for; and how long their expiry or
reaping may be late before they, too, are left to the sweep."""

SWEEP_ROW_BYTES = 1_024
"""A row counts once more for each so many bytes."""

SWEEP_PAGE = 64
"""Entries of the index of due rows that are read at once."""

SWEEP_MEMORY_ROWS = 16
"""So many rows in memory that are not due count as one."""

SWEEP_BLOCK_ROWS = 128
"""Rows of a memtable that a pass skips together, while none of them changes or is due."""

SWEEP_MS_MIN = 1_000
"""Least time between the beginnings of two passes."""

# ---- memory ------------------------------------------------------------------------------------

ENTRY_OVERHEAD_BYTES = 300
"""Measured size of Python's objects around a record in memory: headers, the struct, its place in a
dict."""

TABLE_CACHE_KB = 8 * 1024
"""SQLite's own page cache, on the connection that reads the table; or RocksDB's cache of blocks."""

TABLE_CACHE_KB_MIN = 1024
"""SQLite's page cache is no larger than `cache_bytes`, down to this size."""

ROCKS_BUFFER_BYTES = 1024 * 1024 * 1024
"""RocksDB writes its buffer to a file by itself at this size. It is so large that the end of our flush
comes first; memory is taken only as it is used."""

ROCKS_COMPACTION_BYTES = 1024 * 1024 * 1024
"""Room that is kept free for a compaction, beside the headroom; or the size of the table, if that is
less."""

ROCKS_COMPACTION_FILES = 4
"""After so many flushes their files are compacted, on a disk with room."""

ROCKS_DELETIONS = 4_096, 2_048, 0.3
"""A file is compacted if any run of so many entries has so many deletions, or if they are this share of it."""

ROCKS_ARENA_BYTES = 1024 * 1024
"""The pieces in which that buffer takes memory."""

ROCKS_PAUSE_S, ROCKS_STALL_S = 0.0001, 0.02
"""How long a flush to RocksDB leaves the interpreter to the loop after each batch, and how long it waits
after one that RocksDB did not take."""

ROCKS_TEXT_LOG_BYTES, ROCKS_TEXT_LOGS = 1024 * 1024, 2
"""Size and number of the files in which RocksDB tells what it does. The oldest one is deleted."""

VERIFY_KEYS_MAX = 32
"""A row from the table is compared with the hash of its leaf if that has at most so many keys, and
otherwise only with the index."""

VERIFIED_REMEMBERED = 4096
"""The most leaves that are remembered as too large for that, and the least room for fingerprints."""

CACHE_BYTES_PER_FINGERPRINT = 8
"""A node keeps one fingerprint of 4 bytes for so many of `cache_bytes` at most. Further leaves are read
whole for each of their rows."""

FILTER_SWEEP_ROWS, FILTER_SWEEP_BYTES = 256, 1024
"""The sweep of the key filter moves on for at most so many dropped rows of a turn. So many unused bytes
count as one used byte."""

ABSENT_REMEMBERED = 4096
"""Keys that were found absent a moment ago. Their first write need not look again."""

SCAN_ROW_BYTES = 4_096
"""A larger row is read by itself, so that a page ends at its bytes before it has loaded many."""

SCAN_SORT_MAX = 4_096
"""New keys of the memtable that are sorted at once. A page of a scan never finds more unsorted."""

# ---- the node's log of events ------------------------------------------------------------------

LOG_FILE_BYTES_MAX, LOG_FILES = 10 * 1024 * 1024, 3
"""Size at which the text log is continued in a new file, and how many older files are kept."""

LOG_LINES_MAX, LOG_FLUSH_S = 4_096, 1.0
"""Lines that wait while the text log is not read; further ones are dropped and counted. And how long
a node that ends waits for them."""
