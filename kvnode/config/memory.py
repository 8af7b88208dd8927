"""Limits of the memory for requests (docs/internals/memory.md).

Promises: all sizes but those of connections follow from the setting `request_memory_bytes`. Never: limits
a single request (`fronts.py`, `collections.py`).
"""

from __future__ import annotations

REQUEST_MEMORY_BYTES, REQUEST_MEMORY_BYTES_MIN = 512 * 1024 * 1024, 64 * 1024 * 1024
"""The default of that setting, and its least value."""

SMALL_REQUESTS = 4_096
"""A request is small if so many of its size fit into the budget. It is not counted, and never waits."""

VALUE_COPIES = 8
"""The bytes of memory that a byte of a value is taken to need: in rows, messages, the log and replies."""

MEMORY_WAIT_MS = 60_000
"""How long a read of a protocol port waits for memory. A write waits for `QUEUE_MS_MAX`. Then it is refused."""

RESERVATION_MS_MAX = 120_000
"""After this time the memory of a request is free again, although its reply was never seen."""

MEASURED_KEYS = 8
"""Values that are loaded at once to learn their size. Where none can be large, so many stand for all."""

UNSAMPLED_KEYS_MAX = 16
"""A reading of more keys, some of which other nodes may own, begins with `MEASURED_KEYS` of them."""

MEASURED_MS, MEASURED_KEYS_MAX = 1_000, 4_096
"""How long a node goes by the size of a large value that it has loaded, and for how many keys."""

FETCHES_AT_ONCE, FETCHED_BYTES_MAX = 4, 4 * 1024 * 1024
"""A batched read reserves this part of the pool `steps` for records of foreign keys, and at most these bytes."""

UNMEASURED_BYTES_MAX = 6 * 1024 * 1024
"""The values after which an owner loads no more for one message of a node that does not own them."""

INPUT_FREE_BYTES, INPUT_COUNTED_BYTES = 128 * 1024, 16 * 1024
"""Unanswered input that a connection may have without a reservation; and after how much it is counted anew."""

INPUT_RESERVED_BYTES_MIN = 1280 * 1024
"""The least reservation, into which any one value fits. It is larger if recent commands were."""

INPUT_SILENT_MS = 2_000
"""While others wait, an unfinished command or transaction is discarded if its client is silent for so long."""

LAG_MS, LAGGING_MS = 150, 300
"""A node lags if a turn, a commit or its inbox takes the first time. For the second, it then admits large
requests one at a time."""
