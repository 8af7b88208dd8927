"""Databases 0 to 15, and that of tables: the key under which a client's key is stored.

Promises: no two pairs of database and key share a stored key. Keys keep their order and their hash
slot, and each database is one range. Never: changes a key of database 0, unless it begins with `MARK`.

    database 0, most keys     key
    all others                FF FF FF, database, CRC16 of these four bytes, key

The CRC16 of a header is 0, and no header has a `{`. So `hash_slot` need not know of headers.
"""

from __future__ import annotations

from binascii import crc_hqx
from collections.abc import Sequence
from typing import Annotated, TypeAlias

from msgspec import Meta

from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure

MARK = b"\xff\xff\xff"
"""How a header begins. Nothing sorts higher, so `key >= MARK` tells whether a key begins with it."""
TABLES = config.DATABASES
"""The database of DynamoDB's tables. Clients may read it, and only the door writes it."""
PAGES = TABLES + 1
"""The database of the pages of large collections. No client can name it."""
HEADERS = tuple(
    start + crc_hqx(start, 0).to_bytes(2)
    for start in (MARK + bytes([db]) for db in range(PAGES + 1))
)
TABLES_HEADER = HEADERS[TABLES]
PAGES_HEADER = HEADERS[PAGES]
STORED = -1
"""In place of a database: the keys of this message are stored keys, of any database. A scan
of them leaves the tables out."""
Database: TypeAlias = Annotated[int, Meta(ge=STORED, le=TABLES)]


def stored_key(db: int, key: bytes) -> bytes:
    """The key under which a key of this database is stored. An empty key stays empty."""
    if db == STORED or not key or (not db and key < MARK):
        return key
    return HEADERS[db] + key


def split_key(stored: bytes) -> tuple[int, bytes]:
    """The database of a stored key, and the key that clients see."""
    if stored < MARK or not stored.startswith(HEADERS):
        return 0, stored
    return stored[len(MARK)], stored[config.KEY_HEADER_BYTES :]


def client_key(stored: bytes) -> bytes:
    """A stored key as clients see it."""
    return stored if stored < MARK else split_key(stored)[1]


def quoted(name: bytes) -> str:
    """A key or a client's name for a log: in quotes, with escapes, and cut if it is long."""
    shown = name[: config.LOGGED_NAME_BYTES]
    try:
        text = repr(shown.decode())
    except UnicodeDecodeError:
        text = repr(shown)[1:]
    return text if shown == name else f"{text}..."


def key_text(stored: bytes) -> str:
    """A stored key for a log."""
    db, key = split_key(stored)
    places = {0: "", TABLES: " of a DynamoDB table", PAGES: " (a page of a collection)"}
    return quoted(key) + places.get(db, f" in database {db}")


def context_key(stored: bytes) -> bytes:
    """The bytes to which the contexts of a stored key are bound: in database 0, the client's key."""
    db, key = split_key(stored)
    return stored if db else key


def scan_range(db: int, after: bytes, prefix: bytes) -> tuple[bytes, bytes, bytes]:
    """For a scan of one database: `after` and `prefix` among stored keys, and the least stored key
    that is beyond it, or nothing if the prefix keeps it in bounds.
    """
    if db > 0:
        return stored_key(db, after), HEADERS[db] + prefix, b""
    return stored_key(db, after), stored_key(db, prefix), HEADERS[TABLES if db else 1]


def are_usual(keys: Sequence[bytes]) -> bool:
    """Whether none of these keys has or needs a header, or is too long."""
    if len(keys) == 1:
        return keys[0] < MARK and len(keys[0]) <= config.KEY_BYTES_MAX
    joined = b"".join(keys)
    short = len(joined) <= config.KEY_BYTES_MAX or max(map(len, keys)) <= config.KEY_BYTES_MAX
    return short and (MARK[0] not in joined or max(keys) < MARK)


def key_problem(db: int, key: bytes) -> Failure | None:
    """Why this is no key of a database; None if it is one."""
    number, own = split_key(key) if db == STORED else (db, key)
    most = config.TABLE_KEY_BYTES_MAX if number == TABLES else config.KEY_BYTES_MAX
    if not 0 < len(own) <= most:
        return causes.BAD_KEY_LENGTH(limit=most, size=len(own))
    if db == STORED and key >= MARK and (number == PAGES or stored_key(number, own) != key):
        return causes.BAD_STORED_KEY()
    return None
