"""Limits of clients' requests: how long they live, and how many a node takes on.

Promises: work that is too much is refused early, as `Overloaded`, with nothing stored.
Never: sets what an operator may choose (`settings.py`).
"""

from __future__ import annotations

# ---- time --------------------------------------------------------------------------------------

WRITE_DEADLINE_MIN_MS, WRITE_DEADLINE_MAX_MS = 1_000, 60_000
"""Least and greatest `write_deadline_ms` that an operator may set."""

DEADLINE_SLICE_MS = 50
"""Requests expire in slices of this width. So a request costs one append to a list, not a push to a
heap."""

PATIENCE = 0.3
"""The share of its time that a client waits for one node before it asks the next."""

PATIENCE_MS = 600
"""How long a node waits, of a long time, before it passes a request on to another owner. A write that
comes later than that may be the first of two attempts."""

HEDGE_MS, COORDINATOR_HEDGE_MS = 15, 25
"""The shortest wait for a replica, and for a coordinator, before another one is asked too."""

FIRST_HEDGE_MS, HEDGE_MS_MAX = 200, 600
"""The wait of a new client, until answers have shown what is usual; and the longest wait."""

HEDGE_MEMORY = 500
"""A longer wait than that shrinks by one part in so many with each quick answer."""

HEDGE_DRIFT_MS = 10
"""A write counts as late this long before its hedge may leave, because clocks drift."""

HEDGE_SHARE, HEDGES_PER_S, HEDGES_SAVED = 0.05, 20, 256
"""The hedges that each answer and each second earn, and how many can be saved."""

SLOW_FOR_MS = 2_000
"""How long a node is asked last after a hedge has overtaken it, or it has missed a deadline."""

NAMED_WITHIN_MS = 350
"""By how much the name of a write may be behind the time at which it began."""

OWNERS_FIRST_MS = 200
"""How long a write waits for enough owners before it counts the hint of a fallback."""

LATE_OWNER_MS, LATE_AGAIN_MS = 600, 100
"""A request in mode `eventual` that lacks its quorum after the first time asks fallbacks as well. While none
is prompt, a put looks for one at intervals of the second."""

FORWARDED_GRACE_MS = 20
"""How long after its deadline a forwarded request waits for the owner to say what became of it."""

FORWARD_CONTENDED_MS = 2_000
"""How long a node forwards the strong writes of a key that it does not own, once it has met other writers."""

LAST_CALL_MS = 200
"""A read that cannot do without a silent owner asks it after all. It is refused after this time."""

READ_BATCH_MS, LARGE_READ_BATCH_MS = 200, 800
"""Keys whose owners have not answered a batched read after this time are read in full; and the time for a
batch with a large value."""

REGISTER_LOG_KEYS_MAX = 2_048
"""The changes of registers that an owner remembers for the readers of lists."""
GATHERING_SHARE = 0.25
"""For this share of the delay of a hedge, the keys of a batched read that have their votes wait for the others."""

HURRIED_MS = 5 * READ_BATCH_MS
"""A get with no more time than this is read in full at once: a batch in vain would cost it too much.
"""

EVERYONE_MS = 1_000
"""For how long batched reads of registers ask all owners, once one has promised more than this node."""

READ_BATCH_KEYS_MAX = 512
"""Keys in one batched read. Further gets of the turn begin another one."""

BATCH_KEYS_MAX = 512
"""Keys in one batch of writes. Further writes of the turn begin another one."""

BATCHED_BYTES_MAX = 1024 * 1024
"""Bytes of values after which a batch takes no further write."""

BLAME_AFTER_MS = 50
"""A peer that had less time than this to answer is not blamed for a missed deadline."""

AVOID_MS = 1_000
"""How long a peer without a connection is not waited for, unless it is heard from: the default of
`avoid_ms`."""

# ---- how much is taken on at once --------------------------------------------------------------

PENDING_MAX = 20_000
"""Requests of one kind that a node coordinates at once. Further ones are refused."""

PENDING_MIN = 128
"""Requests of one kind that a node always takes on, however late it is: some work goes on under any
load."""

PENDING_BYTES_MAX = 16 * 1024 * 1024
"""Bytes of records in writes that are under way; further writes are refused. Each record is also in
a memtable, the log and two sockets, so memory grows by about five times this."""

QUEUED_MS, QUEUED_MIN = 700, 8
"""Requests queue at a node if so many of those that it times have been open for so long."""

SOCKETS_QUEUED_MS = 1_200
"""They also do if it takes so long to read each of its sockets once. To refuse a cheap command sooner would
cost as much as to serve it."""

CROWDED_BUSY, CROWDED_LOOKS, CROWDED_FOR_MS = 0.6, 3, 1_000
"""A node limits its clients if its loop is busy for this share, and requests queue at more than so many looks
in a row. It ends that once it has refused nobody for this time."""

REFUSAL_HELD_MS = 1_200
"""How long it holds back a refusal, while it would spend more time on refusals than on requests."""

CLIENTS_MIN, CROWD_WAIT_MS = 48, 250
"""It then lets as many clients wait as it serves in this time, and at least the first number."""

INBOX_MS = 100
"""A node whose inbox has not been empty for so long takes on less: further requests would end too
late."""

HEALING_MAX = 256
"""Damaged copies that are mended at once. Another one waits until somebody asks for it again."""

VOTES_KEPT = 1024
"""Answers to "how many votes does a request need" that are remembered, for gets and for puts."""

# ---- scans -------------------------------------------------------------------------------------

SCANS_MAX = 64
"""Pages of scans that a node gathers at once, each of up to `SCAN_PAGE_BYTES_MAX` from every
member. Further scans are refused."""

SCAN_PAGE_MAX = 256
"""Most keys in a member's page of a scan. One turn reads them all, and other requests wait for it."""

SCAN_MERGED_MAX, SCAN_SHARE_MIN = 512, 32
"""Most keys in the merged page of a scan that asks for `SCAN_PAGE_MAX`, however many members there are;
and the fewest that a member is asked for as its share of them."""

SCAN_ROWS_MAX, SCAN_BATCH_ROWS = 4_096, 1_024
"""Rows after which a page ends, if tombstones do not count as its keys; and how many are read at once."""

SCAN_PAGE_BYTES_MAX = 1024 * 1024
"""Bytes of records after which a page of a scan ends."""
