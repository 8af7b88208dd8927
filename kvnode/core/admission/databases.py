"""Requests of clients, with stored keys in place of their database and keys.

Promises: every request about keys passes here once, as it enters the node. So no mechanism knows of
databases, but for the scanner, whose pages have keys. Never: touches what a member has sent.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.messages import Explain, Failed, Get, Put, Scan, Transact
from kvnode.protocol.redis.databases import (
    MARK,
    STORED,
    TABLES_HEADER,
    are_usual,
    key_problem,
    stored_key,
)
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import Address

ABOUT_KEYS = frozenset((Get, Put, Explain, Scan, Transact))
AboutKeys = Get | Put | Explain | Scan | Transact


def are_stored_keys(requests: Sequence[Get | Put]) -> bool:
    """Whether `with_stored_keys` leaves all of these as they are."""
    keys = [request.key for request in requests]
    return are_usual(keys) and max({request.db for request in requests}) <= 0


def with_stored_keys(local: Local, client: Address, ask: AboutKeys) -> AboutKeys | None:
    """A request as the mechanisms take it. None if one of its keys is none: the client is told so."""
    if type(ask) is Transact:
        keys = ask.keys
    elif type(ask) is Scan:
        keys = [key for key in (ask.after, ask.prefix) if len(key) > config.KEY_BYTES_MAX]
    elif ask.db <= 0 and ask.key < MARK and len(ask.key) <= config.KEY_BYTES_MAX:
        return ask
    else:
        keys = [ask.key]
    db = ask.db
    if db <= 0 and are_usual(keys):
        return ask
    for key in keys:
        problem = key_problem(db, key)
        if isinstance(ask, Put | Transact) and stored_key(db, key).startswith(TABLES_HEADER):
            problem = causes.TABLE_KEY()
        if problem:
            local.outbox.send(client, Failed.of(problem, ask.rid, local.routes.epoch))
            return None
    if db == STORED or isinstance(ask, Scan):
        return ask
    if not isinstance(ask, Transact):
        return replace(ask, key=stored_key(db, ask.key), db=STORED)
    ask = ask.with_steps()
    steps = [
        KeyStep(stored_key(db, s.key), s.function, s.args, tuple(stored_key(db, k) for k in s.more))
        for s in ask.steps
    ]
    watched = {stored_key(db, key): token for key, token in ask.watched.items()}
    return replace(ask, steps=tuple(steps), watched=watched, db=STORED)
