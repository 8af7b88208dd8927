"""Limits of notifications: pub/sub, blocking pops and watches.

Promises: the interests of a node fit one frame. Never: lets a guarantee depend on one of these times.
"""

from __future__ import annotations

# ---- between members ---------------------------------------------------------------------------

RENEW_MS = 250
"""How often a node repeats a renewal that has no answer. All `_PERIODS` below count this time."""

IDLE_RENEW_PERIODS = 4
"""How long after an answer a lease is renewed, if there is nothing to say."""

LEASE_PERIODS = 8
"""A lease at a suspected member is lost after so long without an answer. A new member waits
as long for leases."""

GRANT_PERIODS = 20
"""A member forgets a lease that was not renewed for so long, and any lease is lost after it."""

RECHECK_PERIODS = 8
"""How often waiters and watches read again while a lease is lost."""

COVERED_RECHECK_PERIODS = 120
"""The same while the other leases cover a majority of each partition."""

RETURN_MS = 2_000
"""For so long after a restart, a first message waits for the interests of the other members."""

LINGER_PERIODS = 20
"""An interest in a key outlives its last client by so long, and leases their last interest."""

NOTICE_OVERHEAD_BYTES = 64
"""What a message or a key counts in buffers, beside its own bytes."""

NOTICES_ACK_BYTES = 256 * 1024
"""After so many bytes of notices a node renews at once, which acknowledges them."""

NOTICES_WINDOW_BYTES, NOTICES_WINDOW_PERIODS = 4 * 1024 * 1024, 7
"""Publishers wait while a member has not acknowledged so much, unless it is silent for so long.
The subscribers of such a member are not counted either."""

NOTICES_KEPT_BYTES = 16 * 1024 * 1024
"""Unacknowledged notices for one member. Beyond that its lease ends, and it sees a gap."""

REPORTED_REGISTERS_MAX = 65_536
"""Digests of reported registers. With more all are forgotten, which may cost each key one read."""

# ---- clients -----------------------------------------------------------------------------------

INTERESTS_MAX, INTERESTS_BYTES_MAX = 65_536, 8 * 1024 * 1024
"""Different channels, patterns, keys and prefixes of one node's clients, and the bytes of their
names. Further ones are refused."""

SUBSCRIPTIONS_MAX = 262_144
"""Subscriptions of all connections of a node. Further ones are refused."""

SUBSCRIBED_PATTERNS_MAX, SUBSCRIBED_PATTERNS_BYTES_MAX = 1_024, 32 * 1024
"""Different patterns of one node's clients, and their bytes. Every member compiles them, and compares
each message with all. More are refused."""

CHANNEL_BYTES_MAX, CHANNEL_PATTERN_BYTES_MAX = 1_024, 256
"""The longest channel and the longest pattern. Longer ones are refused."""

PUBLISHED_BYTES_MAX = 1024 * 1024
"""The largest message. A larger one is refused."""

PUBLISHED_TOGETHER_BYTES_MAX = 4 * 1024 * 1024
"""The messages of one transaction or script. More are refused."""

PUBLISH_QUEUE_BYTES_MAX = 32 * 1024 * 1024
"""Messages that wait at a node before they are sent. Further ones are refused as overload."""

SUBSCRIBER_BUFFER_BYTES = 8 * 1024 * 1024
"""What a subscriber may leave unread. Beyond it the connection is closed."""

BLOCKING_KEYS_MAX = 128
"""Keys of one blocking pop. More are refused."""

WATCHES_MAX = 4_096
"""Watches of one node. Further ones are refused, and their clients poll."""

WATCH_KEYS_MAX = 1_024
"""Changed keys that are kept for a watch. With more its client is told to read everything."""

WATCH_WAIT_MS_MAX = 5_000
"""A `WatchKeys` is answered after this time at the latest."""

WATCH_IDLE_MS = 10_000
"""A watch whose client does not ask for so long is forgotten."""

BLOCKING_RETRIES_MAX = 8
"""How often in a row a blocking pop is tried again that was held up. Then it gets that error."""
