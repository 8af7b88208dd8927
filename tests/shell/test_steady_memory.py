"""Clients that have left take no memory, and the soak tells growth from noise."""

from __future__ import annotations

import gc
import weakref
from random import Random

import pytest

from kvnode.fronts.common.desk import Desk
from kvnode.fronts.dynamodb.connection import HttpConnection, HttpDoor
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol import codec
from kvnode.protocol.messages import Hello
from tools.soak.samples import Sample, memory_growth


@pytest.mark.parametrize(
    "connect", [RedisConnection, MemcachedConnection, lambda n: HttpConnection(n, HttpDoor(b"n1"))]
)
def test_a_closed_connection_is_freed_without_the_cycle_collector(connect) -> None:
    gc.disable()
    try:
        desk = Desk(connect(1), Random(1), lambda *_: None)
        connection = weakref.ref(desk.connection)
        desk.close()
        del desk
        assert connection() is None
    finally:
        gc.enable()


@pytest.mark.parametrize(("role", "kept"), [(codec.CLIENT, False), (codec.NODE, True)])
def test_only_the_greetings_of_nodes_are_kept(role: int, kept: bool) -> None:
    prefix = codec.encode_greeting(codec.Greeting(codec.PROTOCOL_VERSION, 1, role, "a", 1))
    frame = bytes(next(codec.encode_batches(prefix, [Hello(1)])))
    decoder = codec.Decoder(Hello)
    first = decoder.read(frame).greeting

    decoder.forget_clients()

    assert (decoder.read(frame).greeting is first) == kept


@pytest.mark.parametrize("leak", [0, 3])
def test_the_soak_sees_a_leak_behind_the_warm_up_and_the_flushes(leak: int) -> None:
    samples = [Sample(s, min(s, 100) * 200 + s % 7 * 150 + leak * s, 50) for s in range(601)]
    assert memory_growth(samples) == pytest.approx(leak * 200 / 21_650, abs=0.002)
