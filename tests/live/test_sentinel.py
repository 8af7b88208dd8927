"""redis-py, configured as the manual says, goes on when the node that the Sentinel ports name fails."""

from __future__ import annotations

import socket
import subprocess
import sys
from contextlib import suppress
from urllib.request import urlopen

import pytest
import redis
from redis.sentinel import Sentinel

from kvctl.local.spec import DOOR_PORTS, SENTINEL_PORTS
from kvctl.testing import cluster
from tests.conftest import eventually
from tests.failover.manual import block_of
from tests.harness.cases import later
from tests.harness.fronts.certificates import certificate, needs_openssl
from tools.live.procs import free_ports

FAULTS = ("stop", "kill", "pause", "partition")


def writes(client, value):
    with suppress(redis.RedisError):
        return client.set("k", value)
    return False


def test_the_fixture_hears_the_ports_on_both_sides_of_a_partition():
    with cluster(3, sentinel=True) as running:
        running.partition(named := running.named_node())
        others = set(running.nodes) - {named}
        assert eventually(lambda: running.named_node() in others)


@pytest.mark.parametrize(
    ("nodes", "faults"), [(3, ("pause", "kill")), *later((3, FAULTS), (5, FAULTS))]
)
def test_writes_go_on_and_none_that_was_given_up_replaces_a_later_one(nodes, faults):
    with cluster(nodes, sentinel=True) as running:
        manual = {}
        exec(block_of("redis-py", running.sentinels)[1], manual)
        with manual["client"] as client:
            for fault in faults:
                assert eventually(lambda: writes(client, "before"))
                getattr(running, fault)(named := running.named_node())
                writes(client, "given up")
                assert eventually(lambda: writes(client, fault))  # noqa: B023
                running.heal()
                assert running.named_node() in set(running.nodes) - {named}
                with redis.from_url(running.node(named).redis_url) as returned:
                    assert returned.get("k") == fault.encode()


def up(kvctl, *flags):
    """Three nodes with all ports. Returns their Sentinel ports, and the metrics port of n1."""
    base = free_ports(3, in_a_row=True, beside=(*DOOR_PORTS, SENTINEL_PORTS, 5_000))[0]
    ports = "--sentinel", str(base + SENTINEL_PORTS), "--metrics", str(base + 5_000)
    ran = kvctl("up", "--nodes", "3", "-q", "16", "--base-port", str(base), *ports, *flags)
    assert ran.code == 0, ran.errors
    return [("127.0.0.1", base + SENTINEL_PORTS + n) for n in range(3)], base + 5_000


def sentinel_rule(kvctl):
    return next(
        line for line in kvctl("check", "-o", "table").text.splitlines() if "Sentinel" in line
    )


def test_status_check_and_the_metrics_tell_who_is_named(kvctl):
    _, metrics = up(kvctl)
    doors = [door for node in kvctl("status", "-o", "json").json["nodes"] for door in node["doors"]]
    (named,) = {door["named"] for door in doors if door["protocol"] == "sentinel"}
    assert f"all Sentinel ports name {named}" in kvctl("status", "-o", "table").text
    with urlopen(f"http://127.0.0.1:{metrics}/metrics") as response:
        assert f'kvnode_sentinel_named{{named="{named}"}} 1' in response.read().decode()

    assert kvctl("fault", "partition", "n3", "n1,n2", "--yes").code == 0
    assert eventually(lambda: "nobody is named by the Sentinel of n3" in sentinel_rule(kvctl))


@needs_openssl
@pytest.mark.slow
def test_the_same_on_a_secured_cluster_for_an_identity_with_a_scope(kvctl, tmp_path):
    server = certificate(tmp_path, "server")
    sentinels, _ = up(kvctl, "--secure", "--tls-cert", server.cert, "--tls-key", server.key)
    ran = kvctl(
        "auth", "new", "shop", "--role", "write", "--password", "--databases", "0", "-o", "json"
    )
    assert ran.code == 0, ran.errors
    password = (kvctl.home / "clusters/local/keys/shop.password").read_text().strip()
    tls = {
        "ssl": True,
        "ssl_ca_certs": server.cert,
        "socket_timeout": 1,
        "socket_connect_timeout": 1,
    }
    options = {"username": "shop", "password": password, **tls}
    sentinel = Sentinel(sentinels, sentinel_kwargs=options, **options)

    with pytest.raises(redis.AuthenticationError):
        redis.Redis(*sentinels[0], retry=None, **tls).sentinel_masters()
    with socket.create_connection(sentinels[0], 30) as plain, suppress(ConnectionResetError):
        plain.sendall(b"SENTINEL MASTERS\r\n")
        assert b"mymaster" not in plain.recv(1_000)
    with sentinel.master_for("mymaster") as client:
        for fault in FAULTS:
            assert eventually(lambda: writes(client, "before"))
            port = client.connection_pool.master_address[1]
            named = f"n{port - sentinels[0][1] + SENTINEL_PORTS - DOOR_PORTS[0] + 1}"
            others = ",".join(sorted({"n1", "n2", "n3"} - {named}))
            sides = (others,) if fault == "partition" else ()
            ran = kvctl("fault", fault, named, *sides, "--yes")
            assert ran.code == 0, ran.errors
            assert eventually(lambda: writes(client, fault))  # noqa: B023
            assert client.connection_pool.master_address[1] != port
            assert kvctl("fault", "heal", "--all").code == 0
            if fault in ("stop", "kill"):
                kvctl("node", "start", named)
            assert eventually(lambda: "all Sentinel ports name n" in sentinel_rule(kvctl))
            assert client.get("k") == fault.encode()


@pytest.mark.parametrize(
    ("flags", "code", "words"),
    [
        ("--sentinel 127.0.0.1:2", 2, "needs --redis"),
        ("--redis 127.0.0.1:3 --sentinel 0.0.0.0:2", 8, "no credentials"),
        *later(
            ("--advertise-sentinel 127.0.0.1:2", 2, "needs --sentinel"),
            (
                "--advertise kv1:1 --redis 127.0.0.1:3 --sentinel 127.0.0.1:2",
                2,
                "only this machine",
            ),
        ),
    ],
)
def test_a_node_refuses_a_port_that_is_useless_or_unprotected(flags, code, words):
    line = f"-m kvnode run --name n1 --listen 127.0.0.1:1 --engine memory {flags}"
    ran = subprocess.run(
        [sys.executable, *line.split()], capture_output=True, text=True, timeout=60
    )
    assert ran.returncode == code and words in ran.stderr, ran.stderr
