"""Stored keys: no two keys of any databases collide, and each keeps its order and its slot."""

from __future__ import annotations

from random import Random

from kvnode import config
from kvnode.protocol.redis.databases import (
    HEADERS,
    MARK,
    STORED,
    key_problem,
    split_key,
    stored_key,
)
from kvnode.protocol.ring import hash_slot

PIECES = (*HEADERS, MARK, MARK, b"\xff", b"\0", b"\x01", b"{", b"}", b"a", b"{tag}")


def pairs(seed: int) -> list[tuple[int, bytes]]:
    """Databases and keys, of which many look like stored keys."""
    draw = Random(seed)
    keys = {b"".join(draw.choices(PIECES, k=draw.randint(1, 3))) for _ in range(300)}
    return sorted((db, key) for db in range(config.DATABASES) for key in keys)


def test_a_stored_key_tells_its_database_and_key_and_has_their_order_and_slot() -> None:
    given = pairs(1)
    stored = [stored_key(*pair) for pair in given]

    assert list(map(split_key, stored)) == given
    assert stored == sorted(stored)
    assert list(map(hash_slot, stored)) == [hash_slot(key) for _, key in given]
    assert not any(key_problem(STORED, key) for key in stored)


def test_the_stored_form_stays() -> None:
    """Data directories have it."""
    assert stored_key(0, b"cart:1") == b"cart:1"
    assert stored_key(0, b"\xff\xff\xfe") == b"\xff\xff\xfe"
    assert stored_key(0, b"\xff\xff\xff") == b"\xff\xff\xff\x00\x87\x3f\xff\xff\xff"
    assert stored_key(15, b"a") == b"\xff\xff\xff\x0f\x76\xd0a"


def test_what_no_key_is_stored_as_is_refused() -> None:
    for key in (MARK, MARK + b"\x10abc", HEADERS[0] + b"a", HEADERS[3], b"k" * 1025):
        assert key_problem(STORED, key), key
    assert not key_problem(STORED, stored_key(3, b"k" * 1024))
