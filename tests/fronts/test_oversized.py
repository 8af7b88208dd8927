"""A write that is refused for its size is never the operator's secret, whatever its library does."""

from __future__ import annotations

import socket
from urllib.request import ProxyHandler, build_opener

import pytest
import redis

from kvctl.local.cluster import MEMCACHED_PORTS, REDIS_PORTS
from kvnode import config
from kvnode.fronts.common.oversized import Oversized, prefix_of
from tests.conftest import eventually
from tools.live.procs import free_ports

LARGE = b"x" * 20_000


def test_refusals_at_both_doors_reach_the_log_check_and_the_metrics(kvctl) -> None:
    (metrics,) = free_ports(1)
    kvctl.up(1, "--fronts", "--metrics", str(metrics))
    port = int(kvctl("node", "ls", "-o", "{address}").text.split(":")[1])
    with redis.Redis(port=port + REDIS_PORTS, socket_timeout=60) as door:
        for transaction in (False, True):
            pipeline = door.pipeline(transaction)
            pipeline.set("a", 1).set("page:secret", LARGE).set("b", 1).set("c", 1)
            with pytest.raises(redis.ResponseError, match="string exceeds"):
                pipeline.execute()
        with pytest.raises(redis.ResponseError, match=r"sorted set exceeds .* 10000 bytes"):
            door.zadd("tag:secret", {LARGE: 1})
        assert (
            door.eval("redis.pcall('set', KEYS[1], ARGV[1]) return 1", 1, "lua:secret", LARGE) == 1
        )
        door.execute_command("KV.MODE", "eventual")
        with pytest.raises(redis.ResponseError, match="max_pair_bytes"):
            door.set("page:other", LARGE)
    with socket.create_connection(("127.0.0.1", port + MEMCACHED_PORTS), 60) as cache:
        cache.sendall(b"set page:secret 0 0 %d noreply\r\n%b\r\nversion\r\n" % (len(LARGE), LARGE))
        assert cache.recv(999)

    (found,) = (r for r in kvctl("check", "-o", "json").json["rules"] if r["rule"] == "sizes")
    assert found["state"] == "WARN" and "--max-pair 1MB" in found["next"]
    assert found["detail"].startswith("max_pair_bytes has refused 6 writes: page:* (4), ")
    assert "tag:* (1)" in found["detail"] and "lua:* (1)" in found["detail"]
    scraped = build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{metrics}/metrics").read()
    assert b"kvnode_oversized_writes_total 6.0" in scraped
    log = kvctl.home / "clusters/local/n1/log"
    assert eventually(lambda: log.read_text().count("write_too_large") == 3)
    assert "secret" not in log.read_text() and log.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    ("key", "prefix"),
    [(b"user:1:cart", b"user:"), (b":1:views.x", b":1:"), (b"views/a", b"views/"), (b"a" * 40 + b":", b"aaaa")],
)  # fmt: skip
def test_a_prefix_ends_with_the_first_separator_behind_a_word(key, prefix) -> None:
    assert prefix_of(key) == prefix


def test_any_number_of_refusals_takes_few_lines_and_is_forgotten_in_an_hour() -> None:
    oversized = Oversized()
    oversized.wall = 10**12
    for number in range(1_000):
        oversized.note(b"%d:key" % (number % 100))
    assert len(oversized.warnings) == len(oversized.views()) == config.OVERSIZED_PREFIXES_MAX
    oversized.wall += config.OVERSIZED_LATELY_MS
    assert (oversized.views(), oversized.total) == ((), 1_000)
