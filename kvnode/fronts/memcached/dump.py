"""`stats cachedump`, by which PHP's `getAllKeys` lists keys: all of them stand in slab class 1.

Promises: it lists only what a memcached client can ask for. Never: shows one moment, or more than
`CACHEDUMP_BYTES_MAX`, where memcached stops, too.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import Refused
from kvnode.fronts.common.asking import Known, Request, Then, Walk
from kvnode.fronts.memcached.functions import unsigned

SLAB_CLASSES = 64
NO_CLASS = Problem("CLIENT_ERROR Illegal slab id")
TOO_FEW_WORDS = Problem("CLIENT_ERROR bad command line")
_KEY = re.compile(rb"[^\x00- \x7f]{1,%d}" % config.MEMCACHED_KEY_MAX)


def cachedump(words: Sequence[bytes], db: int = 0) -> Request:
    """The request for the words behind `cachedump`: a slab class, and how many keys; 0 for all."""
    if len(words) < 2:
        return Known(TOO_FEW_WORDS)
    try:
        slab_class, limit = unsigned(words[0]), unsigned(words[1])
    except Refused as refused:
        return Known(refused.problem)
    if slab_class != 1:
        return Known(b"END" if slab_class < SLAB_CLASSES else NO_CLASS)
    walk = Walk(db, most=config.WALK_KEYS, kind=b"string", details=True)
    lines, listed = bytearray(), 0

    def take(page: Reply) -> Request:
        nonlocal listed
        match page:
            case (bytes(after), tuple(rows)):
                for line in filter(None, map(_item, rows)):
                    if len(lines) + len(line) > config.CACHEDUMP_BYTES_MAX or 0 < limit == listed:
                        return Known(bytes(lines + b"END"))
                    lines.extend(line)
                    listed += 1
                if after:
                    return Then(walk._replace(after=after), take)
                return Known(bytes(lines + b"END"))
            case _:
                return Known(page)

    return Then(walk, take)


def _item(row: Reply) -> bytes:
    match row:
        case (bytes(key), int(expires_at), int(size)) if _KEY.fullmatch(key):
            return b"ITEM %b [%d b; %d s]\r\n" % (key, size, expires_at // 1000)
        case _:
            return b""
