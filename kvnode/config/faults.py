"""Limits of faults that someone orders inside a node, to see what happens.

Promises: a fault ends by itself, and costs a bounded amount of memory. Never: applies to a node
that was started without `--allow-faults`.
"""

from __future__ import annotations

FAULT_FOR_MS = 30_000
"""How long a fault lasts if the order names no time."""

FAULT_PAUSE_MS = 10_000
"""How long a process is paused if the order names no time."""

FAULT_FOR_MS_MAX = 24 * 3_600_000
"""Longest that a fault may last, so that one nobody remembers ends."""

FAULTS_MAX = 64
"""Faults in force in one node at once. A further one is refused."""

FAULT_DELAY_MS_MAX = 60_000
"""Longest delay of a frame that a fault may ask for."""

FAULT_DISK_MS_MAX = 20_000
"""Longest delay of a commit that a fault may ask for. It is below `COMMIT_S_MAX`, after which a
commit counts as failed."""

FAULT_SKEW_MS_MAX = 365 * 86_400_000
"""Furthest that a fault may turn a clock."""

FAULT_HELD_MAX = 4_096
"""Batches that faults hold back at once, delayed or to be overtaken. Further ones are dropped, as
from a full queue."""

FAULT_OVERTAKEN_MS = 50
"""How long a reordered batch is held back, so that later ones pass it."""

FAULT_ITEMS_PER_S_MAX = 1_000_000
"""Most items a second that a throttle may admit."""

FAULT_LOST_KEYS_MAX = 200_000
"""The most test keys that `fault lose-writes --keys` writes. A larger number is refused."""

FAULT_LOST_KEYS_TTL_S = 600
"""After this time each of those keys expires."""
