"""The migration of data directories of formats 1 and 2, which have no databases.

Promises: every record, register and hint whose key begins with `MARK` gets the header of database 0,
all in one commit. Never: does that twice, or to a directory that was made with databases.
"""

from __future__ import annotations

import selectors

from kvnode import config
from kvnode.core.values.order import span_after
from kvnode.core.values.store import GONE, HOLE, Aside, Unreadable, each_row
from kvnode.core.values.versions import merge_held
from kvnode.protocol.redis.databases import MARK, stored_key
from kvnode.shell.store import WAY_OUT, Engine, StoreFailed

ESCAPED = "escaped"
"""The fact that is committed together with the new keys."""
DAMAGED = f"a key that this version must store under another name is damaged. {WAY_OUT}"
BELOW_MARK = b"\xff\xff"


def escape_keys(engine: Engine) -> bool:
    """Give such keys their header, and wait for the commit. False if there was nothing to do; otherwise
    the engine has used a turn, and must be opened anew. Raises `StoreFailed`.
    """
    if engine.fact(ESCAPED):
        return False
    span = span_after(BELOW_MARK, MARK)
    try:
        blobs = dict(each_row(engine, span, config.SCAN_PAGE_MAX, registers=False))
        registers = dict(each_row(engine, span, config.SCAN_PAGE_MAX, registers=True))
        for key in [key for key, register in registers.items() if register == HOLE]:
            engine.register(key)  # raises if it is damaged, and not stored as a hole
    except Unreadable as error:
        raise StoreFailed(DAMAGED) from error
    if HOLE in blobs.values():
        raise StoreFailed(DAMAGED)
    records = {key: merge_held(None, blob) for key, blob in blobs.items()}
    hints = {of: hint for of, hint in engine.hints().items() if of[1] >= MARK and hint is not None}
    if not (records or registers or hints):
        return False
    # The new name of one key may be the old name of another, so the removals come first.
    writes = dict.fromkeys(records, GONE) | {stored_key(0, k): v for k, v in records.items()}
    aside = Aside(
        hints=dict.fromkeys(hints) | {(o, stored_key(0, k)): v for (o, k), v in hints.items()},
        facts={ESCAPED: b"1"},
        registers=dict.fromkeys(registers, b"")
        | {stored_key(0, k): v for k, v in registers.items()},
    )
    engine.submit(1, writes, aside)
    with selectors.DefaultSelector() as selector:
        selector.register(engine, selectors.EVENT_READ)
        while engine.durable() < 1:
            selector.select(1.0)
    return True
