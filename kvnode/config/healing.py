"""Limits of healing: hints, exchanges of hash trees, the scrubber, and the reaper of tombstones.

Promises: healing never holds up foreground work for long: each step is short, and rates are
bounded.
Never: gives up a difference: what is over a limit is left to a later round.
"""

from __future__ import annotations

# ---- the reaper of tombstones --------------------------------------------------------------------

SETTLED_SAMPLE_MS = 60_000
"""How often it is noted, at most, before when everything in a partition was settled."""

# ---- hints -------------------------------------------------------------------------------------

UNKNOWN_AGE = 1
"""When something was written that may be of any age, such as a damaged hint, or a copy of a partition
that a node does not own any more. No tombstone is older."""

HINTS_PER_S_CEILING = 100_000
"""Greatest `hints_per_s` that an operator may set."""

HINT_RATE_WINDOW_MS = 1_000
"""The time over which the rate of delivery to one owner is counted."""

HINTS_IN_FLIGHT = 128
"""Hints on their way to one owner. The next leave as these are acknowledged."""

HINT_RETRY_MS = 2_000
"""A hint that has not been acknowledged after this time is sent again."""

# ---- exchanges of hash trees -------------------------------------------------------------------

SPANS_MAX = 1_024
"""Spans of a hash tree that one message of an exchange may hold. The next message takes the rest.
"""

EXCHANGE_SPANS = 64
"""Spans that an exchange compares in one step, by the hashes of their parts."""

EXCHANGE_LEAVES = 256
"""Leaves whose keys an exchange compares in one step, in at most `EXCHANGE_SPANS` spans. The other
side may have to read each from its table, in one turn."""

EXCHANGE_KEYS_MAX = 8_192
"""Keys in one message of an exchange."""

EXCHANGE_BYTES_TARGET = 256 * 1024
"""Bytes of records in one message of an exchange. One message is under way at a time, so that
foreground work comes between."""

EXCHANGE_REPEATS_MAX = 1_024
"""How often an exchange compares the same keys again, each time for one message of records. Then it
is given up, keeps what it brought, and is begun again later."""

EXCHANGES_ACTIVE_MAX = 2
"""Exchanges that a node has begun and not ended. One whose other side is silent does not count."""

EXCHANGE_SILENT_MS = 500
"""How long the other side must have said nothing to be silent in that sense."""

EXCHANGE_STEP_MS = 5_000
"""An exchange whose other side has not answered a step after this time is given up, and begun again
later."""

EXCHANGE_BUSY_MS = 500
"""A partition is not exchanged with a second owner while its exchange with the first was heard of
in this time."""

EXCHANGES_PUT_OFF_MAX = 8
"""A peer that has put off so many exchanges in a row is left alone for the rest of `URGENT_REPAIRS_MS`."""

TRACE_PATHS = 4
"""Paths from the root to a leaf that the trace of an exchange follows. Others are only counted."""

TRACE_BRANCHES_MAX = 1 + 3 * TRACE_PATHS
"""Branches in a trace: the root, and three levels below it in the deepest tree."""

TRACE_KEYS_A_PATH = 3
"""Keys that a trace names at the end of each path. Others are only counted."""

TRACE_KEYS_MAX = TRACE_PATHS * TRACE_KEYS_A_PATH
"""Keys in a trace."""

TRACE_KEY_BYTES = 64
"""Bytes of a key in a trace. A longer key is cut, so a trace takes under 4 KB."""

TRACES_MAX = 256
"""Partitions whose last exchange a node remembers, and as many for the last one that repaired a key.
With more the oldest are forgotten."""

TRACES_TOLD = 2
"""Traces in one list of events: the newest."""

# ---- what is known to differ -------------------------------------------------------------------

NEEDS_REPAIR_MAX = 65_536
"""Pairs of partition and owner that a node remembers as differing. Further ones are left to the
next round."""

REPAIR_AGAIN_MS = 1_000
"""An exchange that left a difference, or was given up, is begun again after this time. The time
doubles with each try, up to the interval of the rounds."""

URGENT_REPAIRS_MS = 1_000
"""How often the exchanges that a recovering node needs are put before the others."""

DIFFERENCES_TOLD = 16
"""Differing partitions that a node's report names."""

READ_REPAIRS_PER_S = 1_000
"""Stale copies found by reads that are mended in a second. Anti-entropy finds the others."""

ROOTS_A_ROUND = 30
"""How often in a round owners tell each other the roots of their trees: every two seconds by
default..."""

ROOTS_MS_MIN = 500
"""...but never more often than this."""

ROOTS_TOLD_MAX = 16
"""Roots in one message. To look them up takes some tenths of a millisecond."""

# ---- scrubbing ---------------------------------------------------------------------------------

SCRUB_LEAVES = 128
"""Leaves that the scrubber reads in one turn."""

SCRUB_AGAIN_MS, SCRUB_SAVE_MS = 1_000, 60_000
"""How often a leaf with a damaged row is visited, and how often a pass saves its place."""

REPAIR_PATIENCE_MS, DAMAGED_KEYS_NAMED = 30_000, 10
"""A key that is still damaged so long after its old ballots are dead is named in reports, up to so many."""
