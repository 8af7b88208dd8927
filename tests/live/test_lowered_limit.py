"""After `max_pair_bytes` is lowered, a large value takes every write that does not enlarge it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import NamedTuple

import pytest
import redis
from pymemcache.client.base import Client as Memcached
from pymemcache.exceptions import MemcacheServerError

from kvctl import Client, Invalid
from tools.live.procs import Cluster, free_ports

MODES = "eventual", "quorum", "strong"
JOB, LONG_KEY = b"j" * 100, "k" * 600
ROTATE = "local job = redis.call('LPOP', KEYS[1]) redis.call('RPUSH', KEYS[1], job) return job"
POPS = {
    "lpop": lambda r, key: r.lpop(key),
    "blpop": lambda r, key: r.blpop([key], 5)[1],
    "lmove": lambda r, key: r.lmove(key, "a"),
    "multi": lambda r, key: r.pipeline().lpop(key).incr("z").execute()[0],
    "script": lambda r, key: r.eval(ROTATE, 1, key),
    "both": lambda r, key: r.pipeline().lpop(key).eval(ROTATE, 1, key).execute()[1],
}


class Clients(NamedTuple):
    kv: Client
    server: redis.Redis
    cache: Memcached


@pytest.fixture(scope="module")
def lowered(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clients]:
    """A node with values of 5,000 bytes, and a limit of 500."""
    home = tmp_path_factory.mktemp("lowered")
    settings = home / "node.toml"
    settings.write_text("")
    at_redis, at_memcached = (f"127.0.0.1:{port}" for port in free_ports(2))
    flags = "-n", "1", "--config", str(settings), "--redis", at_redis, "--memcached", at_memcached
    with Cluster(home, 1, *flags) as nodes:
        with nodes.client(10) as kv, redis.from_url(f"redis://{at_redis}") as server:
            for key in POPS:
                server.rpush(key, *[JOB] * 50)
            server.set("cached", bytes(5_000))
            for mode in MODES:
                kv.put(mode, bytes(5_000), mode=mode)
                kv.put(mode + LONG_KEY, b"v", mode=mode)
        nodes.stop("n1")
        settings.write_text("max_pair_bytes = 500")
        nodes.start("n1")
        nodes.wait_up(sure=True)
        cache = Memcached(at_memcached, default_noreply=False)
        with nodes.client(10) as kv, server, closing(cache):
            yield Clients(kv, server, cache)


@pytest.mark.parametrize("kind", POPS)
def test_a_queue_drains_and_takes_no_large_element(lowered: Clients, kind: str) -> None:
    assert POPS[kind](lowered.server, kind) == JOB
    assert lowered.server.expire(kind, 1_000)
    with pytest.raises(redis.ResponseError, match="500 bytes"):
        lowered.server.rpush(kind, "x" * 501)
    with pytest.raises(redis.ResponseError, match="500 bytes"):
        lowered.server.eval("return redis.call('RPUSH', KEYS[1], ('x'):rep(501))", 1, kind)


@pytest.mark.parametrize("mode", MODES)
def test_a_put_may_keep_or_reduce_the_size(lowered: Clients, mode: str) -> None:
    kv = lowered.kv
    kv.put(mode, b"a" * 5_000, mode=mode)
    kv.put(mode, b"b" * 4_000)
    lowered.server.set(mode, b"c" * 3_000)
    for key in (mode, "new"):
        with pytest.raises(Invalid, match="the limit is 500") as refused:
            kv.put(key, bytes(3_001), mode=mode)
        assert "raise that limit" in refused.value.hint
    assert kv.get(mode).value == b"c" * 3_000
    kv.delete(mode + LONG_KEY, mode=mode)
    assert not kv.exists(mode + LONG_KEY)


def test_so_may_a_memcached_set(lowered: Clients) -> None:
    cache = lowered.cache
    assert cache.touch("cached", 1_000)
    assert cache.set("cached", b"a" * 4_000)
    assert cache.get("cached") == b"a" * 4_000
    with pytest.raises(MemcacheServerError, match="too large"):
        cache.set("cached", bytes(4_001))
    assert cache.get("cached") is None
