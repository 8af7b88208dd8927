"""A cache on a real node: its commands, both ports, and its figures."""

from __future__ import annotations

import json

import pymemcache
import redis

from kvctl.facts.health import reports_of
from kvctl.testing import cluster
from tools.live.watching import eventually


def test_a_cache_is_declared_used_and_removed(kvctl) -> None:
    with cluster(1) as running:
        at = "--connect", running.node("n1").address
        cache = redis.from_url(running.redis_url + "?db=15")
        memcached = pymemcache.Client(running.memcached_address, default_noreply=False)
        memcached.set("kept", b"1")
        cache.set("old", "1")

        assert b"holds keys" in kvctl("cache", "set", "15", "4MB", *at).err
        assert b"not a cache" in kvctl("cache", "unset", "15", *at).err
        assert kvctl("cache", "set", "15", "4MB", "--memcached", "--yes", *at).code == 0
        assert memcached.get_many(["old", "kept"]) == {"old": b"1"}
        with running.client() as client:
            # Until the node has counted the keys that were there, new ones have no order among them.
            assert eventually(lambda: reports_of(client.admin.status())[0].caches[0].keys == 1)
        for number in range(4):
            memcached.set(f"page{number}", bytes(990_000))
        assert eventually(lambda: cache.info()["evicted_keys"] == 2)

        assert sorted(cache.keys()) == [b"page1", b"page2", b"page3"]
        stats = memcached.stats()
        assert (stats[b"evictions"], stats[b"limit_maxbytes"]) == (2, 4_000_000)
        with running.client() as client:
            (report,) = reports_of(client.admin.status())
        assert report.counters["hits_memcached"] == report.counters["misses_memcached"] == 1
        assert kvctl("cache", "unset", "15", *at).code == 0
        assert memcached.get("kept") == b"1"
        cache.close()
        memcached.close()


def test_up_declares_a_cache_and_a_removal_needs_every_member(kvctl) -> None:
    for flag in ("15", "16=64MB", "15=1KB", "15=much"):
        assert kvctl("up", "--cache", flag).code == 2
    kvctl.up(3, "--cache", "15=64MB")
    assert kvctl("fault", "kill", "n3", "--yes").code == 0

    assert b"needs all" in kvctl("cache", "unset", "15").err

    (cache,) = json.loads(kvctl("cache", "ls", "--json").out)["caches"]
    assert (cache["db"], cache["budget_bytes"], cache["memcached"]) == (15, 64_000_000, True)
