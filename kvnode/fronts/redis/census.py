"""The figures of INFO's section `keyspace`: the keys of each database, counted by a scan.

Promises: the figures are those of a whole count, or there are none. `INFO keyspace` always counts anew.
Never: lets other INFOs, which libraries send at each connect, take more than a tenth of the time: they
count `CENSUS_PAGES` further, and then tell the last count until the node has rested.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

from kvnode import config
from kvnode.core.functions import Reply
from kvnode.fronts.common.asking import Ask, Known, Request, Then, Walk
from kvnode.protocol.redis.databases import STORED, split_key
from kvnode.protocol.types import WallMillis

EVERYTHING = {b"all", b"default", b"everything"}


class DatabaseSize(Struct):
    """The keys of one database."""

    keys: int = 0
    expiring: int = 0
    ends: int = 0
    """The sum of the times at which those expire."""


class Count(Struct):
    """A count that is under way, or whole."""

    began: WallMillis
    after: bytes = b""
    sizes: dict[int, DatabaseSize] = {}

    def add(self, found: Sequence[Reply]) -> None:
        """A page of keys, each with its expiry."""
        for row in found:
            match row:
                case (bytes(key), int(expires_at), _):
                    size = self.sizes.setdefault(split_key(key)[0], DatabaseSize())
                    size.keys += 1
                    size.expiring += expires_at > 0
                    size.ends += expires_at


class Census:
    """What the Redis connections of one node have counted."""

    def __init__(self, clock: Callable[[], WallMillis]) -> None:
        self._clock = clock
        self.last: Count | None = None
        """The latest whole count; None if the latest attempt has failed."""
        self._paused: Count | None = None
        self._rest: tuple[WallMillis, WallMillis] = (0, 0)
        """From when until when only `INFO keyspace` counts."""

    def info(self, args: Sequence[bytes], db: int = 0) -> Request:
        """INFO, after as much counting as its sections need."""
        ask, sections = Ask(b"INFO", tuple(args), db), {word.lower() for word in args}

        def begin(_: Reply) -> Request:
            now = self._clock()
            if b"keyspace" in sections:
                return self._page(Count(now), ask, now, -1)
            if (sections and not sections & EVERYTHING) or self._rest[0] <= now < self._rest[1]:
                return ask
            count, self._paused = self._paused or Count(now), None
            return self._page(count, ask, now, config.CENSUS_PAGES)

        return Then(Known(None), begin)

    def _page(self, count: Count, ask: Ask, since: WallMillis, left: int) -> Request:
        """Count one page more. `left`: how many it may be; negative for all."""

        def take(page: Reply) -> Request:
            now, small = self._clock(), False
            match page:
                case (bytes(after), tuple(found)):
                    small, count.after = not (count.after or after), after
                    count.add(found)
                    if after and left != 1:
                        self._rest = now, now + config.FRONT_TIMEOUT_MS
                        return self._page(count, ask, since, left - 1)
                    if after:
                        self._paused = count
                    elif self.last is None or self.last.began <= count.began:
                        self.last = count
                case _:
                    self.last = None
            self._rest = now, now if small else now + config.CENSUS_REST * (now - since)
            return ask

        return Then(Walk(STORED, count.after, most=config.WALK_KEYS, details=True), take)

    def rows(self) -> dict[str, str]:
        """The lines of the section."""
        rows, now = {}, self._clock()
        for db, size in sorted(self.last.sizes.items()) if self.last is not None else ():
            left = max(0, size.ends // size.expiring - now) if size.expiring else 0
            rows[f"db{db}"] = f"keys={size.keys},expires={size.expiring},avg_ttl={left}"
        return rows
