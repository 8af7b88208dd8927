"""Watches: the long polls of native clients for a key or a prefix.

Promises: a key that changes after one reply is named in a later one, or that says `everything`.
Never: reads a key, or relies on a reply having arrived. Input: WatchKeys, changed keys, ticks.
"""

from __future__ import annotations

from functools import partial

from msgspec import Struct

from kvnode import config
from kvnode.core.notifications.leases import Leases
from kvnode.core.notifications.replies import refuse, unavailable
from kvnode.core.notifications.topics import TopicIndex
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.notifications import KeysChanged, Topic, TopicKind, WatchKeys
from kvnode.protocol.redis.databases import STORED, key_problem, scan_range, split_key
from kvnode.protocol.types import Address, Millis


class OpenWatch(Struct, kw_only=True, eq=False):
    """One watch."""

    topic: Topic
    db: int
    cursor: int = 0
    """What the next request must name."""
    request: tuple[Address, int] | None = None
    deadline: Millis = 0
    """When the request is answered; without one, when the watch is forgotten."""
    keys: dict[bytes, None] = {}
    everything: bool = True
    confirmed: bool = False


class Watches:
    """The watches of one node."""

    def __init__(self, local: Local, leases: Leases) -> None:
        self._local = local
        self._leases = leases
        self._by_cursor: dict[int, OpenWatch] = {}
        self._index: TopicIndex[OpenWatch] = TopicIndex()
        self.wake_at: Millis = NO_TIMER
        """No watch has an earlier deadline."""

    @property
    def interests(self) -> int:
        """How many watches there are."""
        return len(self._by_cursor)

    def on_watch(self, client: Address, request: WatchKeys) -> None:
        """Answer with what has changed since the cursor, as soon as anything has."""
        local, watch = self._local, self._by_cursor.get(request.cursor)
        _, name, _ = scan_range(request.db, b"", request.name)
        topic = Topic(TopicKind.PREFIX if request.prefix else TopicKind.KEY, name)
        if refusal := unavailable(local):
            return refuse(local, client, request.rid, refusal)
        if watch is None or (watch.topic, watch.db) != (topic, request.db):
            if refusal := self._problem(request) or self._leases.no_room([topic]):
                return refuse(local, client, request.rid, refusal)
            watch = OpenWatch(topic=topic, db=request.db)
            self._index.add(topic, watch)
            self._leases.add(topic)
            self._leases.when_confirmed(partial(self._on_confirmed, watch))
        self._by_cursor.pop(watch.cursor, None)
        watch.cursor = 1 + local.rng.getrandbits(62)
        self._by_cursor[watch.cursor] = watch
        watch.request = client, request.rid
        watch.deadline = local.now + min(request.wait_ms, config.WATCH_WAIT_MS_MAX)
        self.wake_at = min(self.wake_at, watch.deadline)
        return self._answer_news(watch)

    def _problem(self, request: WatchKeys) -> Failure | None:
        if request.db == STORED:
            return causes.WATCH_NEEDS_DATABASE()
        if (request.name or not request.prefix) and (why := key_problem(request.db, request.name)):
            return why
        if len(self._by_cursor) >= config.WATCHES_MAX:
            return causes.TOO_MANY_WATCHES(node=self._local.me, limit=config.WATCHES_MAX)
        return None

    def _on_confirmed(self, watch: OpenWatch) -> None:
        watch.confirmed = watch.everything = True
        self._answer_news(watch)

    def on_changes(self, keys: tuple[bytes, ...]) -> None:
        """These stored keys may have changed."""
        touched: dict[OpenWatch, None] = {}
        for stored in keys:
            db, key = split_key(stored)
            for watch in self._index.listeners_of(self._index.matching_key(stored)):
                if watch.db == db and not watch.everything:
                    watch.keys[key] = touched[watch] = None
                    watch.everything = len(watch.keys) > config.WATCH_KEYS_MAX
        for watch in touched:
            self._answer_news(watch)

    def recheck(self) -> None:
        """Any key may have changed."""
        for watch in self._by_cursor.values():
            watch.everything = True
            self._answer_news(watch)

    def _answer_news(self, watch: OpenWatch) -> None:
        if watch.request is not None and watch.confirmed and (watch.keys or watch.everything):
            self._answer(watch, *watch.request)

    def _answer(self, watch: OpenWatch, client: Address, rid: int) -> None:
        keys = () if watch.everything else tuple(watch.keys)
        self._local.outbox.send(client, KeysChanged(rid, watch.cursor, keys, watch.everything))
        watch.request = None
        watch.keys = {}
        watch.everything = False
        watch.deadline = self._local.now + config.WATCH_IDLE_MS

    def on_tick(self, now: Millis) -> None:
        """Answer the requests whose wait is over, and forget the watches whose clients are gone."""
        if now < self.wake_at:
            return
        for watch in [each for each in self._by_cursor.values() if each.deadline <= now]:
            if watch.request is not None:
                self._answer(watch, *watch.request)
            else:
                del self._by_cursor[watch.cursor]
                self._index.discard(watch.topic, watch)
                self._leases.remove(watch.topic)
        self.wake_at = min((each.deadline for each in self._by_cursor.values()), default=NO_TIMER)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for watch in self._by_cursor.values():
            assert watch.deadline >= self.wake_at, "the deadline of a watch has no timer"
