"""Limits of the Sentinel port: when another node is named (docs/internals/sentinel.md)."""

from __future__ import annotations

SENTINEL_DOWN_MS = 2_250
"""A silent member whose connection stands is given up after this time: `FRONT_TIMEOUT_MS` and a heartbeat.
If it resumes later, it begins none of the writes that its clients have given up. One whose connection has
fallen is given up after `SILENT_MS`."""

SENTINEL_DOUBT_MS = 1_500
"""Once the named node is silent for so long, a Sentinel port holds its replies until it knows more: for a
second at most. A client that it sent there would lose another timeout."""

SENTINEL_FIRST_MS = 1_000
"""How long a node listens for the choice of others before it makes the first, unless it has heard all."""

SENTINEL_SETTLE_MS = 500
"""A new choice of another node stands for so long: what is known of that node may be older than it."""

SENTINEL_STAYS_MS = 10_000
"""A node that is named in place of a sick one is not passed over for its own disk or links within this time."""

SENTINEL_WAITED_MS = 100
"""A node that may lose its clients to another one drops a write that has waited so long, once its client has
closed. A client that closes without waiting for replies is quicker, and one that times out is slower."""

SENTINEL_HANDOVER_MS = 600
"""A stopping node serves on for at most so long, until no member names it."""

SENTINEL_SWEEP_MS = 50
"""How often an unfit node looks for waiting writes, and for subscribers and blocked commands to close."""

SENTINEL_TOPICS_MAX = 128
"""Channels and patterns of one connection. A command that would add more is refused."""
