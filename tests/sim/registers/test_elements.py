"""Windows of collections and changes of single elements, on simulated nodes with tiny pages."""

from __future__ import annotations

import os
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.paged.listplaces import fingerprint_of, locate, place_at
from kvnode.core.functions.paged.views import empty, extended
from kvnode.protocol import messages as m
from kvnode.protocol import requests
from kvnode.protocol.redis.elements import (
    CHANGE,
    WINDOW,
    Element,
    ElementSwap,
    ElementWindow,
    ListPlace,
    Swapped,
    WindowQuery,
    neighbours,
)
from kvnode.protocol.redis.kinds import LIST
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import DEFAULT, STRONG, decode_record
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask
from tests.harness.sim.guarding import RARE, world_of

TYPES = {
    "list": ("RPUSH k e{0}", "LRANGE k 0 -1", None),
    "set": ("SADD k e{0}", "SMISMEMBER k new " + " ".join(f"e{n}" for n in range(31)), None),
    "hash": ("HSET k e{0} v{0}", "HMGET k " + " ".join(f"e{n}" for n in range(31)), b"new"),
    "zset": ("ZADD k {0} e{0}", "ZRANGE k 0 -1 WITHSCORES", 0.5),
    "stream": ("XADD k {0}-0 f v{0}", "XRANGE k - +", (b"f", b"new")),
}


def world_with(kind: str, nodes: int = 3) -> World:
    world = world_of(nodes, replace(RARE, page_bytes=64, max_pair_bytes=100))
    ask(world, "n1", "MULTI", *map(TYPES[kind][0].format, range(1, 31)), "EXEC")
    return world


def call(world: World, argument: WindowQuery | ElementSwap) -> Any:
    name, form = (WINDOW, ElementWindow) if type(argument) is WindowQuery else (CHANGE, Swapped)
    step = KeyStep(b"k", name, (msgspec.msgpack.encode(argument),))
    (reply,) = msgspec.msgpack.decode(world.ask("n1", m.Transact(1, (step,), 0)).reply)
    return reply and msgspec.msgpack.decode(reply, type=form)


@pytest.mark.parametrize("kind", TYPES)
def test_a_change_happens_once_and_its_undo_brings_all_back(kind: str) -> None:
    world = world_with(kind)
    _, read, value = TYPES[kind]
    original = ask(world, "n3", read)
    for index in (0, 29, *Random(1).sample(range(30), 3)):
        window = call(world, WindowQuery(count=99))
        old = window.elements[index]
        following = WindowQuery(rank=index + 1, anchor=old, behind=True, count=2)
        assert call(world, following).elements == window.elements[index + 1 : index + 3]
        before, after = neighbours([each.name for each in window.elements], index, index + 1)
        place = ListPlace(index=index, length=30, before=before, after=after)
        for new in (None, Element(old.name if value else b"new", value)):
            swap = ElementSwap(kind=window.kind, old=old, new=new, place=place)
            done = call(world, swap)
            changed = call(world, WindowQuery(count=99))
            assert set(changed.elements) ^ set(window.elements) == {old, new} - {None}
            assert changed.fingerprint != window.fingerprint
            assert call(world, swap) is None
            undo = replace(swap, old=new, new=old, place=done.place)
            assert call(world, undo).length == 30
            assert call(world, undo) is None
            assert ask(world, "n3", read) == original


@pytest.mark.parametrize(
    ("seen", "index", "now", "found"),
    [
        ("abcdefg", 3, "cdefghi", 1),
        ("abcdefg", 3, "xyzabcd", 6),
        ("abcdefg", 3, "efgdhij", None),
        ("abcdefg", 3, "d", None),
        ("abc", 1, "xabcabc", None),
        ("aaaa", 2, "aaaa", 2),
        ("abab", 0, "ab", None),
        ("a", 0, "a", 0),
    ],
)
def test_a_moved_element_is_found_or_refused(
    seen: str, index: int, now: str, found: int | None
) -> None:
    old, new = (extended(empty(LIST), [*map(str.encode, text)]).trees[0] for text in (seen, now))
    place = place_at(old, index, 1, has_twin=seen.count(seen[index]) > 1)
    place = replace(place, fingerprint=fingerprint_of(old))
    assert locate(new, place, [seen[index].encode()], 100) == found


def test_an_element_beyond_reach_is_not_found() -> None:
    reach = config.LIST_REACH_MAX
    jobs = [b"%d" % number for number in range(3 * reach)]
    seen, near, far = (
        extended(empty(LIST), jobs[popped:][: reach + 9]).trees[0]
        for popped in (0, reach, reach + 1)
    )
    place = place_at(seen, reach + 5, 1)
    assert [locate(now, place, [jobs[reach + 5]], reach) for now in (near, far)] == [5, None]


@pytest.mark.parametrize("seed", range(int(os.environ.get("PAGED_SEEDS", "1"))))
@pytest.mark.parametrize("kind", TYPES)
def test_damaged_arguments_are_answered_and_leave_a_collection(kind: str, seed: int) -> None:
    world, rng = world_with(kind, 1), Random(seed)
    for _ in range(40):
        window = call(world, WindowQuery(count=99))
        assert len(window.elements) == window.length
        old, index = rng.choice(window.elements), rng.randrange(40)
        place = ListPlace(index=index, length=window.length)
        for name, argument in (
            (WINDOW, WindowQuery(rank=index, anchor=old, place=place, before=3, count=3)),
            (CHANGE, ElementSwap(kind=window.kind, old=old, new=old, place=place)),
        ):
            packed = bytearray(msgspec.msgpack.encode(argument))
            packed[rng.randrange(len(packed))] = rng.randrange(256)
            request = m.Transact(1, (KeyStep(b"k", name, (bytes(packed),)),), 0)
            assert isinstance(world.ask("n1", request), m.Written), f"seed {seed}"


def test_a_get_has_as_much_detail_as_it_asks_for() -> None:
    world = world_with("list", 5)
    ask(world, "n1", "XADD s 1-1 f v", "SET t text")

    def got(via: str, key: bytes, detail: int) -> bytes:
        reply = world.ask(via, m.Get(1, key, DEFAULT, STRONG, 0, detail=detail))
        return decode_record(reply.record)[0].value

    for via in world.nodes:
        assert got(via, b"k", requests.PAGED_DESCRIBED).startswith(b"list of 30 elements")
        assert got(via, b"s", requests.WHOLE_OR_DESCRIBED).startswith(b"stream of 1 entry")
        assert got(via, b"k", requests.WHOLE_OR_DESCRIBED).endswith(b"e30")
        assert got(via, b"k", requests.NO_VALUES) == got(via, b"t", requests.NO_VALUES) == b""
        assert got(via, b"t", requests.WHOLE) == b"text"


def test_a_scan_for_keys_has_no_values() -> None:
    world = world_with("list", 5)
    ask(world, "n1", "XADD s 1-1 f v", "SET t text", "SET u text", "DEL u")
    for via in world.nodes:
        page = world.ask(via, m.Scan(1, b"", b"", 9, DEFAULT, 0, keys_only=True))
        assert isinstance(page, m.Scanned), page
        values = {row.key: decode_record(row.record)[0].value for row in page.rows}
        assert values == {b"k": b"", b"s": b"", b"t": b"", b"u": None}
