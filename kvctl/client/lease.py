"""One hold of a lock: what its key says, and until when the holder may count on it.

Promises: a lease ends before its key can expire, and one that has ended never begins again.
Never: sends anything, or reads a clock other than the one that it is given: `locks.py` does.

    sent ── renew_at ──────────── stop_at ───── ends_at ── TTL_ERROR_S ── the key expires
             a quarter             three quarters    the lease

docs/internals/clients.md "The lock" says why that is safe.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from math import inf

from kvctl.client import requests
from kvctl.client.errors import Conflict, Invalid, KvError, LockLost, Misused
from kvctl.client.items import Item
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure

TTL_ERROR_S = 1.25
"""How early a key may expire: 100 ms, a heartbeat that takes 150 ms, and an adjustment of a clock by
up to a second (docs/limits.md "How exact a TTL is")."""
DRIFT = 0.001
"""By this share the holder's clock may be slower than those of the nodes."""
TTL_S_MIN = 2.0
MARK = b'{"kvctl_lock":'
"""How the value of every lock begins."""


def lock_ttl_s(ttl: requests.Ttl) -> float:
    """The time to live of a lock. Raises `Invalid` if that leaves no lease."""
    seconds = requests.ttl_ms_of(ttl) / 1000
    if seconds < TTL_S_MIN:
        raise Invalid(f"the ttl of a lock is at least {TTL_S_MIN:g} s, not {seconds:g} s")
    return seconds


class Lease:
    """One hold of a lock. Its user needs `token`, `lost`, `remaining` and `check`."""

    def __init__(
        self, key: bytes, ttl_s: float, holder: dict[str, str | int], clock: Callable[[], float]
    ) -> None:
        """holder: a random `kvctl_lock` that names this hold, and then what people want to know."""
        self.key = key
        self.token = 0
        """The fencing token, which is greater than that of every earlier hold. It has 63 bits."""
        self.ttl_s = ttl_s
        self.length_s = ttl_s * (1 - DRIFT) - TTL_ERROR_S
        self.context: str | None = None
        """The version that the next write replaces. None if the key has to be read first."""
        self.sent_at = -inf
        """When the last write was sent that was acknowledged in time."""
        self._holder = holder
        self._name = _encoded(holder).partition(b",")[0]
        self._value = b""
        self._clock = clock
        self._loss: Failure | None = None
        self._released = False

    # ---- for the holder --------------------------------------------------------------------

    @property
    def lost(self) -> bool:
        """Whether another client may have the lock, or may get it at any moment."""
        if self._loss is None and not self._released and self._clock() >= self.ends_at:
            self._loss = causes.LEASE_ENDED(seconds=f"{self.length_s:.1f}")
        return self._loss is not None

    @property
    def remaining(self) -> float:
        """For how many seconds the lock is certain without another renewal."""
        return 0.0 if self.lost or self._released else max(0.0, self.ends_at - self._clock())

    def check(self) -> None:
        """Raise `LockLost` if the lock is lost."""
        if self._released:
            raise Misused("this lock has been released")
        if self.lost:
            self.raise_loss()

    def raise_loss(self) -> None:
        """Raise `LockLost` if a loss has been noticed."""
        if self._loss is not None:
            raise LockLost.of(self._loss).about(self.key)

    # ---- times -----------------------------------------------------------------------------

    @property
    def renew_at(self) -> float:
        """When the next renewal is due."""
        return self.sent_at + self.length_s / 4

    @property
    def stop_at(self) -> float:
        """When work that needs time to stop should be told to."""
        return self.sent_at + self.length_s * 3 / 4

    @property
    def ends_at(self) -> float:
        """When the lease ends."""
        return self.sent_at + self.length_s

    # ---- taking ----------------------------------------------------------------------------

    def may_take(self, item: Item) -> bool:
        """Whether the key is free, or has an earlier attempt of this hold. Raises if it is no lock."""
        if len(item.siblings) > 1:
            raise Conflict.of(causes.LOCK_HAS_SIBLINGS()).about(self.key)
        if item.found and not item.siblings[0].shown.startswith(MARK):
            raise Invalid.of(causes.NOT_A_LOCK()).about(self.key)
        if item.found and not self.is_in(item):
            return False
        self.context = item.context
        return True

    def value(self, wall_ms: int) -> bytes:
        """What to write. It stays the same once the lock is taken."""
        if not self.token:
            since = datetime.fromtimestamp(wall_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
            self._value = _encoded({**self._holder, "since": since})
        return self._value

    def on_taken(self, context: str, version_time: int, sent_at: float) -> bool:
        """Begin the lease with an acknowledged write. False if half of it has passed already."""
        if self._clock() >= sent_at + self.length_s / 2:
            return False
        self.context = context
        self.token = version_time
        self.sent_at = sent_at
        return True

    # ---- holding ---------------------------------------------------------------------------

    def on_read(self, item: Item) -> bool:
        """Whether the key still has this hold, and nothing else. If not, the lock is lost."""
        if len(item.siblings) > 1:
            self.lose(causes.LOCK_HAS_SIBLINGS())
        elif not self.is_in(item):
            self.lose(causes.LOCK_REMOVED())
        else:
            self.context = item.context
        return self.context is not None

    def on_renewed(self, context: str, sent_at: float) -> None:
        """Extend the lease by an acknowledged write, unless it has ended meanwhile."""
        self.context = context
        if not self.lost:
            self.sent_at = sent_at

    def on_failed_renewal(self, error: KvError) -> None:
        """Any failure but that of a cache may pass before the lease ends."""
        if error.cause == causes.LOCK_IN_CACHE:
            self.lose(causes.LOCK_IN_CACHE())

    def lose(self, failure: Failure) -> None:
        """Note a loss. The first one counts, and none does after the key may have expired."""
        if not self.lost and self._clock() < self.ends_at:
            self._loss = failure

    def on_leaving(self) -> None:
        """The guarded work is over, so the end of the lease is no loss from here on."""
        if not self.lost:
            self._released = True

    def is_in(self, item: Item) -> bool:
        """Whether this hold is what a read has found."""
        return item.found and item.siblings[0].shown.startswith(self._name)

    def __repr__(self) -> str:
        return f"Lease({self.key!r}, token={self.token})"


def held_by_another(item: Item) -> Conflict:
    """The error for a lock that a caller does not wait for any longer."""
    holder = item.siblings[0].shown.partition(b",")[2].removesuffix(b"}")
    words = holder.decode(errors="replace").replace('":', " ").replace('"', "").replace(",", ", ")
    return Conflict.of(causes.LOCK_HELD(holder=words[:200])).about(item.key)


def _encoded(fields: dict[str, str | int]) -> bytes:
    return json.dumps(fields, separators=(",", ":")).encode()
