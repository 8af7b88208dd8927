"""Dispatch: which mechanism acts on which type of message, in rows that the type checker reads.

Promises: a handler takes the message of its row, from the kind of sender that the row names; else
`make check` fails. No type of message has two handlers. Never: acts on a message.

    table(
        from_client(m.Get, self._on_get),       `_on_get` must take a `Get` of a client
        from_node(m.Beat, membership.on_beat),  `on_beat` must take a `Beat` of a member
    )

A dict has one type for all its values, so a row of a plain dict would take any handler.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from kvnode.protocol.types import ClientId, NodeId

M = TypeVar("M")

Handler = Callable[[Any, Any], object]
"""Takes a sender and its message. Which ones was checked when its row was made."""
Handled = tuple[type, Handler]
"""One row: a type of message and its handler."""


def from_client[M](kind: type[M], handler: Callable[[ClientId, M], object]) -> Handled:
    """What is done with a message of this type from a client."""
    return kind, handler


def from_node[M](kind: type[M], handler: Callable[[NodeId, M], object]) -> Handled:
    """What is done with a message of this type from another node, or from this one."""
    return kind, handler


def table(*rows: Handled) -> dict[type, Handler]:
    """The table of these rows."""
    handlers = dict(rows)
    assert len(handlers) == len(rows), f"one of these has two handlers: {[k for k, _ in rows]}"
    return handlers
