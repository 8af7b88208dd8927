"""What a write makes of an item, of its index entries, and of its receipts.

Promises: an item has exactly the entries of the revision that wrote it. A write with a receipt is not
made again. Never: changes anything unless all keys that must change with it can.

    ddb:write      a function of one register. It answers `NEEDS_LOCK` if other keys would change
    ddb:locked     the same write as a step of a transaction
    ddb:transact   TransactWriteItems: several writes and their token, all or none
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Mapping, Sequence
from enum import IntEnum, auto
from hashlib import blake2s

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.combining import Changes, Command
from kvnode.core.functions.content import GONE, SYNTAX, Content, Function, Outcome, Reply, table
from kvnode.core.functions.items.documents import TOO_LARGE, apply_update, holds, project
from kvnode.core.functions.items.expressions import Term
from kvnode.core.functions.items.receipts import LONG, REJECTED, add_receipt, is_latest, reply_in
from kvnode.protocol.dynamodb.errors import ApiError, bad_value, invalid
from kvnode.protocol.dynamodb.keys import ITEMS, entry_key, key_part, receipts_key
from kvnode.protocol.dynamodb.stored import (
    SecondaryIndex,
    StoredItem,
    TableSchema,
    decode_json,
    encode_json,
    pack,
    pack_attributes,
    unpack_item,
)
from kvnode.protocol.dynamodb.values import Attributes, normalize_all, type_of

WRITE, LOCKED_WRITE, TRANSACT = b"ddb:write", b"ddb:locked", b"ddb:transact"
PUT, UPDATE, DELETE, CHECK, BACKFILL = "Put", "Update", "Delete", "ConditionCheck", "Backfill"
TRANSACTION_TOO_LARGE = "The items of a transaction cannot be larger than 4 MB"
ENTRY = Content(b"x")
MALFORMED = (
    *(msgspec.MsgspecError, zlib.error, struct.error, RecursionError),
    *(LookupError, TypeError, ValueError, ArithmeticError, AttributeError, StopIteration),
)
"""What is raised for arguments that no door has made. A native client can name any function."""


class ItemWrite(Struct, array_like=True, gc=False):
    """A write that the door has checked."""

    kind: str
    schema: TableSchema
    key: bytes
    packed: bytes = b""
    """The item of a put; the key's attributes for an update."""
    size: int = 0
    condition: tuple[Term, ...] = ()
    actions: tuple[Term, ...] = ()
    values: bytes = b""
    """The values of the placeholders, as JSON."""
    returns: str = "NONE"
    returns_on_failure: bool = False
    id: bytes = b""
    """The same in all attempts; empty for a write that needs no receipt."""
    wall: int = 0
    since: int = 0
    """No other attempt is older than this. It is `wall` in a first attempt."""
    pages_read: int = 0
    """Its receipt is in no page up to this one."""
    nonce: bytes = b""


class WriteStatus(IntEnum):
    """How a write has ended, or what it needs before it is sent again."""

    DONE = auto()
    CONDITION_FAILED = auto()
    INVALID = auto()
    REPLY_LOST = auto()
    TOKEN_REUSED = auto()
    NEEDS_LOCK = auto()
    NEEDS_SCHEMA = auto()
    NEEDS_PAGES = auto()


class WriteResult(Struct, array_like=True, gc=False):
    """The answer to an `ItemWrite`."""

    status: WriteStatus
    text: bytes = b""
    """The JSON of the attributes that are returned, or why the write is invalid."""
    size: int = 0
    """The larger one of the item's sizes before and after."""
    stamps: tuple[int, ...] = ()
    """Of the versions before and after."""
    indexes: tuple[str, ...] = ()
    """Those that have the item before or after."""
    pages: int = 0


_unpack_write = msgspec.msgpack.Decoder(ItemWrite).decode
unpack_results = msgspec.msgpack.Decoder(list[WriteResult]).decode


def change(write: ItemWrite, content: Content) -> tuple[WriteResult, Changes]:
    """The answer to a write, and the keys that it changes."""
    old = unpack_item(content.value)
    if write.id and old.receipts:
        if (
            reply := reply_in(old.long_replies + old.older_receipts + old.receipts, write.id)
        ) is not None:
            return replayed(write, old, reply), {}
        if old.left_at >= write.since and write.pages_read < old.pages - 1:
            return WriteResult(WriteStatus.NEEDS_PAGES, pages=old.pages), {}
    if old.revision > write.schema.revision:
        return WriteResult(WriteStatus.NEEDS_SCHEMA), {}
    new, changes = replace(old), Changes()
    try:
        result = _carry_out(write, old, new, changes)
    except ApiError as error:
        result = WriteResult(WriteStatus.INVALID, error.message.encode())
    done = result.status is WriteStatus.DONE
    if write.kind == CHECK or not (done or (write.id and write.since < write.wall)):
        return result, {}
    # A write without an id gets a receipt, too: `is_latest` must know of it.
    reply = result.text if done else REJECTED
    # A retry may have overtaken its first attempt, which reads no pages from before its own arrival.
    dated = write.wall + config.SIGNED_LATELY_MS * (write.since < write.wall)
    if page := add_receipt(new, write.id, write.wall, reply, dated):
        changes[receipts_key(write.key, new.pages)] = Content(page, _forgotten_at(write))
    new.stamp = int.from_bytes(blake2s(b"%d %b" % (old.stamp, write.nonce)).digest()[:8]) >> 1
    result.stamps = old.stamp, new.stamp
    changes[write.key] = Content(pack(new), 0 if new.packed else _forgotten_at(write))
    return result, changes


def _forgotten_at(write: ItemWrite) -> int:
    """When the receipts up to this write's are over. Writes that arrived later may have passed it."""
    return write.wall + config.TABLE_REQUEST_MS + config.SIGNED_LATELY_MS + config.RECEIPT_MS


def _carry_out(write: ItemWrite, old: StoredItem, new: StoredItem, changes: Changes) -> WriteResult:
    """Fill in the new item and the changes of its entries, unless the write fails. Raises `ApiError`."""
    schema, kind = write.schema, write.kind
    before = old.attributes if write.condition or kind == UPDATE or schema.indexes else {}
    values = decode_json(write.values) if write.values else {}
    if write.condition and not holds(write.condition, before, values):
        return _rejected(write, old)
    after = before
    if kind == UPDATE:
        after = apply_update(write.actions, before or decode_json(write.packed), values)
        if (size := normalize_all(after)) > config.ITEM_BYTES_MAX:
            raise invalid(TOO_LARGE)
        check_index_keys(schema, {k: v for k, v in after.items() if v is not before.get(k)})
        new.packed, new.size = pack_attributes(after), size
    elif kind in (PUT, DELETE):
        new.packed, new.size = write.packed, write.size
        after = new.attributes if schema.indexes else {}
    new.revision = schema.revision
    result = WriteResult(WriteStatus.DONE, b"", max(old.size, new.size))
    for index in schema.indexes:
        was = entry_of(schema, index, before) if index.number <= old.revision else b""
        now = entry_of(schema, index, after)
        result.indexes += (index.name,) if was or now else ()
        if was != now:
            changes |= {key: value for key, value in ((was, GONE), (now, ENTRY)) if key}
    if write.returns != "NONE":
        result.text = _returned(write, new if write.returns.endswith("NEW") else old)
    return result


def _returned(write: ItemWrite, item: StoredItem) -> bytes:
    if write.returns.startswith("ALL"):
        return item.json
    removed = "REMOVE" if write.returns == "UPDATED_NEW" else ""
    parts = project(item.attributes, [each.path for each in write.actions if each.op != removed])
    return encode_json(parts) if parts else b""


def _rejected(write: ItemWrite, item: StoredItem) -> WriteResult:
    return WriteResult(WriteStatus.CONDITION_FAILED, item.json if write.returns_on_failure else b"")


def replayed(write: ItemWrite, item: StoredItem, reply: bytes) -> WriteResult:
    """The answer to a write whose receipt has this reply."""
    if reply == REJECTED:
        why = b"An earlier attempt at this update did not fit the item"
        return _rejected(write, item) if write.condition else WriteResult(WriteStatus.INVALID, why)
    if reply == LONG:
        if not (write.returns.endswith("NEW") and is_latest(item, write.id)):
            return WriteResult(WriteStatus.REPLY_LOST)
        reply = _returned(write, item)
    return WriteResult(WriteStatus.DONE, reply, item.size)


def entry_of(schema: TableSchema, index: SecondaryIndex, attributes: Attributes) -> bytes:
    """The key of an item's entry. An item from before the index may have no valid one: then empty."""
    try:
        return entry_key(schema, index, attributes)
    except ApiError:
        return b""


def check_index_keys(schema: TableSchema, written: Attributes) -> None:
    """Refuse attributes that an index could not have in its key. Raises `ApiError`."""
    for index in schema.indexes:
        for place, (name, kind) in enumerate(index.key):
            if name in written and kind not in written[name]:
                raise bad_value(
                    f"Type mismatch for Index Key {name} Expected: {kind} "
                    f"Actual: {type_of(written[name])} IndexName: {index.name}"
                )
            if name in written:
                key_part(index.key, place, written[name][kind])


# ---- as functions ------------------------------------------------------------------------------


def _write(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    try:
        write = _unpack_write(args[0])
        result, changes = change(write, content)
    except MALFORMED:
        return Outcome(SYNTAX)
    if len(changes) > 1:
        return Outcome(pack([WriteResult(WriteStatus.NEEDS_LOCK)]))
    return Outcome(pack([result]), changes.get(write.key))


def _locked(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    if not keys[0].startswith(ITEMS):  # which only the door can name
        return SYNTAX, {}
    result, changes = change(_unpack_write(args[0]), held[keys[0]])
    return pack([result]), changes


def _transact(
    keys: Sequence[bytes], args: Sequence[bytes], held: Mapping[bytes, Content]
) -> tuple[Reply, Changes]:
    """The last key is the token's. The arguments are the request's digest and id, then the writes.

    The token holds the digest once the transaction is made. Before that it may list the ids of requests
    of which a later attempt was cancelled, so that their first attempts are, too.
    """
    if not keys[0].startswith(ITEMS):
        return SYNTAX, {}
    (digest, request_id), writes = args[:2], list(map(_unpack_write, args[2:]))
    token, first = held[keys[-1]].value or REJECTED, writes[0]
    if not token.startswith(REJECTED):
        status = WriteStatus.DONE if token == digest else WriteStatus.TOKEN_REUSED
        return pack([WriteResult(status, size=write.size) for write in writes]), {}
    results, changes = [], Changes()
    for write in writes:
        result, changed = change(write, held[write.key])
        results.append(result)
        changes |= changed
    if sum(result.size for result in results) > config.TRANSACT_BYTES_MAX:
        results[-1] = WriteResult(WriteStatus.INVALID, TRANSACTION_TOO_LARGE.encode())
    ends = first.wall + config.TOKEN_MS
    if all(result.status is WriteStatus.DONE for result in results):
        if request_id not in token:
            return pack(results), changes | {keys[-1]: Content(digest, ends)}
        results[0] = WriteResult(WriteStatus.INVALID, b"An earlier attempt was cancelled")
    final = all(result.status < WriteStatus.NEEDS_LOCK for result in results)
    listed = REJECTED + (token[1:] + request_id)[-config.RECEIPT_PAGE_BYTES :]
    changes = {keys[-1]: Content(listed, ends)} if final and first.since < first.wall else {}
    return pack([replace(result, stamps=()) for result in results]), changes


SINGLE: dict[bytes, Function] = table((WRITE, _write, 1, 1))
SEVERAL: dict[bytes, Command] = {LOCKED_WRITE: _locked, TRANSACT: _transact}
