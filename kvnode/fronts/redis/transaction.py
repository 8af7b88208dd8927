"""MULTI and EXEC: the queued commands as one request.

Promises: all commands of a transaction take effect at one moment, or none does (`core/transactions`).
Never: contains a command that is about all keys, or about the node: that is refused as a whole.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import itemgetter

from kvnode.core.functions import Problem, Reply
from kvnode.fronts.common.asking import Fan, Known, Request, Run, Then, Together, first_problem
from kvnode.fronts.redis.functions.declared import FUNCTIONS
from kvnode.fronts.redis.scripts.requests import as_script
from kvnode.protocol.notifications import Publish
from kvnode.protocol.types import STRONG

NOT_ON_KEYS = Problem(
    "EXECABORT Transaction discarded because one of its commands does not name its keys."
)
NOT_STRONG = Problem(
    "EXECABORT Transaction discarded because only mode strong can make it exact. "
    "Send KV.MODE strong first."
)


def transaction(parts: Sequence[Request], watched: Mapping[bytes, Reply]) -> Request:
    """The requests of the queued commands as one. `watched` may still be filled by a WATCH that is
    under way: it is read when this begins.
    """
    if Then in map(type, parts):
        parts = [_in_order_with_scripts(part) for part in parts]
    if Fan in map(type, parts) and not all(map(_only_reads, parts)):
        parts = [_under_locks(part) for part in parts]
    messages = tuple([part.message for part in parts if type(part) is Publish])
    runs: list[Run] = []
    for part in parts:
        match part:
            case Run():
                runs.append(part)
            case Fan(several) | Then(Together(several)):
                runs += several
            case Known(Problem(aborts=True)):
                return part
            case Known() | Publish():
                continue
            case _:
                return Known(NOT_ON_KEYS)
    if any(run.mode != STRONG for run in runs):
        return Known(NOT_STRONG)
    if not (runs or watched or messages):
        return Known(_apart(parts, (), 0))

    def begin(_: Reply) -> Request:
        problem = first_problem(list(watched.values()))
        if problem is not None:
            return Known(problem)
        tokens = {key: token for key, token in watched.items() if isinstance(token, bytes)}
        together = Together(tuple(runs), tokens, messages=messages)
        return Then(together, lambda replies: Known(_apart(parts, replies, len(runs))))

    return Then(Known(None), begin)


def _only_reads(part: Request) -> bool:
    match part:
        case Run(function=function) | Fan((Run(function=function), *_)):
            return function in FUNCTIONS.reads
        case _:
            return type(part) is Known


def _under_locks(part: Request) -> Request:
    """A command that would be computed from its reads after the commit, when a refusal is too late."""
    if type(part) is not Fan or part.as_step is None:
        return part
    key, *more = [run.key for run in part.runs]
    return Fan((Run(key, *part.as_step, more=tuple(more)),), itemgetter(0))


def _in_order_with_scripts(part: Request) -> Request:
    """A PUBLISH beside a script becomes a script too, so that their messages keep their order."""
    if not isinstance(part, Publish):
        return part
    message = part.message
    name = b"SPUBLISH" if message.sharded else b"PUBLISH"
    return as_script((name, message.channel, message.payload or b""))


def _apart(parts: Sequence[Request], replies: Reply, runs: int) -> Reply:
    """One reply for each command, from one for each run and then one for each message."""
    if not isinstance(replies, tuple):
        return replies
    rest, receivers = iter(replies), iter(replies[runs:])
    shown: list[Reply] = []
    for part in parts:
        match part:
            case Known(reply):
                shown.append(reply)
            case Fan(several, join):
                joined = join([next(rest) for _ in several])
                if part.as_step and type(joined) is Problem and joined.aborts:
                    return joined
                shown.append(joined)
            case Publish():
                shown.append(next(receivers))
            case Then(_, then):  # a script
                known = then((next(rest),))
                shown.append(known.reply if isinstance(known, Known) else None)
            case _:
                shown.append(next(rest))
    return tuple(shown)
