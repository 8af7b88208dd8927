"""Tables and items as the values of registers, in msgpack.

Promises: every item that DynamoDB allows fits into a value: long JSON is compressed. Never: decodes an
item's attributes unless they are asked for, so that a read can pass them on as they are.
"""

from __future__ import annotations

import zlib

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.protocol.dynamodb.values import Attributes

KeySchema = tuple[tuple[str, str], ...]
"""Name and type of the partition key, and of the sort key if there is one."""
Setting = dict[str, str | int]
PLAIN_BYTES_MAX = config.PAIR_BYTES_CEILING * 2 // 3
JSON_BYTES_MAX = 64 * config.ITEM_BYTES_MAX
"""No item's JSON is longer: a number of two bytes may be spelled with 130 digits."""


class SecondaryIndex(Struct, frozen=True, array_like=True):
    """A local or global index."""

    name: str
    number: int
    """The revision of the table that has added it."""
    key: KeySchema
    local: bool
    projection: str
    included: tuple[str, ...]
    capacity: tuple[int, int]
    active: bool = True
    """Whether its backfill has passed all items."""


class TableSchema(Struct, frozen=True, array_like=True):
    """What a write must know of its table."""

    id: bytes
    revision: int
    key: KeySchema
    indexes: tuple[SecondaryIndex, ...]

    def projected(self, index: SecondaryIndex, attributes: Attributes) -> Attributes:
        """What an index shows of an item; the same dict if that is all."""
        if index.projection == "ALL":
            return attributes
        names = *dict(self.key + index.key), *index.included
        return {name: attributes[name] for name in names if name in attributes}


class StoredTable(Struct, frozen=True, array_like=True):
    """The register of a table's name."""

    name: str
    schema: TableSchema
    created_ms: int
    capacity: tuple[int, int]
    """Read and write units, which are not enforced. Zeros for PAY_PER_REQUEST."""
    filled: int
    """The revision whose entries all items are known to have."""
    tags: dict[str, str] = {}
    protected: bool = False
    ttl_attribute: str = ""
    deleted: bool = False
    garbage: tuple[bytes, ...] = ()
    """Prefixes of the keys of dropped tables and indexes that are still to be deleted."""
    changes: tuple[bytes, ...] = ()
    """The ids of the latest requests that have changed it, each followed by its origin."""
    settings: dict[str, Setting] = {}
    """Those that are only reported back, by their names in the API. That of an index is `INDEX/NAME`."""

    @property
    def not_enforced(self) -> list[str]:
        """The names of its settings that have no effect."""
        names = {name.rpartition("/")[2] for name in self.settings}
        return sorted(names | {"ProvisionedThroughput"} if any(self.capacity) else names)


class StoredItem(Struct, array_like=True, gc=False):
    """The register of an item. `fronts/dynamodb/items/receipts.py` explains the fields from `receipts` on."""

    packed: bytes = b""
    """The attributes; empty if the item is deleted."""
    size: int = 0
    revision: int = 0
    stamp: int = 0
    """A hash of all writes that have led to this version."""
    receipts: bytes = b""
    older_receipts: bytes = b""
    long_replies: bytes = b""
    pages: int = 0
    left_at: int = 0

    @property
    def json(self) -> bytes:
        """The attributes as JSON; empty if the item is deleted."""
        if self.packed[:1] in b"{":
            return self.packed
        return zlib.decompressobj().decompress(self.packed, JSON_BYTES_MAX)

    @property
    def attributes(self) -> Attributes:
        """A new copy of the attributes."""
        return decode_json(self.json) if self.packed else {}


pack = msgspec.msgpack.Encoder().encode
encode_json = msgspec.json.Encoder().encode
decode_json = msgspec.json.Decoder(Attributes).decode
unpack_table = msgspec.msgpack.Decoder(StoredTable).decode
_unpack_item = msgspec.msgpack.Decoder(StoredItem).decode


def unpack_item(value: bytes | None) -> StoredItem:
    """The item in a register's value; a deleted one if there is none."""
    return _unpack_item(value) if value else StoredItem()


def pack_attributes(attributes: Attributes) -> bytes:
    """What `StoredItem.packed` holds for these attributes."""
    text = encode_json(attributes)
    return text if len(text) <= PLAIN_BYTES_MAX else zlib.compress(text, 3)
