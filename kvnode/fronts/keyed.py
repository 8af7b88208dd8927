"""Redis commands on keys, as requests to the node.

Promises: a command of one key is one run of one function. Those of several keys take effect at one
moment. Never: promises that in a weaker mode, or for FLUSHALL: there each key goes by itself.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvnode import config
from kvnode.core.functions import READS, Problem, Reply, is_blind
from kvnode.core.functions.content import OK, SYNTAX, WRONG_TYPE, Refused
from kvnode.core.functions.lcs import lcs
from kvnode.core.functions.numbers import cursor_in, integer
from kvnode.fronts.asking import (
    Ask,
    Fan,
    Known,
    Order,
    Request,
    Run,
    Then,
    Walk,
    first_problem,
    in_part,
    problem_among,
)
from kvnode.fronts.commands import Spec
from kvnode.protocol.ring import SLOTS, hash_slot
from kvnode.protocol.types import STRONG

Args = Sequence[bytes]

SAME_OBJECT = Problem("ERR source and destination objects are the same")
NOT_STRINGS = Problem("ERR The specified keys must contain string values")
NO_DATABASE = Problem("ERR DB index is out of range")


def request_of(spec: Spec, args: Args) -> Request:
    """What a command asks of the node. `args` are the words behind its name."""
    name = spec.name.upper().encode()
    try:
        if name in SPECIAL:
            return SPECIAL[name](args)
        if name.startswith(b"OBJECT|"):
            return Run(args[1], b"OBJECT", (args[0],))
    except Refused as refused:
        return Known(refused.problem)
    return Run(args[0], name, tuple(args[1:]))


# ---- several keys ------------------------------------------------------------------------------


def _total(replies: Sequence[Reply]) -> Reply:
    """How many keys it was true for."""
    numbers = [reply for reply in replies if isinstance(reply, int)]
    return first_problem(replies) or sum(numbers)


def _deleted(replies: Sequence[Reply]) -> Reply:
    return problem_among(replies) or _total(replies)


def _counting(function: bytes) -> Callable[[Args], Request]:
    join = _total if function in READS else _deleted
    return lambda args: Fan(tuple(Run(key, function) for key in args), join, Order.AT_ONCE)


def _values(replies: Sequence[Reply]) -> Reply:
    """MGET shows null where there is a hash."""
    shown = tuple(None if reply == WRONG_TYPE else reply for reply in replies)
    return first_problem(shown) or shown


def mget(args: Args) -> Request:
    """MGET."""
    return Fan(tuple(Run(key, b"GET") for key in args), _values, Order.AT_ONCE)


def mset(args: Args) -> Request:
    """MSET: of a key that is named twice, the last value counts."""
    if len(args) % 2:
        raise Refused(Problem("ERR wrong number of arguments for 'mset' command"))
    pairs = dict(zip(args[::2], args[1::2], strict=True))
    runs = tuple(Run(key, b"SET", (value,)) for key, value in pairs.items())
    return Fan(runs, lambda replies: problem_among(replies) or OK, Order.AT_ONCE)


def msetnx(args: Args) -> Request:
    """MSETNX."""
    if len(args) % 2:
        raise Refused(Problem("ERR wrong number of arguments for 'msetnx' command"))
    if len(set(args[::2])) == 1:
        return Run(args[0], b"SETNX", (args[-1],))
    return _across(b"MSETNX", args[::2], args[1::2])


def compare(args: Args) -> Request:
    """LCS: reads both values, then compares them."""

    def join(replies: Sequence[Reply]) -> Reply:
        if WRONG_TYPE in replies:
            return NOT_STRINGS
        first, second = (reply if isinstance(reply, bytes) else b"" for reply in replies)
        try:
            return first_problem(replies) or lcs(first, second, args[2:])
        except Refused as refused:
            return refused.problem

    return Fan((Run(args[0], b"GET"), Run(args[1], b"GET")), join, Order.AT_ONCE)


# ---- from one key to another -------------------------------------------------------------------


def _across(function: bytes, keys: Args, args: Args = ()) -> Request:
    """A function of `core/functions/several.py`."""
    run = Run(keys[0], function, tuple(args), more=tuple(keys[1:]))
    return Fan((run,), lambda replies: replies[0], Order.AT_ONCE)


def copy(args: Args) -> Request:
    """COPY."""
    replace = False
    rest = iter(args[2:])
    for word in rest:
        match word.upper():
            case b"REPLACE":
                replace = True
            case b"DB" if (number := next(rest, None)) is not None:
                if integer(number) != 0:
                    raise Refused(NO_DATABASE)
            case _:
                raise Refused(SYNTAX)
    if args[0] == args[1]:
        raise Refused(SAME_OBJECT)
    return _across(b"COPY", args[:2], [b"REPLACE"] * replace)


# ---- all keys ----------------------------------------------------------------------------------


def scan(args: Args) -> Request:
    """SCAN: one page."""
    walk = Walk(cursor_in(args[0]))
    rest = iter(args[1:])
    for word in rest:
        value = next(rest, None)
        match word.upper(), value:
            case b"COUNT", bytes() as text:
                if integer(text) < 1:
                    raise Refused(SYNTAX)
                walk = walk._replace(most=integer(text))
            case b"MATCH", bytes() as text:
                walk = walk._replace(pattern=text)
            case b"TYPE", bytes() as text:
                walk = walk._replace(kind=text.lower())
            case _:
                raise Refused(SYNTAX)
    return _first_found(walk)


def _first_found(walk: Walk) -> Request:
    """A page of SCAN. The cursor is a number to the node, and text to clients.

    Deleted keys stay for a day, and may be far more than the others. So while nothing is found, the node
    looks at ever more keys before the client has to ask again.
    """

    def show(page: Reply) -> Request:
        match page:
            case (int(cursor), ()) if cursor and walk.most < config.WALK_KEYS:
                more = min(walk.most * 4, config.WALK_KEYS)
                return _first_found(walk._replace(cursor=cursor, most=more))
            case (int(cursor), found):
                return Known((b"%d" % cursor, found))
            case _:
                return Known(page)

    return Then(walk, show)


def _pages(walk: Walk, total: Callable[[tuple[Reply, ...]], Reply]) -> Request:
    """Asks for page after page. `total` takes each one, and tells the reply so far."""

    def more(page: Reply) -> Request:
        match page:
            case (int(cursor), tuple(found)):
                so_far = total(found)
                return Then(walk._replace(cursor=cursor), more) if cursor else Known(so_far)
            case _:
                return Known(page)

    return Then(walk, more)


def keys(args: Args) -> Request:
    """KEYS. A key that moves meanwhile may be found twice, and is shown once."""
    found: dict[Reply, None] = {}

    def total(page: tuple[Reply, ...]) -> Reply:
        found.update(dict.fromkeys(page))
        return ()

    every = _pages(Walk(most=config.WALK_KEYS, pattern=args[0]), total)
    return Then(every, lambda reply: Known(tuple(found) if reply == () else reply))


def dbsize(args: Args) -> Request:
    """DBSIZE: counts them."""
    sizes: list[int] = []

    def total(page: tuple[Reply, ...]) -> Reply:
        sizes.append(len(page))
        return sum(sizes)

    return _pages(Walk(most=config.WALK_KEYS), total)


def count_in_slot(slot: int) -> Request:
    """CLUSTER COUNTKEYSINSLOT: looks at all keys, because they are not kept by slot."""
    if not 0 <= slot < SLOTS:
        raise Refused(Problem("ERR Invalid slot"))
    found: set[Reply] = set()

    def total(page: tuple[Reply, ...]) -> Reply:
        found.update(key for key in page if isinstance(key, bytes) and hash_slot(key) == slot)
        return len(found)

    return _pages(Walk(most=config.WALK_KEYS), total)


def flush() -> Request:
    """FLUSHALL: deletes every key that it finds, one by one, if the node says that this is allowed."""
    allowed = Ask(b"FLUSHALL")
    return Then(allowed, lambda reply: _flush_from(0) if reply == OK else Known(reply))


def _flush_from(cursor: int) -> Request:
    def delete(page: Reply) -> Request:
        match page:
            case (int(following), tuple(found)):
                keys = [key for key in found if isinstance(key, bytes)]
                rest = _flush_from(following) if following else Known(OK)
                return _delete_all(keys, rest) if keys else rest
            case Problem() if cursor:
                return Known(in_part(page))
            case _:
                return Known(page)

    return Then(Walk(cursor, most=config.FLUSH_KEYS), delete)


def _delete_all(keys: Sequence[bytes], rest: Request) -> Request:
    """Deletes these keys, each in its own mode, then goes on with the rest."""

    def check(problem: Reply) -> Request:
        return Known(in_part(problem)) if isinstance(problem, Problem) else rest

    return Then(Fan(tuple(Run(key, b"DEL") for key in keys), first_problem), check)


def randomkey(args: Args) -> Request:
    """RANDOMKEY: a key near a random place. Null only if there is none at all."""
    return _some_key(Walk(anywhere=True, shuffled=True), wraps=True)


def _some_key(walk: Walk, *, wraps: bool) -> Request:
    """The first key that is found. `wraps`: whether to begin anew behind the last one."""
    further = Walk(most=config.WALK_KEYS, shuffled=True)

    def pick(page: Reply) -> Request:
        match page:
            case (int(cursor), ()) if cursor:
                return _some_key(further._replace(cursor=cursor), wraps=wraps)
            case (int(), ()) if wraps:
                return _some_key(further, wraps=False)
            case (int(), tuple(found)):
                return Known(found[0] if found else None)
            case _:
                return Known(page)

    return Then(walk, pick)


SPECIAL: dict[bytes, Callable[[Args], Request]] = {
    b"DEL": _counting(b"DEL"),
    b"UNLINK": _counting(b"UNLINK"),
    b"EXISTS": _counting(b"EXISTS"),
    b"TOUCH": _counting(b"TOUCH"),
    b"MGET": mget,
    b"MSET": mset,
    b"MSETNX": msetnx,
    b"LCS": compare,
    b"COPY": copy,
    b"RENAME": lambda args: _across(b"RENAME", args),
    b"RENAMENX": lambda args: _across(b"RENAMENX", args),
    b"SCAN": scan,
    b"KEYS": keys,
    b"DBSIZE": dbsize,
    b"RANDOMKEY": randomkey,
}
"""Commands that are more than one run, or none."""


# ---- weaker modes ------------------------------------------------------------------------------


def in_mode(request: Request, mode: int, *, reads: bool) -> Request:
    """The same request in mode `eventual` or `quorum`, if it can be exact there."""
    match request:
        case Run() | Fan() if mode == STRONG:
            return request
        case Run(key, function, args):
            if reads or is_blind(function, args):
                return Run(key, function, args, mode)
            return Known(_needs_strong(function))
        case Fan(runs):
            moved = [in_mode(run, mode, reads=reads) for run in runs]
            if not isinstance(moved[0], Run):
                return moved[0]
            return Fan(tuple(run for run in moved if isinstance(run, Run)), request.join)
        case _:
            return request


def _needs_strong(what: bytes) -> Problem:
    return Problem(
        f"ERR {what.decode()} depends on the old value, which only mode strong knows for sure. "
        "Send KV.MODE strong first."
    )
