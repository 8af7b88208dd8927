"""What real nodes measure, and keep across restarts."""

from __future__ import annotations

import os
import signal
import socket
import time
from collections import Counter
from contextlib import closing

import boto3
import pytest
import redis
from botocore.config import Config
from botocore.exceptions import ClientError

from kvctl import Client, Conflict
from tests.conftest import Kvctl


def port_of(kv, protocol):
    doors = kv.admin.status(10).reports[0].doors
    return next(int(door.address.rpartition(":")[2]) for door in doors if door.protocol == protocol)


def history_when(kv, holds, node="n1"):
    """The history of a node, once a condition holds of it."""
    deadline = time.monotonic() + 60
    while True:
        history = kv.admin.history(0, nodes=[node], timeout=10).nodes.get(node)
        if history is not None and history.samples and holds(history):
            return history
        assert time.monotonic() < deadline, history
        time.sleep(0.1)


def history_so_far(kv, node="n1"):
    now_ms = time.time() * 1000
    return history_when(kv, lambda history: history.samples[-1].until_ms > now_ms + 100, node)


def totals(history, protocol):
    """Commands, errors, deletes and rows of the clients of one protocol."""
    counts = Counter()
    for sample in history.samples:
        for each in sample.clients:
            if each.client.protocol == protocol:
                counts += Counter(each.commands | each.errors, deletes=each.deletes, rows=each.rows)
    return counts


def use_redis(port):
    with redis.Redis("127.0.0.1", port, client_name="shop", db=1) as shop:
        shop.mset({f"k{number}": "secret" for number in range(50)})
        with pytest.raises(redis.ResponseError):
            shop.sadd("k1", "secret")
        shop.pipeline(transaction=False).lpop("k1").incr("k2").execute(raise_on_error=False)
        with pytest.raises(redis.ResponseError):
            shop.eval("redis.log(redis.LOG_WARNING, 'secret') return {err='secret'}", 0)
        assert len(shop.keys()) == 50
        shop.delete("k1", "k2")
        shop.flushdb()


def use_dynamodb(url):
    session = boto3.Session("any", "any", region_name="local")
    db = session.resource("dynamodb", endpoint_url=url, config=Config(proxies={}))
    with closing(db.meta.client):
        table = db.create_table(
            TableName="things",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        table.put_item(Item={"pk": "a", "v": "secret"})
        table.scan()
        with table.batch_writer() as batch:
            batch.delete_item(Key={"pk": "a"})
            batch.delete_item(Key={"pk": "b"})
        with pytest.raises(ClientError):
            table.get_item(Key={"wrong": "secret"})


def test_clients_that_have_left_are_known_after_a_stop_and_a_kill(kvctl: Kvctl):
    started = kvctl.up(1, "--fronts", "--allow-flush", "-o", "json").json
    with Client(started["connect"], 30, key="") as kv:
        kv.put("a", b"secret")
        with pytest.raises(Conflict):
            kv.put("a", b"secret", if_absent=True)
        kv.delete("a")
        use_redis(port_of(kv, "redis"))
        use_dynamodb(started["dynamodb"])
        with socket.create_connection(("127.0.0.1", port_of(kv, "memcached")), 30) as link:
            link.sendall(b"set m 0 0 6\r\nsecret\r\nincr m 1\r\nsecret\r\ndelete m\r\nquit\r\n")
            while link.recv(999):
                pass
        assert kvctl("node", "stop", "n1", "--yes").code == 0
        assert kvctl("node", "start", "n1").code == 0
        history_so_far(kv)
        assert kvctl("fault", "kill", "n1", "--yes").code == 0
        assert kvctl("fault", "heal", "--all").code == 0
        history = history_when(kv, lambda history: len(history.starts) == 3)

    assert [start.last_exit for start in history.starts] == ["first", "clean", "killed"]
    assert totals(history, "native") == {"put": 3, "conflict": 1, "deletes": 1}
    for protocol, expected in {
        "redis": {"keys": 1, "sadd": 1, "WRONGTYPE": 2, "other": 1, "deletes": 50},
        "memcached": {"set": 1, "unknown": 1, "CLIENT_ERROR": 1, "ERROR": 1, "deletes": 1},
        "dynamodb": {"GetItem": 1, "ValidationException": 1, "deletes": 2, "rows": 1},
    }.items():
        assert {name: totals(history, protocol)[name] for name in expected} == expected
    assert totals(history, "redis")["rows"] >= 98
    assert "shop" in repr(history) and "secret" not in repr(history)
    (folder,) = kvctl.home.rglob("data/history")
    assert not any(path.stat().st_mode & 0o077 for path in (folder, *folder.iterdir()))


def test_a_pause_a_slow_disk_and_a_slow_link_are_measured(kvctl: Kvctl):
    with Client(kvctl.up(2, "--fronts", "-o", "json").json["connect"], 30, key="") as kv:
        pid = kv.admin.status(10).reports[1].pid
        history_so_far(kv, "n2")
        os.kill(pid, signal.SIGSTOP)
        try:
            assert kv.admin.history(0).missing["n2"] == "did not answer"
        finally:
            os.kill(pid, signal.SIGCONT)
        history_when(kv, lambda h: any(s.pauses.max_ms > 500 for s in h.samples), "n2")

        with redis.Redis("127.0.0.1", port_of(kv, "redis")) as shop:
            shop.set("brief", "1", px=50)
            assert kvctl("fault", "slow-disk", "n1", "200ms", "--yes").code == 0
            assert kvctl("fault", "delay", "n1", "120ms", "--yes").code == 0
            shop.hset("cart", "milk", "1")
            shop.hget("cart", "milk")
            shop.keys()
        history = history_when(kv, lambda h: h.samples[-1].links[0].min_rtt_ms >= 110)
        assert any(link.outliers for sample in history.samples for link in sample.links)
        assert {entry.command for entry in history.slow} >= {b"HSET", b"HGET", b"KEYS"}
        history_when(kv, lambda h: any(s.syncs.max_ms >= 100 for s in h.samples))
        history_when(
            kv, lambda h: any(s.expired for s in h.samples), kv.admin.explain("brief").owners[0]
        )


def test_clients_and_slow_requests_need_the_role_admin(kvctl: Kvctl):
    connect = kvctl.up(1, "--secure", "-o", "json").json["connect"]
    keys = kvctl.home / "clusters" / "local" / "keys"
    assert kvctl("auth", "new", "app", "--role", "write").code == 0
    assert kvctl("fault", "slow-disk", "n1", "100ms", "--yes").code == 0
    with (
        Client(connect, 30, key=str(keys / "admin.key")) as admin,
        Client(connect, 30, key=str(keys / "app.key")) as app,
    ):
        app.put("cart", b"milk")
        whole = history_so_far(admin)
        assert whole.slow[-1].client.user == "app" and totals(whole, "native")["put"]
        limited = app.admin.history(0, timeout=10)
        assert limited.restricted and not limited.nodes["n1"].slow
        assert any(sample.requests for sample in limited.nodes["n1"].samples)
        assert not any(sample.clients or sample.slowest for sample in limited.nodes["n1"].samples)
        assert "denied_role" not in admin.admin.status(10).reports[0].counters


def test_the_slow_log_is_shown_after_a_restart(kvctl: Kvctl):
    kvctl.up(1)
    for line in (
        "fault slow-disk n1 100ms --yes",
        "put late 1",
        "node stop n1 --yes",
        "node start n1",
    ):
        assert kvctl(*line.split()).code == 0
    assert "late" in [
        entry["key"] for entry in kvctl("activity", "-o", "json").json["slow_requests"]
    ]
