"""Which Redis commands stay within a scope.

Promises: a command whose row has keys needs the connection's database, into which `in_database` maps them.
Any other command, and one that the connection handles itself, needs a rule here. Never: allows one without.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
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


_WITHOUT_DATA = """
    ping echo quit reset hello auth time wait readonly readwrite asking multi exec discard unwatch
    unsubscribe punsubscribe sunsubscribe kv.mode kv.order kv.story script|load script|exists
    client|id client|getname client|setname client|setinfo client|info client|no-evict
    client|no-touch client|reply client|tracking client|getredir config|get function|list
    command command|count command|docs command|info command|list command|getkeys
    cluster|slots cluster|shards cluster|nodes cluster|info cluster|keyslot cluster|myid
"""
_DECLARED: dict[str, ScopeRule] = {
    _WITHOUT_DATA: lambda scope, args, db: True,
    "randomkey keys scan dbsize flushdb cluster|countkeysinslot": _in_database,
    "watch memory|usage kv.explain kv.siblings": _in_database,
    "select": _select,
    "move": partial(_between_databases, databases.move),
    "copy": partial(_between_databases, databases.copy),
    "publish spublish pubsub|channels pubsub|shardchannels": _first_channel,
    "subscribe psubscribe ssubscribe pubsub|numsub pubsub|shardnumsub": _all_channels,
    "info": lambda scope, args, db: b"keyspace" not in map(bytes.lower, args),
}
RULES = {name: rule for names, rule in _DECLARED.items() for name in names.split()}


def rule_of(spec: Spec, of_connection: Container[str]) -> ScopeRule | None:
    """The rule of a command. `of_connection`: the commands that do not pass through `in_database`."""
    if spec.name in RULES or spec.name in of_connection:
        return RULES.get(spec.name)
    return _in_database if spec.has_keys else None


def command_in_scope(
    spec: Spec, command: Args, db: int, of_connection: Container[str], scope: Scope
) -> bool:
    """Whether a command stays within a scope."""
    rule = rule_of(spec, of_connection)
    try:
        return rule is not None and rule(scope, command[1 + ("|" in spec.name) :], db)
    except Refused:
        return False


def without_keyspace(command: list[bytes]) -> list[bytes]:
    """An INFO that leaves out the sizes of the databases."""
    sections = set(map(bytes.lower, command[1:]))
    if sections and not sections & EVERYTHING:
        return command
    return [command[0], *INFO_SECTIONS]
