"""The keys that other nodes use at the same time as this node's writes.

Promises: it is empty while nodes do not meet. Never: is relied on for safety.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct

from kvnode import config
from kvnode.protocol.types import Intent, Millis, NodeId


class ContendedKey(Struct, gc=False):
    """What is known of one."""

    until: Millis
    users: dict[NodeId, Millis] = {}
    """At a leader: node -> when a transaction of its clients last had to lock the key."""
    with_others: bool = False
    """Whether a script or a transaction on several keys has used it here."""
    quick_owners: Collection[NodeId] = ()
    """At a node that does not own it: the owners that were quick to answer when a write was outbid."""
    locks_until: Millis = 0
    """Set when a commit by a record was outbid here after it had staged."""


class Contention:
    """Those of one node."""

    def __init__(self) -> None:
        self.keys: dict[bytes, ContendedKey] = {}
        """The first is the next to end."""
        self.own_intents = range(0)
        """The ids of this node's transactions since its boot."""

    def note_lock(self, key: bytes, intent: Intent, now: Millis) -> None:
        """A write of this node has met a lock."""
        if intent.id not in self.own_intents:
            self.mark(key, now)

    def mark(self, key: bytes, now: Millis) -> None:
        """A key is contended for a while from now."""
        known = self.keys.pop(key, None) or ContendedKey(0)
        known.until = now + config.FORWARD_CONTENDED_MS
        if len(self.keys) < config.CONTENDED_KEYS_MAX:
            self.keys[key] = known

    def leave_to(self, owners: Collection[NodeId], key: bytes, now: Millis) -> None:
        """Others write a key that this node does not own. Its next writes go to one of these owners."""
        self.mark(key, now)
        if key in self.keys:
            self.keys[key].quick_owners = owners

    def leave_to_locks(self, key: bytes, now: Millis) -> None:
        """Others have aborted a commit by a record. The next would pay for that, and for locks as well."""
        self.mark(key, now)
        if key in self.keys:
            self.keys[key].locks_until = now + config.CONTENDED_MS

    def takes_locks(self, key: bytes, now: Millis) -> bool:
        """Whether the transactions on a key had better not try a record.

        A series of commits by a record can learn of another node's writer by being outbid after it has
        staged. Each such commit has to be settled by rounds, for which the writer waits, too. Locks let
        that writer in by its rank: beside a steady one, both sides get up to a quarter more done.
        """
        return key in self.keys and now < self.keys[key].locks_until

    def quick_owners(self, key: bytes) -> Collection[NodeId]:
        """The owners to which the writes of a key are best forwarded, if any are known."""
        return self.keys[key].quick_owners if key in self.keys else ()

    def is_shared(self, key: bytes, node: NodeId, now: Millis) -> bool:
        """Whether another node than this one has had a key locked here lately."""
        known = self.keys.get(key)
        since = now - config.FORWARD_CONTENDED_MS
        return known is not None and any(
            at > since for user, at in known.users.items() if user != node
        )

    def expire(self, now: Millis) -> None:
        """Forget the keys whose time is over."""
        while self.keys and next(iter(self.keys.values())).until <= now:
            del self.keys[next(iter(self.keys))]
