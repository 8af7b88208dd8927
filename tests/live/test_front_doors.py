"""Rude and hasty clients at the front doors of real nodes, and the flags that open the doors."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
import redis

from tests.conftest import Kvctl, eventually
from tests.harness.fronts.redis_server import pack_command
from tests.suites import pymemcache_py
from tests.suites.servers import HOST, Nodes, three_nodes
from tools.live.procs import free_ports

NESTED = b"-ERR Protocol error: expected '$', got '*'\r\n"


@pytest.fixture(scope="module")
def doors() -> Iterator[dict[str, int]]:
    """Protocol -> the port of the first of three nodes."""
    with three_nodes("-q", "16") as nodes:
        yield {protocol: nodes.ports(protocol)[0] for protocol in ("redis", "memcached")}


def told(port: int, data: bytes, *, ends: bool = True) -> bytes:
    """All that a node answers until it hangs up. `ends`: the client closes its side first, as `nc` does."""
    with socket.create_connection((HOST, port), 60) as client, client.makefile("rb") as replies:
        client.sendall(data)
        if ends:
            client.shutdown(socket.SHUT_WR)
        return replies.read()


def test_what_a_client_sent_before_it_left_is_carried_out(doors: dict[str, int]) -> None:
    """Libraries of memcached send with `noreply`, and close at the end of a web request."""
    with socket.create_connection((HOST, doors["memcached"])) as client:
        client.sendall(b"set n 0 0 1 noreply\r\n1\r\n" + b"incr n 1 noreply\r\n" * 5)
    assert eventually(lambda: told(doors["redis"], b"GET n\r\n") == b"$1\r\n6\r\n")


@pytest.mark.parametrize(
    ("protocol", "data", "reply"),
    [
        (
            "redis",
            b"*2\r\n$3\r\nGET\r\n$67108864\r\n",
            b"-ERR Protocol error: invalid bulk length: key and value may never have more than "
            b"1000000 bytes (max_pair_bytes; kvctl up --max-pair)\r\n",
        ),
        ("redis", b"*1\r\n*1\r\n$4\r\nPING\r\n", NESTED),
        ("redis", b"*1\r\n*1\r\n_\r\n", NESTED),
        ("redis", b"POST / HTTP/1.1\r\nHost: x\r\n\r\nSET evil 1\r\n", b""),
        ("memcached", b"POST / HTTP/1.1\r\nHost: x\r\n\r\nset evil 0 0 1\r\n1\r\n", b""),
        (
            "memcached",
            b"\x80\x09\0\0" + bytes(20),
            b"\x81\x09\0\0\0\0\0\4\0\0\0\x11" + bytes(12) + b"Invalid arguments",
        ),
    ],
)
def test_what_is_no_command_ends_the_connection(
    doors: dict[str, int], protocol: str, data: bytes, reply: bytes
) -> None:
    """Nothing behind it is carried out, and the node serves on."""
    assert told(doors[protocol], data, ends=False) == reply
    assert told(doors["redis"], b"EXISTS evil\r\n") == b":0\r\n"


def test_what_cannot_be_stored_is_refused_and_the_connection_goes_on(doors: dict[str, int]) -> None:
    """A key may have any bytes, but no more than 1,024."""
    key = bytes(range(256)) * 4
    sets = [(b"SET", key, b"1"), (b"SET", key + b"x", b"2"), (b"SET", key, bytes(1_000_000))]
    assert told(doors["redis"], b"".join(map(pack_command, [*sets, (b"GET", key)]))) == (
        b"+OK\r\n-ERR a key has 1 to 1024 bytes here, this one has 1025\r\n"
        b"-ERR string exceeds maximum allowed size: key and value may have 1000000 bytes "
        b"(max_pair_bytes; kvctl up --max-pair)\r\n$1\r\n1\r\n"
    )


def test_clients_that_fall_silent_or_are_killed_leave_nothing(doors: dict[str, int]) -> None:
    """Each stops in the middle of a command. Others are served meanwhile."""
    with ExitStack() as clients:
        for _ in range(200):
            client = clients.enter_context(socket.create_connection((HOST, doors["redis"]), 60))
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.sendall(b"GET a\r\n*3\r\n$3\r\nSET\r\n$4\r\nhalf\r\n$2\r\n1")
        assert told(doors["redis"], b"PING\r\n") == b"+PONG\r\n"
    assert eventually(lambda: b"connected_clients:1\r" in told(doors["redis"], b"INFO\r\n"))
    assert told(doors["redis"], b"EXISTS half\r\n") == b":0\r\n"


def test_one_client_with_many_keys_is_no_overload(doors: dict[str, int]) -> None:
    """Its requests take turns."""
    keys = [b"many:%d" % number for number in range(6_000)]
    assert told(doors["redis"], pack_command([b"EXISTS", *keys])) == b":0\r\n"


def test_tools_are_told_of_clients_and_of_the_node(doors: dict[str, int]) -> None:
    """CLIENT LIST knows its filters, and the figures can be reset."""
    with redis.Redis(HOST, doors["redis"]) as client:
        (own,) = client.client_list(client_id=[str(client.client_id())])
        assert own["lib-name"] == "redis-py"
        assert client.client_list("pubsub") == []
        client.get("a")
        assert client.config_resetstat()
        assert client.info()["total_commands_processed"] == 1
        assert client.info()["used_cpu_user"] > 0
    assert b"STAT item_size_max 1000000\r\n" in told(doors["memcached"], b"stats settings\r\n")


def test_info_counts_what_there_is(doors: dict[str, int]) -> None:
    """Keys that have expired are left out, and reads are hits or misses."""
    with redis.Redis(HOST, doors["redis"], db=9) as client:
        client.mset({"a": 1, "b": 2, "c": 3})
        client.expire("a", 100_000)
        client.pexpire("b", 1)
        assert eventually(lambda: client.info("keyspace")["db9"]["keys"] == 2)
        size = client.info("keyspace")["db9"]
        assert size["expires"] == 1
        assert 90_000_000 < size["avg_ttl"] <= 100_001_000
        client.config_resetstat()
        assert (client.get("a"), client.mget("a", "x", "y")) == (b"1", [b"1", None, None])
        client.hset("h", "f", "v")
        assert (client.hget("h", "f"), client.hgetall("x"), client.ttl("x")) == (b"v", {}, -2)
        assert client.exists("h", "x") == 1
        stats = client.info("stats")
        assert (stats["keyspace_hits"], stats["keyspace_misses"]) == (4, 5)
        assert (client.memory_usage("c"), client.client_info()["db"]) == (2, 9)


def test_the_tests_of_pymemcache_pass(doors: dict[str, int]) -> None:
    """All but the one that sets a limit for eviction."""
    outcomes = pymemcache_py.outcomes(doors["memcached"])
    assert len(outcomes) >= 100
    assert not {name: why for name, why in outcomes.items() if why and "test_misc" not in name}


def test_up_sets_the_pair_limit_and_allows_flushes(kvctl: Kvctl) -> None:
    """Later starts keep both. The errors name the flags."""
    base, port = free_ports(2)
    large = pack_command([b"SET", b"k", bytes(20_000)]) + b"FLUSHDB\r\n"
    assert kvctl("up", "--max-pair", "2MB").code == 2
    Nodes(kvctl).do(f"up --nodes 1 --base-port {base} --redis {port} --no-memcached --no-dynamodb")
    too_large, no_flush = told(port, large).splitlines()
    assert b"10000 bytes (max_pair_bytes; kvctl up --max-pair)" in too_large
    assert b"--allow-flush" in no_flush
    assert "kvctl down, then" in kvctl("up", "--max-pair", "1MB").errors
    for line in ("down", "up --max-pair 1MB --allow-flush", "down", "up"):
        Nodes(kvctl).do(line)
    assert told(port, large) == b"+OK\r\n+OK\r\n"


def test_up_opens_the_doors_that_its_flags_name(kvctl: Kvctl) -> None:
    """Each start may choose anew, and what it does not name stays."""
    base, first, second = free_ports(3)
    up = ("up", "--nodes", "1", "--base-port", str(base), "--no-dynamodb")
    assert "twice" in kvctl(*up, "--redis", str(base), "--no-memcached").errors
    assert "flag disables" in kvctl(*up, "--redis", str(first), "--no-redis").errors
    assert f"redis-cli -p {first}" in kvctl(*up, "--redis", str(first), "--no-memcached").errors
    assert told(first, b"SET a 1\r\n") == b"+OK\r\n"
    assert kvctl("up", "--no-redis").code, "it runs with that door"
    Nodes(kvctl).do("down")
    assert "redis-cli" not in kvctl("up", "--no-redis", "--memcached", str(second)).errors
    assert told(second, b"get a\r\n") == b"VALUE a 0 1\r\n1\r\nEND\r\n"
    with pytest.raises(ConnectionRefusedError):
        told(first, b"PING\r\n")
