"""Scopes: the databases, tables and channels to which an identity is limited.

Promises: a scoped identity is denied whatever no rule allows. The rules for messages are here, and those for
commands with their protocols. Never: gives an identity more than its role.

    db=1,2 tables=shop- channels=shop:
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.protocol import requests as m
from kvnode.protocol.notifications import WatchKeys
from kvnode.protocol.queues import AskQueues
from kvnode.protocol.requests import WITH_OTHERS, ReportDeletion
from kvnode.protocol.transactions import Transact

SCOPE_FIELDS = ("db", "tables", "channels")
EVERY = "*"
PREFIX_PUNCTUATION = {"tables": "_.-", "channels": "_.-:/@{}"}
"""None of these has a meaning in a pattern, so a pattern that begins with a prefix stays within it."""
CLIENT_FUNCTIONS = frozenset(
    b"kv:version kv:read kv:write kv:part kv:append DEL EXISTS RENAME RENAMENX "
    b"kv:window kv:change kv:queue PERSIST PEXPIRE PEXPIREAT".split()
)
"""Those that kvctl and the Python client use. Scripts and the steps of locks can reach further keys."""
PUT_FUNCTIONS = (b"", WITH_OTHERS, b"PERSIST", b"PEXPIRE")


class Scope(Struct, frozen=True):
    """What an identity may use. A prefix of None allows no name, and an empty one all."""

    databases: frozenset[int] = frozenset()
    tables: str | None = None
    channels: str | None = None

    def __str__(self) -> str:
        words = [f"db={','.join(map(str, sorted(self.databases)))}"] if self.databases else []
        for field, prefix in ("tables", self.tables), ("channels", self.channels):
            if prefix is not None:
                words.append(f"{field}={prefix or EVERY}")
        return " ".join(words)

    def has_channel(self, name: bytes) -> bool:
        """Whether it has this channel, or all that match this pattern."""
        return self.channels is not None and name.startswith(self.channels.encode())


def parse_scope(fields: Mapping[str, str]) -> Scope | None:
    """The scope with these texts of `SCOPE_FIELDS`; None without any. Raises `ValueError`."""
    if not fields:
        return None
    numbers = fields["db"].split(",") if "db" in fields else []
    if not set(numbers) <= set(map(str, range(config.DATABASES))):
        raise ValueError(f"databases are numbers from 0 to {config.DATABASES - 1}, such as 1,2")
    return Scope(
        frozenset(map(int, numbers)), _prefix(fields, "tables"), _prefix(fields, "channels")
    )


def _prefix(fields: Mapping[str, str], field: str) -> str | None:
    text, marks = fields.get(field), PREFIX_PUNCTUATION[field]
    if text == EVERY:
        return ""
    if text is not None and not re.fullmatch(f"[A-Za-z0-9{re.escape(marks)}]{{1,255}}", text):
        raise ValueError(
            f"a prefix of {field} has 1 to 255 letters, digits and {' '.join(marks)}, or is {EVERY} for all"
        )
    return text


def in_no_scope(_: Scope) -> bool:
    """The rule of whatever has declared none."""
    return False


def _in_database(scope: Scope, request: Any) -> bool:
    return request.db in scope.databases


def _plain_put(scope: Scope, request: m.Put) -> bool:
    return _in_database(scope, request) and request.function in PUT_FUNCTIONS


def _plain_transaction(scope: Scope, request: Transact) -> bool:
    known = all(step.function in CLIENT_FUNCTIONS for step in request.steps)
    return _in_database(scope, request) and known and not request.messages


MESSAGE_RULES: dict[type, Callable[[Scope, Any], bool]] = {
    m.Hello: lambda scope, request: True,
    m.Get: _in_database,
    m.Scan: _in_database,
    m.Explain: _in_database,
    ReportDeletion: _in_database,
    WatchKeys: _in_database,
    AskQueues: _in_database,
    m.Put: _plain_put,
    Transact: _plain_transaction,
}
"""Status, events, hot keys, the slow log and backups show keys of all databases, and so have none."""


def message_in_scope(message: object, scope: Scope) -> bool:
    """Whether a message of the native port stays within a scope."""
    rule = MESSAGE_RULES.get(type(message))
    return rule is not None and rule(scope, message)
