"""A database of Redis as one side of a migration."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvctl.client.errors import Refused
from kvctl.migrate.redisreads import read_keys
from kvctl.migrate.rediswrites import RedisWrite
from kvctl.migrate.server import RedisServer
from kvctl.migrate.values import KeyValue, Unreadable
from kvctl.operate.copying import BATCH_KEYS

FIELD_TTL_COUNTS = ("subexpiry", "keys_with_volatile_items")
"""Where Redis and Valkey count the hashes whose fields expire."""


class RedisSide:
    """A `MigrationSide` for the keys that begin with a prefix. A database that Redis lacks is empty."""

    def __init__(
        self, server: RedisServer, db: int, prefix: bytes = b"", *, overwrite: bool = False
    ) -> None:
        self.db = db
        self._server = server
        self._prefix = prefix
        self._overwrite = overwrite
        self._field_ttls = any(
            server.totals("keyspace", name)[f"db{db}"] for name in FIELD_TTL_COUNTS
        )

    def _select(self) -> bool:
        """Whether the database exists. Raises `Refused` if it has keys that may not be read."""
        try:
            self._server.select(self.db)
        except Refused:
            if self.db in self._server.key_counts():
                raise
            return False
        return True

    def batches(self) -> Iterator[list[bytes]]:
        for primary in self._server.primaries:
            cursor = None
            while cursor != b"0" and self._select():
                cursor, keys = primary.call("SCAN", cursor or 0, "COUNT", BATCH_KEYS)
                yield [key for key in dict.fromkeys(keys) if key.startswith(self._prefix)]

    def existing(self, keys: Sequence[bytes]) -> set[bytes]:
        found: set[bytes] = set()
        if self._select():
            for primary, own in self._server.by_primary(keys).items():
                replies = primary.pipeline([("EXISTS", key) for key in own])
                found |= {key for key, reply in zip(own, replies, strict=True) if reply == 1}
        return found

    def read(self, keys: Sequence[bytes]) -> Iterator[KeyValue | Unreadable]:
        exact = not self._server.tolerance_ms
        if self._select():
            for primary, own in self._server.by_primary(keys).items():
                yield from read_keys(primary, own, exact_expiry=exact, field_ttls=self._field_ttls)

    def write(self, values: Sequence[KeyValue]) -> dict[bytes, str]:
        by_key = {value.key: value for value in values}
        if not self._select():
            return dict.fromkeys(by_key, f"Redis does not offer database {self.db}")
        refusals: dict[bytes, str] = {}
        for primary, own in self._server.by_primary(by_key).items():
            batch = RedisWrite(self._server, primary, overwrite=self._overwrite)
            refusals |= batch.run([by_key[key] for key in own])
        return refusals
