"""Limits of the bulk transfer: row files, their intake, and the pace of both.

Promises: memory is bounded by two intakes; beside clients all steps are small. Never: loses anything
to a limit: what was refused or did not come is asked for again.
"""

from __future__ import annotations

FILE_BYTES_MIN, FILE_BYTES_MAX = 64 * 1024, 1024 * 1024
"""Bytes of one row file. The first holds after a file that came late."""

FILE_GENTLE_BYTES = 512 * 1024
"""The most beside clients."""

FILE_ROW_BYTES = 16
"""What a row counts toward that beside its own bytes."""

FILE_S_MAX = 0.4
"""A file ends early once it has been read for this long, as from a cold disk."""

FILE_LEAVES_MAX = 8_192
"""Leaves that the loop looks up in a memtable for one file."""

FILE_PAGES_MAX = 64
"""Pages of its own hash tree that a receiver sends with one request."""

FILES_ASKED_MAX, FILES_MADE_MAX = 3, 32
"""Open requests of a receiver to one source; and files that a source makes at once. It refuses more."""

BULK_CACHE_KB = 512
"""SQLite's page cache while a span is read. Few pages are read twice, and a cache that is larger than
the processor's makes each read slower."""

BULK_ROWS = 32
"""Rows after which a thread looks whether it should rest; and rows that a turn merges beside clients."""

INTAKE_BYTES, INTAKE_GENTLE_BYTES = 36 * 1024 * 1024, 16 * 1024 * 1024
"""Bytes of files in one transaction: without clients, and beside them. As many again may wait. The
keys of a span lie all over the table, so a large transaction writes far fewer pages for each."""

INTAKE_GENTLE_ROWS = 24_000
"""Rows in one transaction beside clients. Sorting and publishing them holds up the loop."""

INTAKE_STATEMENT_ROWS = 499
"""Rows in one statement of an intake. Each statement makes two threads wait for each other."""

WRITEBACK_BYTES = 1024 * 1024
"""Bytes of pages that an intake beside clients sends to the disk at once. A sync of the log may wait for them."""

INTAKE_WAL_S = 2.0
"""The WAL of the table keeps its size for so long after an intake: to write over it is faster
than to grow it."""

INTAKE_MERGE_ROWS, INTAKE_MERGE_BYTES = 512, 4_096
"""Rows of known keys that one turn merges. A row counts once more for each so many bytes."""

TRANSFERS_ACTIVE_MAX = 64
"""Partitions that a node copies at once. One that itself waits for something does not count."""

PROOFS_ACTIVE_MAX = 8
"""Partitions whose copy is proven at once."""

TRANSFER_BURST_S = 0.1
"""Seconds of its rate that a throttled node may save up and use at once."""

TRANSFER_WINDOW_MS = 1_000.0
"""The time over which bytes a second are counted."""

TRANSFER_STEP_MS = 3_000
"""A file that has not come after this time is asked for again."""

TRANSFER_STORING_MS = 15_000
"""How long a receiver may take for the files that it has queued. Their source puts off its cleanup meanwhile,
unless the move ends: nodes may share a host."""

TRANSFER_REFUSED_MS = 1_000
"""A file that its source could not give is asked for again after this time."""

TRANSFER_NO_ROOM_MS = 10_000
"""A move that does not fit asks this often whether its partitions have become smaller."""

TRANSFER_RETRY_MS = 250
"""Everything else that a move waits for is looked for again after this time, and so is an exchange
that was given up."""

REFILL_TRIES = 6
"""How often its owners are asked for the files of a partition before exchanges refill it alone."""

SPEED_STEPS, SPEED_SAMPLES, SPEED_SAMPLE_S = 3_000, 16, 5.0
"""Steps of the loop that measures a node's processor, in under a millisecond; the samples in its mean; and
the least time between two. Only a start and reports take samples."""
