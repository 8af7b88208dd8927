"""Redis commands that name a database, or need a key's own name: MOVE, COPY, FLUSHDB and the like.

Promises: each maps its keys to stored keys itself. Never: passes through `in_database`.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import SYNTAX, Refused
from kvnode.core.functions.integers import integer
from kvnode.fronts.common.asking import Ask, Fan, Known, Order, Request, Run
from kvnode.fronts.common.databases import flush
from kvnode.protocol.redis.databases import STORED, stored_key

Args = Sequence[bytes]

NO_DATABASE = Problem("ERR DB index is out of range")
NO_INT = Problem("ERR value is out of range, value must between -2147483648 and 2147483647")
SAME_OBJECT = Problem("ERR source and destination objects are the same")


def database_in(word: bytes) -> int:
    """The database that an argument names. Raises `Refused`."""
    number = integer(word)
    if not -(1 << 31) <= number < 1 << 31:
        raise Refused(NO_INT)
    if not 0 <= number < config.DATABASES:
        raise Refused(NO_DATABASE)
    return number


def copy(args: Args, db: int) -> Request:
    """COPY key other [DB n] [REPLACE]."""
    replaces, target = False, db
    rest = iter(args[2:])
    for word in rest:
        match word.upper():
            case b"REPLACE":
                replaces = True
            case b"DB" if (number := next(rest, None)) is not None:
                target = database_in(number)
            case _:
                raise Refused(SYNTAX)
    source, other = stored_key(db, args[0]), stored_key(target, args[1])
    if source == other:
        return Known(SAME_OBJECT)
    run = Run(source, b"COPY", (b"REPLACE",) * replaces, more=(other,))
    return Fan((run,), lambda replies: replies[0], Order.AT_ONCE)


def memory_usage(args: Args, db: int) -> Request:
    """MEMORY USAGE key [SAMPLES n]: the bytes that count towards `max_pair_bytes`."""
    if args[1:] and (len(args) != 3 or args[1].upper() != b"SAMPLES" or integer(args[2]) < 0):
        return Known(SYNTAX)

    def size(replies: Sequence[Reply]) -> Reply:
        match replies[0]:
            case int(value_bytes):
                return len(args[0]) + value_bytes
            case other:
                return other

    return Fan((Run(stored_key(db, args[0]), b"kv:size"),), size)


def move(args: Args, db: int) -> Request:
    """MOVE key n: a RENAMENX into another database, for which a missing key is no error."""
    target = database_in(args[1])
    if target == db:
        return Known(SAME_OBJECT)

    def moved(replies: Sequence[Reply]) -> Reply:
        return 0 if replies[0] == Problem("ERR no such key") else replies[0]

    run = Run(stored_key(db, args[0]), b"RENAMENX", more=(stored_key(target, args[0]),))
    return Fan((run,), moved, Order.AT_ONCE)


def flushdb(args: Args, db: int) -> Request:
    """FLUSHDB [ASYNC|SYNC]: it has ended when it answers, in any case."""
    if len(args) > 1 or (args and args[0].upper() not in {b"ASYNC", b"SYNC"}):
        return Known(SYNTAX)
    return flush(db)


def flushall(args: Args, db: int) -> Request:
    """FLUSHALL."""
    return flushdb(args, STORED)


def explain(args: Args, db: int) -> Request:
    """KV.EXPLAIN."""
    return Ask(b"KV.EXPLAIN", (stored_key(db, args[0]),))


def siblings(args: Args, db: int) -> Request:
    """KV.SIBLINGS."""
    return Ask(b"KV.SIBLINGS", (stored_key(db, args[0]),))
