"""The budget for background work (`core/state/budget.py`), and the threads that follow it.

Promises: beside clients all steps are small. Never: slows a node that has no clients.
"""

from __future__ import annotations

CLIENTS_REQUESTS, CLIENTS_WINDOW_MS = 10, 1_000
"""A node serves clients if it has received so many requests within this time."""

BUDGET_SHARE_OF_IDLE = 0.5
"""Background work takes this part of the time that clients leave. The rest absorbs their bursts."""

BUDGET_LOAD_WINDOW_MS = 200
"""The clients' load is averaged over about this time."""

BUDGET_DEMAND_SLICES = 5
"""A task that has not asked for time during so many slices leaves its share to the others."""

BULK_BURST_S = 0.001
"""A thread that has only a share of the time rests after it has worked for this long."""

BULK_REST_S_MAX = 0.5
"""The longest such rest."""

BACKGROUND_BYTES_MAX = 2 * 1024 * 1024
"""The rows that one kind of background work reads in a turn, or has under way: evictions, expiries,
reaping, scrubs, exchanges, repairs, hints and cleanup. It is exceeded by at most one row, or one leaf of the
hash tree. The limits by count suit small rows, and this one suits large rows."""

UNSEEN_ROW_SHARE = 8
"""A row that has yet to be fetched counts with this part of the largest size that it may have. So they
can exceed the limit by that factor, and small ones are still repaired quickly."""

HELD_GAP_MS = 2_500
"""A limit counts as holding work back until no work has waited for it for so long."""
