"""Redis commands on keys, as requests to the node.

Promises: a command of one key is one run of one function. Those of several keys take effect at one
moment. Never: promises that in a weaker mode: there each key goes by itself.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence

from kvnode import config
from kvnode.core.functions import Problem, Reply, builtin
from kvnode.core.functions.content import (
    OK,
    SYNTAX,
    WRONG_TYPE,
    Refused,
    refused_read,
    wrong_number,
)
from kvnode.core.functions.integers import integer
from kvnode.fronts.common.asking import (
    DEFAULT_QUORUMS,
    Fan,
    Known,
    Order,
    Quorums,
    Request,
    Run,
    Then,
    Together,
    first_problem,
    problem_among,
)
from kvnode.fronts.redis.commands import TOP, Spec
from kvnode.fronts.redis.functions.collection import at_least
from kvnode.fronts.redis.functions.declared import FUNCTIONS
from kvnode.fronts.redis.functions.lcs import NOT_STRINGS, lcs
from kvnode.fronts.redis.table import Handler, code_in
from kvnode.protocol.types import STRONG

Args = Sequence[bytes]

TOO_FEW_KEYS = Problem("ERR Number of keys can't be greater than number of args")


def request_of(spec: Spec, args: Args, seed: int) -> Request:
    """What a command asks of the node. `args` are the words behind its name. `seed` is for commands that
    pick at random, and should differ from call to call.
    """
    name = spec.name.upper().encode()
    try:
        if spec.handler is Handler.KEYED:
            return _REQUESTS[spec.name](args)
        if spec.owner == "combining":
            return _combining(spec, name, args)
    except Refused as refused:
        return Known(refused.problem)
    if spec.handler is Handler.SEVERAL:
        return _across(name, args)
    if spec.handler is Handler.GROUP:
        return Run(args[spec.first - 1], name, tuple(args[spec.first - 1 :]))
    if spec.last < 0:
        return _counting(name, args)
    seeded = (b"%d" % seed,) if "random" in spec.flags else ()
    return Run(args[spec.first - 1], name, (*seeded, *args[spec.first :]))


def describe(args: Args) -> Request:
    """OBJECT: one function has all subcommands."""
    return Run(args[1], b"OBJECT", (args[0],))


# ---- several keys ------------------------------------------------------------------------------


def _total(replies: Sequence[Reply]) -> Reply:
    """How many keys it was true for."""
    numbers = [reply for reply in replies if isinstance(reply, int)]
    return first_problem(replies) or sum(numbers)


def _deleted(replies: Sequence[Reply]) -> Reply:
    return problem_among(replies) or _total(replies)


def _counting(function: bytes, args: Args) -> Request:
    join = _total if function in FUNCTIONS.reads else _deleted
    return Fan(tuple(Run(key, function) for key in args), join, Order.AT_ONCE)


def _values(replies: Sequence[Reply]) -> Reply:
    """MGET shows null where there is no string."""
    shown = tuple(None if reply == WRONG_TYPE else reply for reply in replies)
    return first_problem(shown) or shown


def mget(args: Args) -> Request:
    """MGET."""
    return Fan(tuple(Run(key, b"GET") for key in args), _values, Order.AT_ONCE)


def mset(args: Args) -> Request:
    """MSET: of a key that is named twice, the last value counts."""
    if len(args) % 2:
        raise Refused(wrong_number("mset"))
    pairs = dict(zip(args[::2], args[1::2], strict=True))
    runs = tuple(Run(key, b"SET", (value,)) for key, value in pairs.items())
    return Fan(runs, lambda replies: problem_among(replies) or OK, Order.AT_ONCE)


def msetnx(args: Args) -> Request:
    """MSETNX."""
    if len(args) % 2:
        raise Refused(wrong_number("msetnx"))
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

    reads = Run(args[0], b"GET"), Run(args[1], b"GET")
    return Fan(reads, join, Order.AT_ONCE, (b"LCS", tuple(args[2:])))


# ---- from one key to another -------------------------------------------------------------------


def _across(function: bytes, keys: Args, args: Args = ()) -> Request:
    """A function of `functions/moves.py`."""
    run = Run(keys[0], function, tuple(args), more=tuple(keys[1:]))
    return Fan((run,), lambda replies: replies[0], Order.AT_ONCE)


def _combining(spec: Spec, function: bytes, args: Args) -> Request:
    """A function of `fronts/redis/functions/combining.py`. One that only reads needs no lock: its keys are read
    at one moment, and combined here.
    """
    if spec.numkeys:
        _check_key_count(spec, args)
    keys = spec.keys((function, *args))
    rest = args[len(keys) + bool(spec.numkeys) :]
    if len(keys) > config.COMBINED_KEYS_MAX:
        limit = f"at most {config.COMBINED_KEYS_MAX} keys here"
        raise Refused(refused_read(f"ERR {function.decode()} takes {limit}"))
    if function.endswith(b"MPOP"):
        keys.append(keys[0])  # a run without further keys would be taken for a function of one
        return _across(function, keys, (*keys, *rest))
    if "write" in spec.flags:
        return _across(function, keys, rest)

    def join(replies: Sequence[Reply]) -> Reply:
        held = dict(zip(keys, map(builtin.content_in, replies), strict=True))
        try:
            return first_problem(replies) or FUNCTIONS.several[function](keys, rest, held)[0]
        except Refused as refused:
            return refused.problem

    return Fan(
        tuple(Run(key, b"kv:read") for key in keys), join, Order.AT_ONCE, (function, tuple(rest))
    )


def _check_key_count(spec: Spec, args: Args) -> None:
    """Raises `Refused` with Redis' error, which depends on the command."""
    text, left = args[spec.numkeys - 1], len(args) - spec.numkeys
    if spec.name in ("lmpop", "zmpop", "sintercard"):
        count = at_least(1, text, Problem("ERR numkeys should be greater than 0"))
    elif (count := integer(text)) < 1:
        raise Refused(Problem(f"ERR at least 1 input key is needed for '{spec.name}' command"))
    if count > left:
        raise Refused(TOO_FEW_KEYS if spec.name == "sintercard" else SYNTAX)


_REQUESTS: dict[str, Callable[[Args], Request]] = code_in(sys.modules[__name__])

PLAIN = {
    spelled: spec
    for name, spec in TOP.items()
    for spelled in (name.encode(), name.upper().encode())
    if spec.handler in (Handler.FUNCTION, Handler.PAGED)
    if spec.last == 1 and "random" not in spec.flags
}
"""Commands that are one function of one key and their arguments, as clients spell them."""


# ---- weaker modes ------------------------------------------------------------------------------


def in_mode(
    request: Request, mode: int, *, reads: bool, quorums: Quorums = DEFAULT_QUORUMS
) -> Request:
    """The same request in mode `eventual` or `quorum`, if it can be exact there."""
    match request:
        case Run() | Fan() if mode == STRONG:
            return request
        case Run(key, function, args):
            if reads or FUNCTIONS.is_blind(function, args):
                return Run(key, function, args, mode, quorums=quorums)
            return Known(_needs_strong(function))
        case Fan(runs):
            moved = [in_mode(run, mode, reads=reads, quorums=quorums) for run in runs]
            if not isinstance(moved[0], Run):
                return moved[0]
            return Fan(tuple(run for run in moved if isinstance(run, Run)), request.join)
        case Then(Together((script,))) if script.key and mode != STRONG:
            return Known(_needs_strong(script.function))
        case _:
            return request


def _needs_strong(what: bytes) -> Problem:
    return Problem(
        f"ERR {what.decode()} depends on the old value, which only mode strong knows for sure. "
        "Send KV.MODE strong first.",
        aborts=True,
    )
