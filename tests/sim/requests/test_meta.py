"""A native put carries the kind, the flags and the expiry of a value that is copied."""

from __future__ import annotations

import msgspec
import pytest

from kvnode.protocol.messages import Error, Failed, Got, Put, Written
from kvnode.protocol.types import DEFAULT, HASH, MODES, STRING, NodeId, decode_record, pack_meta
from kvnode.sim.world.world import World

FIELDS = msgspec.msgpack.encode({b"f": b"v"})


def put(world: World, mode: str, value: bytes | None, **more: int) -> object:
    """The reply to a put of the key `k`."""
    rid = world.asking.next_number()
    ask = Put(rid=rid, key=b"k", value=value, w=DEFAULT, mode=MODES[mode], timeout_ms=2000, **more)
    return world.wait(world.asking.call(b"c", NodeId("n1"), ask, frozenset())).result


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("meta", [pack_meta(HASH, 0, 0), pack_meta(STRING, 2**32 - 1, 3)])
def test_kind_flags_and_expiry_are_stored_as_given(mode: str, meta: int) -> None:
    world = World(seed=1)
    end = world.wall_ms + 77_777
    assert isinstance(put(world, mode, FIELDS, meta=meta, expires_at=end, ttl_ms=5), Written)
    got = world.wait(world.get("k", "n2", mode=mode)).result
    assert isinstance(got, Got)
    assert [(v.value, v.meta, v.expires_at) for v in decode_record(got.record)] == [
        (FIELDS, meta, end)
    ]


@pytest.mark.parametrize("mode", MODES)
def test_a_meta_that_no_value_can_have_is_refused(mode: str) -> None:
    world = World(seed=1)
    for value, meta in ((b"text", HASH), (b"\x80", HASH), (b"x", 2), (b"x", 1 << 42), (None, 256)):
        reply = put(world, mode, value, meta=meta)
        assert isinstance(reply, Failed) and reply.error == Error.INVALID, (value, meta)
    got = world.wait(world.get("k", "n1", mode=mode)).result
    assert isinstance(got, Got) and not (got.record and decode_record(got.record))
