"""The node's part of `kvctl backup restore --merge --table`.

Promises: each request may be repeated. Never: replaces a row or a table.
"""

from __future__ import annotations

from functools import partial

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Problem
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.tasks.api import CoreApi, gather, unless_failed
from kvnode.core.tasks.scheduler import NOBODY, Coroutine
from kvnode.fronts.dynamodb.catalog import Catalog, Invocation
from kvnode.fronts.dynamodb.failures import error_of
from kvnode.fronts.dynamodb.jobs import NO_REQUEST
from kvnode.fronts.dynamodb.parameters import checked_name
from kvnode.protocol import causes
from kvnode.protocol.backup.restores import PublishTable, RestoreTable
from kvnode.protocol.dynamodb.errors import IN_USE, VALIDATION, ApiError, invalid
from kvnode.protocol.dynamodb.keys import ENTRIES, ITEMS
from kvnode.protocol.dynamodb.stored import StoredTable, unpack_item, unpack_table
from kvnode.protocol.messages import Done, Error, Failed
from kvnode.protocol.types import ClientId

ERRORS = {IN_USE: Error.CONFLICT, VALIDATION: Error.INVALID}


class TableRestore:
    """Takes the rows of a table, and then its name."""

    def __init__(self, core: CoreApi, catalog: Catalog) -> None:
        self._core = core
        self._local = core.local
        self._catalog = catalog

    def on_rows(self, client: ClientId, request: RestoreTable) -> None:
        """An operator sends items and index entries."""
        self._core.start(
            self._write(request.rows), NOBODY, partial(self._reply, client, request.rid)
        )

    def on_publish(self, client: ClientId, request: PublishTable) -> None:
        """An operator has sent all rows."""
        self._core.start(self._publish(request), NOBODY, partial(self._reply, client, request.rid))

    def _write(self, rows: dict[bytes, bytes]) -> Coroutine[int]:
        if not all(_is_row(key, value) for key, value in rows.items()):
            raise invalid("a row is neither an item nor an index entry")
        deadline = self._local.now + config.TABLE_REQUEST_MS
        writes = [self._core.call(key, b"SETNX", (value,), deadline) for key, value in rows.items()]
        for answer in unless_failed((yield from gather(map(self._core.spawn, writes)))):
            if isinstance(answer, Failed):
                raise error_of(answer)
            if isinstance(reply := unpack_reply(answer.reply), Problem):
                raise invalid(reply.text)
        return len(rows)

    def _publish(self, request: PublishTable) -> Coroutine[int]:
        name, local = checked_name(request.name), self._local
        try:
            table = unpack_table(request.definition)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise invalid(f"the table's definition cannot be read: {error}") from None

        def created(old: StoredTable | None) -> StoredTable:
            if old and old.schema.id == table.schema.id:
                return old
            if old and not old.deleted:
                raise ApiError(IN_USE, f"the table {name} exists: choose another name with --as")
            return replace(
                table, name=name, created_ms=call.wall, garbage=old.garbage if old else ()
            )

        call = Invocation(NO_REQUEST, local.now + config.TABLE_REQUEST_MS, local.cluster_wall)
        yield from self._catalog.change(call, name, created)
        return 1

    def _reply(self, client: ClientId, rid: int, result: int | ApiError) -> None:
        local = self._local
        if isinstance(result, int):
            local.outbox.send(client, Done(rid, result))
            return
        error = ERRORS.get(result.name, Error.INDETERMINATE)
        failure = causes.TABLE_NOT_RESTORED(problem=result.message).with_error(error)
        in_doubt = error == Error.INDETERMINATE
        local.outbox.send(
            client, Failed.of(failure, rid, local.routes.epoch, maybe_applied=in_doubt)
        )


def _is_row(key: bytes, value: bytes) -> bool:
    if not key.startswith(ITEMS):
        return key.startswith(ENTRIES)
    try:
        return bool(unpack_item(value).packed)
    except msgspec.MsgspecError:
        return False
