"""Which databases this node knows to be caches, and the limits that follow for a key.

Promises: without a cache `budgets` is empty, and requests test nothing else. Never: counts or evicts
(`core/caches` does).
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode import config
from kvnode.core.state.outbox import Outbox
from kvnode.core.values.order import KeySpan
from kvnode.protocol.annotations import Annotations
from kvnode.protocol.caches import DECLARATION_NAMES, budgets_in, memcached_database_in
from kvnode.protocol.redis.databases import HEADERS, split_key
from kvnode.protocol.types import Millis

RESTORED = "restored-caches"


class Caches:
    """The declarations of one node."""

    def __init__(
        self, outbox: Outbox, settings: config.Settings, now: Callable[[], Millis]
    ) -> None:
        self._outbox = outbox
        self._settings = settings
        self._now = now
        self.entries: Annotations = ()
        self.budgets: dict[int, int] = {}
        """Database -> the bytes that it may take on this node."""
        self.memcached_db = 0
        self.learnt = True
        """False on a new or restored disk until a member has answered (`caches/declarations.py`)."""
        self.complete = True
        """False there until enough members have."""
        self.current_until: Millis = 0
        self.wanted = False
        """Whether anybody has needed the lease since the members were last asked."""
        self.full: set[int] = set()
        """The caches that take no more data."""
        self.restored = bool(outbox.fact(RESTORED))
        """Whether this disk is a copy from the past whose cache rows are still to be discarded."""

    def declare(self, entries: Annotations) -> None:
        """Take the declarations from the cluster's annotations."""
        self.entries = tuple(entry for entry in entries if entry.name in DECLARATION_NAMES)
        self.budgets = budgets_in(entries)
        self.memcached_db = memcached_database_in(entries)
        self.full.intersection_update(self.budgets)

    def are_current(self) -> bool:
        """Whether a majority has confirmed the declarations lately. Asking keeps that lease renewed."""
        self.wanted = True
        return self._now() < self.current_until

    def set_restored(self, *, restored: bool) -> None:
        """Change `restored` durably."""
        self.restored = restored
        self._outbox.note(RESTORED, b"1" if restored else b"")

    def budget_of(self, db: int) -> int | None:
        """The budget of a database: 0 if it is no cache, and None if that is not known yet."""
        return self.budgets.get(db, 0) if self.learnt else None

    def has(self, key: bytes) -> bool:
        """Whether a stored key belongs to a cache."""
        return split_key(key)[0] in self.budgets

    def pair_limit(self, key: bytes) -> int:
        """The most bytes of a stored key and its value, in mode `strong`."""
        return config.PAIR_BYTES_CEILING if self.has(key) else self._settings.max_pair_bytes

    @property
    def largest_pair_bytes(self) -> int:
        """The same for any key."""
        return config.PAIR_BYTES_CEILING if self.budgets else self._settings.max_pair_bytes

    def grace_ms(self, key: bytes) -> int:
        """The grace of a deleted register."""
        if self.budgets and self.has(key):
            return min(config.CACHE_GRACE_MS, self._settings.grace_ms)
        return self._settings.grace_ms


def span_of_database(db: int) -> KeySpan:
    """All stored keys of a database."""
    return KeySpan(HEADERS[db] if db else b"\0", HEADERS[db + 1])
