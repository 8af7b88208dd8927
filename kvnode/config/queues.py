"""Limits of the sampling behind `kvctl queues`."""

QUEUES_TRACKED = 256
"""Lists and streams whose writes a node counts, and keys whose waiting clients it reports."""
QUEUES_REPLACED = 64
"""While all places are taken, so many of the least busy make room in each interval."""
QUEUE_INTERVAL_MS, QUEUE_INTERVALS = 5_000, 60
"""Writes are added up over such intervals, and so many of them are kept."""
QUEUE_RATE_MS = 10_000
"""Rates are the mean over this time, and the interval that has begun."""
QUEUE_IDLE_MS = 3_600_000
"""A queue is forgotten after this time without a write."""
QUEUE_GROUPS_SHOWN = 32
"""Consumer groups of one stream."""
