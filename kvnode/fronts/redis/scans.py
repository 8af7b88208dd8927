"""Commands about all keys of a database, as walks over its pages: SCAN, KEYS, DBSIZE and the like.

Promises: a key that is there from the first page to the last one is found. Never: shows one moment,
or keeps anything between two commands: a cursor names a key (`core/values/cursors.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import SYNTAX, Refused
from kvnode.core.functions.integers import integer
from kvnode.core.values.cursors import cursor_of
from kvnode.fronts.common.asking import (
    Known,
    Request,
    Then,
    Walk,
)
from kvnode.fronts.redis.functions.numbers import cursor_in
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.ring import SLOTS, hash_slot

Args = Sequence[bytes]


def scan(args: Args, db: int) -> Request:
    """SCAN: one page. COUNT is a hint, and a small page would cost the same rounds as a large one."""
    walk = Walk(db, cursor=cursor_in(args[0]), most=config.SCAN_PAGE_MAX, ends_alive=True)
    rest = iter(args[1:])
    for word in rest:
        value = next(rest, None)
        match word.upper(), value:
            case b"COUNT", bytes() as text:
                if integer(text) < 1:
                    raise Refused(SYNTAX)
                walk = walk._replace(most=max(integer(text), config.SCAN_ELEMENTS_MIN))
            case b"MATCH", bytes() as text:
                walk = walk._replace(pattern=text)
            case b"TYPE", bytes() as text:
                walk = walk._replace(kind=text.lower())
            case _:
                raise Refused(SYNTAX)
    return _first_found(walk)


def _first_found(walk: Walk) -> Request:
    """A page of SCAN.

    Keys that are deleted or do not match may be far more than the others. So while nothing is found, the node
    looks at ever more keys before the client has to ask again.
    """

    def show(page: Reply) -> Request:
        match page:
            case (bytes(after), ()) if after and walk.most < config.WALK_KEYS:
                more = min(walk.most * 4, config.WALK_KEYS)
                return _first_found(walk._replace(after=after, cursor=0, most=more))
            case (bytes(after), found):
                cursor = cursor_of(stored_key(walk.db, after)) if after else 0
                return Known((b"%d" % cursor, found))
            case _:
                return Known(page)

    return Then(walk, show)


def _pages(walk: Walk, total: Callable[[tuple[Reply, ...]], Reply]) -> Request:
    """Asks for page after page. `total` takes each one, and tells the reply so far."""

    def more(page: Reply) -> Request:
        match page:
            case (bytes(after), tuple(found)):
                so_far = total(found)
                return Then(walk._replace(after=after), more) if after else Known(so_far)
            case _:
                return Known(page)

    return Then(walk, more)


def keys(args: Args, db: int) -> Request:
    """KEYS. A key that moves meanwhile may be found twice, and is shown once."""
    found: dict[Reply, None] = {}

    def total(page: tuple[Reply, ...]) -> Reply:
        found.update(dict.fromkeys(page))
        return ()

    every = _pages(Walk(db, most=config.WALK_KEYS, pattern=args[0]), total)
    return Then(every, lambda reply: Known(tuple(found) if reply == () else reply))


def dbsize(args: Args, db: int) -> Request:
    """DBSIZE: counts them."""
    sizes: list[int] = []

    def total(page: tuple[Reply, ...]) -> Reply:
        sizes.append(len(page))
        return sum(sizes)

    return _pages(Walk(db, most=config.WALK_KEYS), total)


def count_in_slot(args: Args, db: int) -> Request:
    """CLUSTER COUNTKEYSINSLOT: looks at all keys, because they are not kept by slot."""
    slot = integer(args[0])
    if not 0 <= slot < SLOTS:
        raise Refused(Problem("ERR Invalid slot"))
    found: set[Reply] = set()

    def total(page: tuple[Reply, ...]) -> Reply:
        found.update(key for key in page if isinstance(key, bytes) and hash_slot(key) == slot)
        return len(found)

    return _pages(Walk(db, most=config.WALK_KEYS), total)


def randomkey(args: Args, db: int) -> Request:
    """RANDOMKEY: a key near a random place. Null only if there is none at all."""
    return _some_key(Walk(db, anywhere=True, shuffled=True), wraps=True)


def _some_key(walk: Walk, *, wraps: bool) -> Request:
    """The first key that is found. `wraps`: whether to begin anew behind the last one."""
    further = Walk(walk.db, most=config.WALK_KEYS, shuffled=True)

    def pick(page: Reply) -> Request:
        match page:
            case (bytes(after), ()) if after:
                return _some_key(further._replace(after=after), wraps=wraps)
            case (bytes(), ()) if wraps:
                return _some_key(further, wraps=False)
            case (bytes(), tuple(found)):
                return Known(found[0] if found else None)
            case _:
                return Known(page)

    return Then(walk, pick)
