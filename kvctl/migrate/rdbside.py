"""An RDB file as the source of a migration.

Promises: the whole file is read and checked before its first key is given out. Its keys wait in a
temporary database on disk. Never: reads the file twice, so it may be a pipe, or be replaced meanwhile.
"""

from __future__ import annotations

import sqlite3
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing

from kvctl.client.errors import Invalid, KvError
from kvctl.client.items import Sibling
from kvctl.migrate.values import KeyValue, Unreadable
from kvctl.operate.copying import BATCH_KEYS
from kvctl.operate.partprogress import report_part
from kvctl.operate.parts import PartSpool
from kvnode.protocol.redis.kinds import STREAM
from kvnode.protocol.redis.rdb.reader import RdbError, RdbRefusal
from kvnode.protocol.redis.rdb.snapshot import RdbKey, RdbSnapshot
from kvnode.protocol.types import pack_meta

_SCHEMA = """
PRAGMA journal_mode = OFF;
CREATE TABLE parts (value);
CREATE TABLE keys (db, key, kind, expires_at, loss, refusal, first_part, last_part, PRIMARY KEY (db, key));
"""


class RdbKeys:
    """The keys of a file."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._now = time.time_ns() // 1_000_000
        self._parts = 0
        self.snapshot = RdbSnapshot(read, self._now)
        self.store = sqlite3.connect("")
        self.counts: Counter[int] = Counter()
        """The keys of each database, without the expired ones."""
        self.expired = 0

    def load(self, tick: Callable[[int], None]) -> None:
        """Read the file to its end. Raises `KvError`."""
        try:
            self.store.executescript(_SCHEMA)
            for found in self.snapshot:
                self._keep(found)
                tick(1)
        except RdbRefusal as error:
            text = f"the RDB file cannot be read at byte {self.snapshot.offset:,}: {error}"
            hint = "if it is not damaged, start its server on it, and import from redis://HOST:PORT"
            raise Invalid(text, hint) from None
        except RdbError as error:
            text = f"the RDB file is damaged before byte {self.snapshot.offset:,}: {error}"
            raise Invalid(text, "save or copy it again") from None
        except sqlite3.IntegrityError:
            raise Invalid("the RDB file is damaged: it has a key twice") from None
        except sqlite3.OperationalError as error:
            text = f"the keys of the RDB file do not fit into a temporary file: {error}"
            raise KvError(text, "set TMPDIR to a directory with room for them") from None

    def _keep(self, found: RdbKey) -> None:
        value = found.value
        first = self._parts + 1
        size = 0
        for part in value.parts():
            size += len(part)
            report_part(size, None)
            self.store.execute("INSERT INTO parts VALUES (?)", (part,))
            self._parts += 1
        is_empty = self._parts < first and not value.refusal
        if is_empty or 0 < found.expires_at <= self._now:
            self.expired += 1
            return
        about = value.kind, found.expires_at, value.loss, value.refusal, first, self._parts
        self.store.execute(
            "INSERT INTO keys VALUES (?,?,?,?,?,?,?,?)", (found.db, found.key, *about)
        )
        self.counts[found.db] += 1

    def close(self) -> None:
        """Discard the keys."""
        self.store.close()


class RdbSide:
    """A `MigrationSource` for one database of a file."""

    def __init__(self, keys: RdbKeys, db: int) -> None:
        self.db = db
        self._execute = keys.store.execute

    def batches(self) -> Iterator[list[bytes]]:
        rows = self._execute("SELECT key FROM keys WHERE db = ?", (self.db,))
        while batch := rows.fetchmany(BATCH_KEYS):
            yield [key for (key,) in batch]

    def _rows(self, keys: Sequence[bytes]) -> sqlite3.Cursor:
        marks = ",".join("?" * len(keys))
        query = f"SELECT * FROM keys WHERE db = ? AND key IN ({marks})"  # noqa: S608 -- only marks
        return self._execute(query, (self.db, *keys))

    def existing(self, keys: Sequence[bytes]) -> set[bytes]:
        return {key for _, key, *_ in self._rows(keys)}

    def read(self, keys: Sequence[bytes]) -> Iterator[KeyValue | Unreadable]:
        for _, key, kind, expires_at, loss, refusal, first, last in self._rows(keys):
            if refusal:
                yield Unreadable(key, refusal)
                continue
            query = "SELECT value FROM parts WHERE rowid BETWEEN ? AND ? ORDER BY rowid"
            rows = self._execute(query, (first, last))
            parts = (Sibling(value, 0, 0, expires_at, pack_meta(kind, 0, 0)) for (value,) in rows)
            if first == last and kind != STREAM:
                yield KeyValue(key, (next(parts),), loss)
                continue
            with closing(PartSpool()) as spool:
                for part in parts:
                    spool.add(part)
                yield KeyValue(key, spool, loss)
