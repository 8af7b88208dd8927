"""Which Redis commands stay within a scope.

Promises: the row of a command names its rule. Never: allows a command whose row names none.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeAlias

from kvnode.auth.scopes import Scope
from kvnode.core.functions.content import Refused
from kvnode.fronts.common.asking import Fan, Request
from kvnode.fronts.redis import databases
from kvnode.fronts.redis.census import EVERYTHING
from kvnode.fronts.redis.table import Spec
from kvnode.protocol.redis.databases import split_key

Args = Sequence[bytes]
ScopeRule: TypeAlias = Callable[[Scope, Args, int], bool]
"""Gets the words behind the command's name, and the connection's database."""

HIDDEN_SECTIONS = frozenset((b"keyspace", b"errorstats", b"commandstats"))
INFO_SECTIONS = (
    b"server",
    b"clients",
    b"memory",
    b"persistence",
    b"stats",
    b"replication",
    b"cpu",
    b"cluster",
)


def _in_database(scope: Scope, args: Args, db: int) -> bool:
    return db in scope.databases


def _select(scope: Scope, args: Args, db: int) -> bool:
    return databases.database_in(args[0]) in scope.databases


def _between_databases(
    parse: Callable[[Args, int], Request], scope: Scope, args: Args, db: int
) -> bool:
    request = parse(args, db)
    runs = request.runs if isinstance(request, Fan) else ()
    targets = {split_key(key)[0] for run in runs for key in run.more}
    return {db, *targets} <= scope.databases


def _first_channel(scope: Scope, args: Args, db: int) -> bool:
    return scope.has_channel(args[0] if args else b"*")


def _all_channels(scope: Scope, args: Args, db: int) -> bool:
    return all(map(scope.has_channel, args))


RULES: dict[str, ScopeRule] = {
    "-": lambda scope, args, db: False,
    "any": lambda scope, args, db: True,
    "db": _in_database,
    "select": _select,
    "move": partial(_between_databases, databases.move),
    "copy": partial(_between_databases, databases.copy),
    "channel": _first_channel,
    "channels": _all_channels,
    "info": lambda scope, args, db: HIDDEN_SECTIONS.isdisjoint(map(bytes.lower, args)),
}


def command_in_scope(spec: Spec, command: Args, db: int, scope: Scope) -> bool:
    """Whether a command stays within a scope."""
    try:
        return RULES[spec.scope](scope, command[1 + ("|" in spec.name) :], db)
    except Refused:
        return False


def without_keyspace(command: list[bytes]) -> list[bytes]:
    """An INFO that leaves out the sizes of the databases, and the errors of other clients."""
    sections = set(map(bytes.lower, command[1:]))
    if sections and not sections & EVERYTHING:
        return command
    return [command[0], *INFO_SECTIONS]
