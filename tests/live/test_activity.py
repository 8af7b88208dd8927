"""`kvctl activity` and SLOWLOG on real nodes, with clients of all four protocols."""

from __future__ import annotations

import socket
from contextlib import closing
from random import Random

import boto3
import pytest
import redis
from botocore.config import Config

from kvctl import Client
from tests.conftest import Kvctl

REQUESTS = 1_000


def port_of(kvctl, protocol):
    doors = kvctl("status", "-o", "json").json["nodes"][0]["doors"]
    return next(int(d["address"].rpartition(":")[2]) for d in doors if d["protocol"] == protocol)


@pytest.fixture(params=["native", "redis", "memcached", "dynamodb"])
def speaking(request, kvctl):
    """A protocol, and how its client reads and writes a key."""
    started, protocol = kvctl.up(3, "--fronts", "-o", "json").json, request.param
    if protocol == "native":
        with Client(started["connect"], 30, key="") as kv:
            # Without `via` a slow put is hedged, and both coordinators log it.
            yield protocol, kv.exists, lambda key: kv.put(key, b"secret", via="n1")
    elif protocol == "redis":
        with redis.Redis("127.0.0.1", port_of(kvctl, protocol), db=2) as kv:
            yield protocol, kv.get, lambda key: kv.set(key, b"secret")
    elif protocol == "memcached":
        with socket.create_connection(("127.0.0.1", port_of(kvctl, protocol)), 30) as link:

            def say(line):
                link.sendall(f"{line}\r\n".encode())
                assert link.recv(999).endswith((b"END\r\n", b"STORED\r\n"))

            yield protocol, lambda k: say(f"get {k}"), lambda k: say(f"set {k} 0 0 6\r\nsecret")
    else:
        session = boto3.Session("any", "any", region_name="local")
        db = session.resource(
            "dynamodb", endpoint_url=started["dynamodb"], config=Config(proxies={})
        )
        with closing(db.meta.client):
            table = db.create_table(
                TableName="things",
                KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
                BillingMode="PAY_PER_REQUEST",
            )
            yield (
                protocol,
                lambda key: table.get_item(Key={"pk": key}),
                lambda key: table.put_item(Item={"pk": key, "v": "secret"}),
            )


def test_the_hot_key_its_client_and_a_slow_disk_are_named(kvctl: Kvctl, speaking):
    """A report covers five seconds, so a key that is first in it got there within that time."""
    (protocol, read, write), rng = speaking, Random(1)
    for number in range(REQUESTS):
        rng.choice((read, write))(f"k:{rng.randrange(10_000)}" if number % 10 else "hot")

    report = kvctl("activity", "-o", "json", "--largest").json
    first = report["hot_keys"][0]
    place = {"redis": (2, None), "dynamodb": (None, "things")}.get(protocol, (0, None))
    assert (first["key"], first["db"], first["table"]) == ("hot", *place)
    assert first["reads_per_s"] > 0 < first["writes_per_s"]
    assert report["hot_partitions"][0]["partition"] == first["partition"]
    assert (report["clients"][0]["protocol"], report["clients"][0]["host"]) == (
        protocol,
        "127.0.0.1",
    )
    assert report["largest_prefixes"][0]["key"] == ("" if protocol == "dynamodb" else "k:")
    where = ("--table", "things") if place[1] else ("--db", str(place[0]))
    assert kvctl("scan", "--match", "*o?", "--keys-only", *where).text == "hot\n"

    for node in ("n2", "n3"):
        assert kvctl("fault", "slow-disk", node, "400ms", "--yes").code == 0
    write("late")
    ran = kvctl("activity", "-o", "json", "--limit", "1000")
    (slow,) = (entry for entry in ran.json["slow_requests"] if entry["key"] == "late")
    assert slow["took_ms"] >= 400 and slow["client"]["protocol"] == protocol
    assert slow["waited_for"] in ("disk of n2,n3", "disk of n2", "disk of n3")
    assert "secret" not in ran.text


def test_slow_requests_and_clients_need_the_role_admin(kvctl: Kvctl):
    kvctl.up(1, "--fronts", "--secure")
    keys = kvctl.home / "clusters" / "local" / "keys"
    assert kvctl("auth", "new", "app", "--role", "write", "--password").code == 0
    assert kvctl("fault", "slow-disk", "n1", "100ms", "--yes").code == 0

    def login(user):
        password = (keys / f"{user}.password").read_text().strip()
        port = port_of(kvctl, "redis")
        return redis.Redis("127.0.0.1", port, username=user, password=password, client_name="shop")

    with login("app") as app, login("admin") as admin:
        app.set("cart", "secret")
        limited = kvctl("activity", "-o", "json", KVCTL_KEY=str(keys / "app.key"))
        assert limited.json["hot_keys"][0]["key"] == "cart"
        assert limited.json["slow_requests"] is limited.json["clients"] is None
        assert "need the role admin" in limited.errors
        with pytest.raises(redis.exceptions.NoPermissionError):
            app.slowlog_get()

        clients = kvctl("activity", "-o", "json").json["clients"]
        assert {(c["name"], c["user"]) for c in clients} >= {("shop", "app"), (None, "admin")}
        (entry,) = admin.slowlog_get(1)
        assert entry["command"] == b"SET cart (waited for disk)" and entry["duration"] >= 100_000
        assert admin.slowlog_reset() and admin.slowlog_len() == 0
