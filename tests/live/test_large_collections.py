"""Large collections and streams on real nodes, through kvctl and the Python client."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
import redis

from kvctl import Client
from kvctl.backup.file import BackupReader
from kvctl.console.screens.key import fetch_details
from kvctl.console.text import values
from kvctl.operate.changes import rename, replace_value
from kvctl.operate.elements import read_window
from kvnode.protocol.redis.elements import WindowQuery
from kvnode.shell.disk.directory import LOG
from tests.conftest import Kvctl, eventually
from tests.harness.fronts.groups import described
from tests.suites.servers import HOST, Nodes

JOBS = [b"%04d" % n * 250 for n in range(1_200)]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory) -> Iterator[Nodes]:
    kvctl = Kvctl(tmp_path_factory.mktemp("large") / "home")
    try:
        kvctl.up(3, "--fronts", "--allow-flush", "-q", "16")
        yield Nodes(kvctl)
    finally:
        kvctl.end()


@pytest.fixture
def door(nodes) -> Iterator[redis.Redis]:
    """The cluster has a list and a sorted set of more than 1 MB, a hash of less, and a stream with a group."""
    with redis.Redis(HOST, nodes.ports("redis")[0], socket_timeout=60) as door:
        door.flushall()
        door.rpush("list", *JOBS)
        door.expire("list", 9_000)
        door.zadd("zset", {job: n % 7 for n, job in enumerate(JOBS)})
        door.hset("hash", mapping=dict(enumerate(JOBS[:40])))
        for number, job in enumerate(JOBS[:20], 1):
            door.xadd("stream", {"job": job}, id=number)
        door.xgroup_create("stream", "workers", 0)
        door.xreadgroup("workers", "ann", {"stream": ">"})
        door.xack("stream", "workers", 3)
        door.xdel("stream", 20)
        yield door


@pytest.fixture
def client(nodes) -> Iterator[Client]:
    spec = json.loads((nodes.kvctl.home / "clusters/local/cluster.json").read_text())
    with Client(spec["nodes"][0]["address"], timeout=30) as connected:
        yield connected


def everything(door: redis.Redis) -> list:
    zset = door.zrange("zset", 0, -1, withscores=True)
    times = door.pexpiretime("list"), door.ttl("zset")
    lists = door.lrange("list", 0, -1), described(door.execute_command, "stream")
    return [sorted(door.keys()), *lists, zset, list(door.hgetall("hash").items()), times]


def test_an_export_brings_back_every_type(nodes, door, tmp_path) -> None:
    before, file = everything(door), tmp_path / "all.jsonl"
    nodes.do(f"export --file {file}")
    door.flushall()

    nodes.do(f"import {file}")

    assert everything(door) == before
    with pytest.raises(redis.ResponseError, match="equal or smaller"):
        door.xadd("stream", {"a": 1}, id=20)
    header, *lines, _ = file.read_text().splitlines()
    assert json.loads(header)["version"] == 4
    parts = [line for line in lines if json.loads(line)["key"] == "list"]
    door.delete("list")
    for broken in (parts[1:], parts[:-1], parts[:1] + parts[2:]):
        ran = nodes.kvctl("import", "-", stdin="\n".join(broken).encode())
        assert ran.code == 9 and "is missing" in ran.errors
        assert sorted(door.keys()) == [b"hash", b"stream", b"zset"]


def test_a_backup_counts_no_page_and_brings_back_every_type(nodes, door, tmp_path) -> None:
    before, file = everything(door), tmp_path / "all.kvbackup"
    nodes.do(f"backup create {file}")
    with file.open("rb") as opened:
        manifest = BackupReader(opened, "backup").manifest
    assert (manifest.format, manifest.counts.keys) == (5, 4)
    door.flushall()

    assert eventually(lambda: not nodes.kvctl("backup", "restore", str(file), "--dry-run").code, 60)
    nodes.do(f"backup restore {file} --yes")

    assert everything(door) == before


def test_a_merge_builds_collections_with_pages_of_their_own(nodes, door, tmp_path) -> None:
    before, file = everything(door), tmp_path / "all.kvbackup"
    nodes.do(f"backup create {file}")
    door.rename("list", "renamed")
    door.delete("hash", "stream")

    nodes.do(f"backup restore {file} --merge --dry-run")
    nodes.do(f"backup restore {file} --merge --yes")

    door.lset("renamed", 600, "changed")
    door.delete("renamed")
    assert everything(door) == before


def test_kvctl_treats_a_collection_of_up_to_1_mb_as_a_value(nodes, door, client) -> None:
    assert client.fetch("hash").siblings[0].members == door.hgetall("hash")
    for line in ("cp hash twin --mode strong", "expire hash 1h", "explain hash", "scan"):
        nodes.do(line)
    assert door.hgetall("twin") == door.hgetall("hash") and door.ttl("hash") > 0
    assert door.hset("twin", "more", 1) == 1

    assert next(client.scan("list")).siblings[0].size == 1_200 * 1_003
    assert [job.encode() for job in nodes.kvctl("get", "list").json] == door.lrange("list", 0, -1)
    for line in ("exists list", "ttl list", "expire zset 1h", "expire list never", "delete stream"):
        nodes.do(line)
    assert (door.ttl("list"), door.ttl("zset") > 0, door.exists("stream")) == (-1, True, 0)


@pytest.mark.parametrize("key", [b"list", b"stream"])
def test_the_console_shows_renames_and_deletes_a_larger_one(door, client, key) -> None:
    rename(client, key, b"other")
    details = fetch_details(client, b"other")
    assert values.type_of(details.item)[0] == key.decode()
    assert "00010001" in str(read_window(client, b"other", WindowQuery(count=5)))
    replace_value(client, details.item, None)
    assert not door.exists(key, "other")


def test_salvage_puts_the_pages_together(nodes, door, tmp_path) -> None:
    before, file = everything(door), tmp_path / "salvaged.jsonl"
    nodes.do("node stop n1")
    (log,) = nodes.kvctl.home.glob("clusters/local/n1/**/" + LOG)
    nodes.do(f"salvage {log.parent} {file}")
    with redis.Redis(HOST, nodes.ports("redis")[1], socket_timeout=60) as other:
        other.flushall()
        nodes.do(f"import {file}")
        assert everything(other) == before
    nodes.do("node start n1")
