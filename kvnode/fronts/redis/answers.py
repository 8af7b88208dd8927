"""Replies that need neither the node nor the state of a connection: settings, users, names, slots.

Promises: tools that look at a server before they trust it find what they look for, and it is true.
Never: accepts a setting that would have no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import OK, SYNTAX, Refused, wrong_number
from kvnode.fronts.common.asking import Known, Request
from kvnode.protocol.redis.patterns import matches
from kvnode.protocol.ring import hash_slot

Args = Sequence[bytes]

REDIS_VERSION = "7.2.4"
"""The version whose meaning this is. Libraries ask for it."""

SETTINGS = {
    "appendfsync": "always",
    "appendonly": "yes",
    "databases": str(config.DATABASES),
    "proto-max-bulk-len": str(config.BULK_BYTES_MAX),
    "save": "",
    "timeout": "0",
}
"""What CONFIG GET tells."""

LAYOUT = {
    "hash-max-listpack-entries": "512",
    "hash-max-ziplist-entries": "512",
    "hash-max-listpack-value": "64",
    "hash-max-ziplist-value": "64",
    "list-compress-depth": "0",
    "list-max-listpack-size": "-2",
    "list-max-ziplist-size": "-2",
    "set-max-intset-entries": "512",
    "set-max-listpack-entries": "128",
    "set-max-listpack-value": "64",
    "zset-max-listpack-entries": "128",
    "zset-max-ziplist-entries": "128",
    "zset-max-listpack-value": "64",
    "zset-max-ziplist-value": "64",
}
"""Settings of how Redis lays out values in memory. They change no answer, so any value is accepted."""

HTTP = {b"post", b"host:"}
"""Words that end a connection. Any web page can make a browser send a request here, and its body must
not be taken for commands."""

NO_PASSWORD = Problem(
    "ERR AUTH <password> called without any password configured for the default user. "
    "Are you sure your configuration is correct?"
)
WRONG_PASSWORD = Problem("WRONGPASS invalid username-password pair or user is disabled.")


BudgetOf = Callable[[int], int | None]
"""Database -> its budget as a cache: 0 if it is none, and None if the node does not know yet."""


def no_budget(_: int) -> int:
    """For a node without caches."""
    return 0


def eviction_policy(budget: int | None) -> str:
    """Job queues check this. Of Redis' policies, LRU is the nearest to evicting by the last write."""
    if budget is None:
        return "unknown"
    return "allkeys-lru" if budget else "noeviction"


def _settings_with(budget: int | None) -> Mapping[str, str]:
    memory = {"maxmemory": str(budget or 0), "maxmemory-policy": eviction_policy(budget)}
    return dict(sorted((SETTINGS | memory).items()))


def greeting(version: int, number: int) -> Reply:
    """What HELLO answers."""
    return Pairs(
        (
            (b"server", b"redis"),
            (b"version", REDIS_VERSION.encode()),
            (b"proto", version),
            (b"id", number),
            (b"mode", b"standalone"),
            (b"role", b"master"),
            (b"modules", ()),
        )
    )


def ping(args: Args) -> Request:
    """PING: the argument, if there is one."""
    if len(args) > 1:
        return Known(wrong_number("ping"))
    return Known(args[0] if args else Simple("PONG"))


def check_name(name: bytes, what: str) -> None:
    """Names are printed in lists with spaces between them."""
    if any(not ord("!") <= byte <= ord("~") for byte in name):
        rule = "cannot contain spaces, newlines or special characters."
        raise Refused(Problem(f"ERR {what} {rule}"))


def on_or_off(args: Args) -> Request:
    """CLIENT NO-EVICT and NO-TOUCH: no client is evicted, and no touch is noted."""
    return Known(OK if args[0].upper() in {b"ON", b"OFF"} else SYNTAX)


def flush_functions(args: Args) -> Request:
    """FUNCTION FLUSH [ASYNC|SYNC]: there are none."""
    if len(args) > 1:
        reason = "unknown subcommand or wrong number of arguments for 'FLUSH'. Try FUNCTION HELP."
        return Known(Problem(f"ERR {reason}"))
    wrong = args and args[0].upper() not in {b"ASYNC", b"SYNC"}
    return Known(Problem("ERR FUNCTION FLUSH only supports SYNC|ASYNC option") if wrong else OK)


def list_functions(args: Args) -> Request:
    """FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]."""
    known, rest = {b"LIBRARYNAME", b"WITHCODE"}, iter(args)
    for word in rest:
        if word.upper() not in known:
            return Known(Problem(f"ERR Unknown argument {word.decode('latin-1')}"))
        known.remove(word.upper())
        if word.upper() == b"LIBRARYNAME" and next(rest, None) is None:
            return Known(Problem("ERR library name argument was not given"))
    return Known(())


def tracking(args: Args) -> Request:
    """CLIENT TRACKING OFF."""
    if args[0].upper() != b"ON":
        return Known(OK if args[0].upper() == b"OFF" and not args[1:] else SYNTAX)
    return Known(
        Problem("ERR client-side caching is not supported: this server does not track reads")
    )


def settings(args: Args, budget: int | None) -> Request:
    """CONFIG GET: the settings that match one of the patterns."""
    patterns = [pattern.lower() for pattern in args]
    found = [
        (name.encode(), value.encode())
        for name, value in {**_settings_with(budget), **LAYOUT}.items()
        if any(matches(pattern, name.encode()) for pattern in patterns)
    ]
    return Known(Pairs(tuple(found)))


def keep_settings(args: Args, budget: int | None) -> Request:
    """CONFIG SET: accepts what is so already, and what changes no answer."""
    if len(args) % 2:
        return Known(wrong_number("config|set"))
    for name, value in zip(args[::2], args[1::2], strict=True):
        word = name.decode("latin-1")
        if word.lower() in LAYOUT:
            continue
        present = _settings_with(budget).get(word.lower())
        if present is None:
            reason = f"Unknown option or number of arguments for CONFIG SET - '{word}'"
            return Known(Problem(f"ERR {reason}"))
        if present.encode() != value.lower():
            reason = f"(possibly related to argument '{word}') - can't set immutable config"
            return Known(Problem(f"ERR CONFIG SET failed {reason}"))
    return Known(OK)


def echo(args: Args) -> Request:
    """ECHO."""
    return Known(args[0])


def role(args: Args) -> Request:
    """ROLE: clients check it after a Sentinel has sent them here."""
    return Known((b"master", 0, ()))


def asking(args: Args) -> Request:
    """ASKING."""
    return Known(OK)


def no_redirect(args: Args) -> Request:
    """CLIENT GETREDIR."""
    return Known(-1)


def keyslot(args: Args) -> Request:
    """CLUSTER KEYSLOT."""
    return Known(hash_slot(args[0]))
