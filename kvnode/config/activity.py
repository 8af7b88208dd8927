"""Limits of the sampling behind `kvctl activity` and SLOWLOG."""

ACTIVITY_WINDOW_S = 5
"""Rates are the mean over about this time."""
ACTIVITY_SAMPLES_PER_S = 100
"""About so many requests a second are sampled. With fewer, all are."""
ACTIVITY_SAMPLES_BURST = 32
"""The samples of a second may be so many ahead of that rate."""
ACTIVITY_SAMPLES_MAX = 2_048
"""Keys that are sampled in one second. Further ones are not counted."""
BATCH_STRIDE_MAX = 32
"""Of a large batch on an otherwise quiet node, one request in so many is sampled."""
HOT_KEY_SAMPLES = 3
"""A key with fewer samples is not reported, unless every request was counted."""
ACTIVITY_ROWS = 100
"""Keys, and clients, in a report. The least busy are left out."""
CLIENT_NAME_BYTES = 64
"""A longer name of a client is cut."""

TIMED_A_BATCH = 4
"""Of the requests that a client sends at once, at most so many are timed."""
TIMED_MS_MAX = 600_000
"""A request that has no reply after this time is forgotten."""
SLOW_REQUESTS_KEPT = 256
"""The length of the slow log. The oldest entry makes room."""
SLOW_REQUESTS_PER_S, SLOW_OUTLIER = 8, 1.5
"""After so many entries in a second, a request must be so much slower than all of them to be logged."""
DISK_STALL_MS, DISK_STALLS_KEPT = 5, 256
"""Commits that take so long are remembered, in at most so many stretches of time."""
COMMITS_A_REQUEST = 8
"""A request that took longer than so many commits has waited for something else."""

COMMAND_WORK_US, READ_WORK_US, WRITE_WORK_US = 10, 10, 100
"""The estimated work of parsing and answering a command, and of each key that it reads or writes."""
ROW_WORK_US, PAGE_WORK_US, BYTES_PER_WORK_US = 20, 100, 200
"""The same for a scanned row, a page of a large collection, and the size of a reply."""
METERED_WORK_US = 20_000
"""A request with an evaluation of so much work is always metered."""
UNTAGGED_WINDOW_MS = 150_000
"""Transactions without a hash tag count as recent for at least this time, and at most twice that."""
