"""Databases: the stored keys of a request, and the deletion of all keys.

Promises: commands are written without a thought of databases, and `in_database` maps every key that
they ask for. Never: flushes unless the node allows it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import OK
from kvnode.fronts.common.asking import (
    Ask,
    Fan,
    Known,
    Request,
    Run,
    Then,
    Together,
    Walk,
    first_problem,
    in_part,
)
from kvnode.protocol.redis.databases import MARK, stored_key
from kvnode.protocol.transactions import SCRIPT
from kvnode.protocol.types import EVENTUAL

FLUSH_BEGINS = b"FLUSHALL"
"""Asks whether a flush is allowed. Its argument is the database."""
FLUSH_ENDS = b"FLUSHED"
"""Tells the number of deleted keys, and the error if there is one."""


class FlushProgress:
    """How many keys a flush has deleted."""

    def __init__(self) -> None:
        self.deleted = 0

    def count(self, replies: Sequence[Reply]) -> Problem | None:
        """Count the replies to deletes, and return the first error among them."""
        self.deleted += sum(not isinstance(reply, Problem) for reply in replies)
        return first_problem(replies)


def in_database(request: Request, db: int) -> Request:
    """The same request with the stored keys of a database."""
    match request:
        case Run():
            return _stored(request, db)
        case Fan(runs):
            return request._replace(runs=tuple([_stored(run, db) for run in runs]))
        case Together(runs, watched):
            tokens = {stored_key(db, key): token for key, token in watched.items()}
            return replace(request, runs=tuple([_stored(run, db) for run in runs]), watched=tokens)
        case Then(first, then):
            return Then(in_database(first, db), lambda reply: in_database(then(reply), db))
        case _:
            return request


def _stored(run: Run, db: int) -> Run:
    if not (db or run.more) and run.key < MARK:
        return run
    if run.function == SCRIPT and not run.key:  # no key tells the database of its undeclared ones
        source, mode, *rest = run.args
        return replace(run, args=(source, b"%b %d" % (mode, db), *rest))
    more = tuple([stored_key(db, key) for key in run.more])
    return replace(run, key=stored_key(db, run.key), more=more)


def flush(db: int) -> Request:
    """FLUSHDB, and with `STORED` FLUSHALL: deletes every key that it finds, one by one, if the node
    says that this is allowed.
    """
    walk = Walk(db, most=config.FLUSH_KEYS, thorough=True, deletes=True)
    progress = FlushProgress()

    def begin(reply: Reply) -> Request:
        return Then(_flush_from(walk, progress), end) if reply == OK else Known(reply)

    def end(reply: Reply) -> Request:
        error = reply.text.encode(errors="replace") if isinstance(reply, Problem) else b""
        return Then(Ask(FLUSH_ENDS, (b"%d" % progress.deleted, error)), lambda _: Known(reply))

    return Then(Ask(FLUSH_BEGINS, (b"%d" % db,)), begin)


def _flush_from(walk: Walk, progress: FlushProgress) -> Request:
    """Deletes the keys of a page, each in its own mode. Then it reads the page again: what is left of
    them are values of mode `eventual` beside strong keys, which keep a cluster from being empty.
    """

    def delete(page: Reply) -> Request:
        match page:
            case (bytes(after), tuple(found)):
                keys = {key: stored_key(walk.db, key) for key in found if isinstance(key, bytes)}
                rest = _flush_from(walk._replace(after=after), progress) if after else Known(OK)
                again = _delete_strays(walk, keys, rest)
                runs = [Run(key, b"DEL") for key in keys.values()]
                return _delete_all(runs, again, progress.count) if runs else rest
            case Problem() if walk.after:
                return Known(in_part(page))
            case _:
                return Known(page)

    return Then(walk, delete)


def _delete_strays(walk: Walk, deleted: Mapping[bytes, bytes], rest: Request) -> Request:
    """Deletes the versions of those keys that a walk still shows. deleted: key -> its stored key."""

    def delete(page: Reply) -> Request:
        match page:
            case (bytes(after), tuple(found)):
                then = rest
                if after and after < max(deleted):  # the new tombstones have ended the page sooner
                    then = _delete_strays(walk._replace(after=after), deleted, rest)
                left = [deleted[key] for key in found if isinstance(key, bytes) and key in deleted]
                runs = [Run(key, b"DEL", mode=EVENTUAL, force=True) for key in left]
                return _delete_all(runs, then) if runs else then
            case _:
                return Known(in_part(page) if isinstance(page, Problem) else page)

    return Then(walk, delete)


def _delete_all(
    runs: Sequence[Run], rest: Request, join: Callable[[Sequence[Reply]], Reply] = first_problem
) -> Request:
    """Carries out these deletes, then goes on with the rest."""

    def check(problem: Reply) -> Request:
        return Known(in_part(problem)) if isinstance(problem, Problem) else rest

    return Then(Fan(tuple(runs), join), check)
