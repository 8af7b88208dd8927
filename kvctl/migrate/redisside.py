"""A database of Redis as one side of a migration."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kvctl.client.errors import NoEndpoint, Refused
from kvctl.migrate.primary import RedisPrimary
from kvctl.migrate.redisreads import read_keys
from kvctl.migrate.rediswrites import RedisWrite
from kvctl.migrate.server import RedisServer
from kvctl.migrate.values import DRAFT_KEY, KeyValue, Unreadable
from kvctl.operate.copying import BATCH_KEYS

WRITE_ATTEMPTS = 5
"""How many connections one batch of writes may take."""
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
                selected = (key for key in dict.fromkeys(keys) if key.startswith(self._prefix))
                yield [key for key in selected if not DRAFT_KEY.fullmatch(key)]

    def existing(self, keys: Sequence[bytes]) -> set[bytes]:
        return {key for key, reply in self._exists_replies(keys) if reply == 1}

    def denied(self, keys: Sequence[bytes]) -> set[bytes]:
        return {key for key, reply in self._exists_replies(keys) if reply == 0}

    def _exists_replies(self, keys: Sequence[bytes]) -> Iterator[tuple[bytes, object]]:
        if self._select():
            for primary, own in self._server.by_primary(keys).items():
                yield from zip(own, primary.pipeline([("EXISTS", key) for key in own]), strict=True)

    def storage_problem(self, value: KeyValue) -> str:
        return "" if self._select() else f"Redis does not offer database {self.db}"

    def never_copied(self, keys: Sequence[bytes]) -> dict[bytes, str]:
        return {}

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
            refusals |= self._write_to(primary, {key: by_key[key] for key in own})
        return refusals

    def _write_to(self, primary: RedisPrimary, pending: dict[bytes, KeyValue]) -> dict[bytes, str]:
        """After a broken connection, write only the keys that have not arrived."""
        for retries_left in reversed(range(WRITE_ATTEMPTS)):
            batch = RedisWrite(self._server, primary, overwrite=self._overwrite)
            try:
                return batch.run(list(pending.values()))
            except NoEndpoint:
                if not retries_left:
                    raise
            batch.discard()
            for found in self.read(list(pending)):
                if isinstance(found, KeyValue) and self._is_copy(found, pending[found.key]):
                    del pending[found.key]
        raise AssertionError("the last attempt returns or raises")

    def _is_copy(self, found: KeyValue, original: KeyValue) -> bool:
        tolerance_ms = self._server.tolerance_ms
        difference = original.fingerprint().difference(found.fingerprint(), tolerance_ms)
        return not difference and not found.loss

    def delete(self, keys: Sequence[bytes]) -> dict[bytes, str]:
        self._server.select(self.db)
        failures: dict[bytes, str] = {}
        for primary, own in self._server.by_primary(keys).items():
            failures |= self._delete_from(primary, own)
        return failures

    def _delete_from(self, primary: RedisPrimary, pending: list[bytes]) -> dict[bytes, str]:
        for _ in range(WRITE_ATTEMPTS):
            try:
                replies = list(primary.send_once([("DEL", key) for key in pending]))
            except NoEndpoint:
                pending = sorted(set(pending) - self.denied(pending))
                continue
            outcomes = zip(pending, replies, strict=True)
            return {key: str(reply) for key, reply in outcomes if not isinstance(reply, int)}
        return dict.fromkeys(pending, "the connection keeps breaking")
