"""The stored keys of tables, items and index entries (docs/internals/dynamodb.md "Keys").

Promises: under one partition key, bytes compare as DynamoDB compares sort keys. The attributes can be
read back from a key, so that a page may end on a deleted item. Never: gives two items one key.

    {TAG} | length, partition key | sort key, with 00 as 00 FF | 00 01

A number is its sign, its exponent and its digits. Those of a negative one are inverted and end with FF.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from decimal import Decimal
from hashlib import blake2s

from kvnode import config
from kvnode.protocol.dynamodb.errors import VALIDATION, KeyMismatch, bad_value, invalid
from kvnode.protocol.dynamodb.stored import KeySchema, SecondaryIndex, TableSchema
from kvnode.protocol.dynamodb.values import EXPONENT_MIN, Attributes, normalize, number_text
from kvnode.protocol.redis.databases import TABLES_HEADER

ITEMS, TOKENS, RECEIPTS, NAMES, ENTRIES = (TABLES_HEADER + b"%c:" % kind for kind in b"ikrtx")
TAGS, TAG_BYTES = 1 << 32, len("{01234567}")
END, PAST_END = b"\0\1", b"\0\2"
"""What ends a sort key, and what sorts just above all keys with that sort key."""
MISMATCH = "The provided key element does not match the schema"
_INVERTED = bytes(range(255, -1, -1))


def token_key(token: bytes) -> bytes:
    """The key under which a transaction's token is remembered."""
    return TOKENS + blake2s(token).hexdigest()[:32].encode()


def table_key(name: str) -> bytes:
    """The key of a table's register."""
    return NAMES + name.encode()


def prefix_of(schema: TableSchema, index: SecondaryIndex | None = None) -> bytes:
    """What the keys of a table's items begin with, or those of an index's entries."""
    if index is None:
        return b"%b%b:" % (ITEMS, schema.id)
    return b"%b%b:%d:" % (ENTRIES, schema.id, index.number)


def receipts_key(item: bytes, page: int) -> bytes:
    """The key of a page of an item's receipts."""
    return RECEIPTS + item[len(ITEMS) :] + page.to_bytes(8)


def tag_bound(tag: int) -> bytes:
    """What sorts, behind a prefix, just below the keys with this tag. It may be `TAGS`."""
    return b"{%08x" % tag if tag < TAGS else b"|"


def key_part(key: KeySchema, place: int, text: str) -> bytes:
    """The bytes for the partition key (place 0) or sort key (1) with this canonical text. Raises `ApiError`."""
    name, kind = key[place]
    if kind == "N":
        digits = text.replace(".", "").strip("-0").encode()
        body = bytes([Decimal(text).adjusted() - EXPONENT_MIN]) + digits
        if text[0] == "-":
            return b"\1" + body.translate(_INVERTED) + b"\xff"
        return b"\3" + body if digits else b"\2"
    raw = text.encode() if kind == "S" else b64decode(text)
    if not raw:
        raise invalid(
            "One or more parameter values are not valid. The AttributeValue for a key attribute "
            f"cannot contain an empty {'string' if kind == 'S' else 'binary'} value. Key: {name}"
        )
    if len(raw) > (most := config.KEY_PART_BYTES_MAX[place]):
        raise bad_value(f"Size of key {name} has exceeded the maximum size limit of {most} bytes")
    return raw


def sort_part(key: KeySchema, text: str) -> bytes:
    """A sort key as it stands in a stored key, without its `END`."""
    return key_part(key, 1, text).replace(b"\0", b"\0\xff")


def encode_key(key: KeySchema, attributes: Attributes) -> bytes:
    """What follows the prefix, for normalized attributes that have this key. Raises `ApiError`."""
    name, kind = key[0]
    part = key_part(key, 0, attributes[name][kind])
    tag = blake2s(part).hexdigest()[:8].encode()
    encoded = b"{%b}%b%b" % (tag, len(part).to_bytes(2), part)
    if len(key) == 1:
        return encoded
    name, kind = key[1]
    return encoded + sort_part(key, attributes[name][kind]) + END


def partition_start(prefix: bytes, stored: bytes) -> bytes:
    """A stored key with this prefix, up to the end of its partition key."""
    start = len(prefix) + TAG_BYTES + 2
    return stored[: start + int.from_bytes(stored[start - 2 : start])]


def has_key(key: KeySchema, attributes: Attributes) -> bool:
    """Whether the attributes of a key are there, each with its type."""
    return all(kind in attributes.get(name, ()) for name, kind in key)


def item_key(schema: TableSchema, given: Attributes) -> bytes:
    """The stored key for the `Key` of a request, which is normalized. Raises `ApiError`."""
    for value in given.values():
        normalize(value)
    if len(given) != len(schema.key) or not has_key(schema.key, given):
        raise KeyMismatch(VALIDATION, MISMATCH)
    return prefix_of(schema) + encode_key(schema.key, given)


def entry_key(schema: TableSchema, index: SecondaryIndex, attributes: Attributes) -> bytes:
    """The key of an item's entry in an index; empty if it has none. Raises `ApiError`."""
    if not has_key(index.key, attributes):
        return b""
    own = encode_key(schema.key, attributes)
    return prefix_of(schema, index) + encode_key(index.key, attributes) + own


def _split(key: KeySchema, encoded: bytes) -> tuple[list[bytes], bytes]:
    """The parts of the key with which these bytes begin, and what follows it."""
    start = TAG_BYTES + 2
    stop = start + int.from_bytes(encoded[TAG_BYTES:start])
    if len(key) == 1:
        return [encoded[start:stop]], encoded[stop:]
    escaped, _, rest = encoded[stop:].partition(END)
    return [encoded[start:stop], escaped.replace(b"\0\xff", b"\0")], rest


def item_of_entry(schema: TableSchema, index: SecondaryIndex, entry: bytes) -> bytes:
    """The key of the item that an entry names."""
    return prefix_of(schema) + _split(index.key, entry[len(prefix_of(schema, index)) :])[1]


def decode_key(schema: TableSchema, index: SecondaryIndex | None, stored: bytes) -> Attributes:
    """The attributes in the key of an item, or of an entry of this index."""
    rest, found = stored[len(prefix_of(schema, index)) :], {}
    for key in (schema.key,) if index is None else (index.key, schema.key):
        parts, rest = _split(key, rest)
        for (name, kind), part in zip(key, parts, strict=True):
            found[name] = {kind: _text_of(kind, part)}
    return found


def _text_of(kind: str, part: bytes) -> str:
    if kind != "N":
        return (part if kind == "S" else b64encode(part)).decode()
    if part == b"\2":
        return "0"
    sign, body = ("-", part[1:-1].translate(_INVERTED)) if part[0] == 1 else ("", part[1:])
    return number_text(f"{sign}0.{body[1:].decode()}e{body[0] + EXPONENT_MIN + 1}")
