"""The calls that delete a table or an index, or make items expire, as the audit trail names them.

Promises: names are quoted. Never: decodes the body of any other call.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.operations import OPERATIONS
from kvnode.protocol.dynamodb.errors import ApiError
from kvnode.protocol.dynamodb.messages import TableReply, TableRequest


def _deleted_indexes(given: p.UpdateTableInput) -> str:
    updates = given.global_secondary_index_updates or ()
    names = [repr(update.delete.index_name) for update in updates if update.delete is not None]
    return f"to delete index {', '.join(names)} of" if names else ""


def _enabled_expiry(given: p.UpdateTimeToLiveInput) -> str:
    expiry = given.time_to_live_specification
    return f"to expire items by {expiry.attribute_name!r} in" if expiry.enabled else ""


EFFECTS: dict[str, Callable[[Any], str]] = {
    "DeleteTable": lambda given: "of",
    "UpdateTable": _deleted_indexes,
    "UpdateTimeToLive": _enabled_expiry,
}
"""Operation -> the words between its name and its table; empty if this call destroys nothing."""


def describe_call(request: TableRequest) -> str:
    """What a call would destroy. Empty if nothing."""
    if request.operation not in EFFECTS:
        return ""
    try:
        p.count_marks(request.body)
        given = p.decode(OPERATIONS[request.operation].input, request.body)
    except ApiError:
        return ""  # the service refuses it for the same reason
    effect = EFFECTS[request.operation](given)
    return f"{request.operation} {effect} table {given.table_name!r}" if effect else ""


def error_name(reply: TableReply) -> str:
    """The type of an error reply, such as `ResourceNotFoundException`."""
    return str(msgspec.json.decode(reply.body)["__type"]).rpartition("#")[2]
