"""Limits of records: keys, values, siblings, pasts, and how far a clock may be off.

Promises: a record stays small enough to be sent and merged, whoever writes it. Never: makes repair
fail: what only a client may not do is named `_MAX`, what a decoder refuses is named `_CAP`.
"""

from __future__ import annotations

# ---- keys and values ---------------------------------------------------------------------------

KEY_BYTES_MAX = 1024
"""Longest key. A longer one is refused as invalid."""

DATABASES = 16
"""How many databases there are, numbered from 0."""

KEY_HEADER_BYTES = 6
"""What a key of another database than 0 is stored with (`protocol/redis/databases.py`)."""

TABLE_KEY_BYTES_MAX = 8_400
"""Longest key in the database of tables: an index entry has two partition keys and two sort keys."""

STORED_KEY_BYTES_MAX = TABLE_KEY_BYTES_MAX + KEY_HEADER_BYTES
"""Longest key that a decoder accepts."""

PAIR_BYTES_CEILING = 1_000_000
"""Greatest `max_pair_bytes` that an operator may set: it bounds the size of frames."""

TTL_MS_MAX = 100 * 366 * 86_400_000
"""Longest time to live: a hundred years. A frame that asks for more is malformed."""

SIBLINGS_MAX = 100
"""Siblings that a client's put may leave. A put that would leave more is refused; repair never is.
"""

SIBLINGS_CAP = 4096
"""Versions that a decoder accepts in one record."""

BESIDE_LATE_MAX = 3
"""Newer versions that a late write without a context may stand beside. With more of them it is
refused."""

# ---- pasts -------------------------------------------------------------------------------------

CLOCK_ENTRIES_FREE = 8
"""Entries that a past keeps in any case. A longer past loses those that are older than an exchange
with every owner, and no others."""

CLOCK_ENTRIES_MAX = 192
"""Room for actors in the past of a new version. A put that would need more entries than this and
`AUTHORS_MAX` together is refused: if one were dropped, the versions that it covers would come back."""

COPIED_BEFORE, COPIED_MAX = 4, 96
"""A past keeps settled actors for the sake of backups: those of the last half grace, and the first number
of earlier ones, but the second number at most. A backup from before these can bring a value back."""

AUTHORS_MAX = 64
"""Authors in the past of a new version. With more the oldest are dropped. That can bring back only
an attempt at a write that nobody has seen yet."""

CLOCK_ENTRIES_CAP = 81_920
"""Entries that a decoder accepts in one past. The context of the most siblings that repair can meet
names 100 siblings x 3 diverged replicas x (192 actors + 64 authors + 2) = 77,400."""

CONTEXT_BYTES_MAX = 2 * 1024 * 1024
"""Longest context token: `CLOCK_ENTRIES_CAP` entries of 18 bytes, in base64. A longer one is
refused as invalid."""

ATTEMPTS_MS = 190_000
"""How long after a write got its name another attempt at it may be made, by any clock: its longest
deadline of 60 s, the 10 s of a round in mode `strong`, and twice 60 s, as one clock may be that far
ahead and another one that far behind."""

DATED_WITHIN_MS = 100
"""How much older than a late write a version must be to count as there before it, where all clocks
agree. To measure how far they are apart takes as long as a message."""

# ---- clocks ------------------------------------------------------------------------------------

SKEW_MS = 1_000
"""Peers whose clocks differ by less than this need no deadlines of their own."""

CLOCK_AHEAD_MAX_MS = 60_000
"""How far ahead a remote time may be. One further ahead is counted and kept out of the clock, and a
context that names one is refused."""

AUTHOR_AHEAD_MS_MAX = CLOCK_AHEAD_MAX_MS * 3 // 2
"""How far ahead of the time of day a client may number its writes. Nodes accept somewhat more."""

TIME_AHEAD_MAX_MS = 10 * 365 * 86_400_000
"""How far ahead a time may be that somebody's clock can have shown. A ballot dated later is
dropped, and a new version need not stand above such a past. Otherwise one message could use up the
clock of a key."""

FOREVER_MS = 1 << 60
"""Later than any wall clock."""

MERGED_PAIRWISE_MAX = 32
"""Up to so many versions a merge compares each with each. Beyond, it first sorts their pasts by actor."""
