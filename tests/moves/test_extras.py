"""`--delete-extra` deletes what the source has deleted, and nothing else."""

from __future__ import annotations

import json
from contextlib import closing
from functools import partial

import pytest

from kvctl.client.errors import Invalid
from kvctl.migrate.extras import ExtraKeys
from kvctl.migrate.redisside import RedisSide
from kvctl.migrate.server import RedisServer
from tests.conftest import Kvctl

DELETE = "--delete-extra", "--yes"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    kvctl = Kvctl(tmp_path_factory.mktemp("extras") / "home")
    try:
        kvctl.up(1, "-q", "16", "--max-pair", "10KB", "--cache", "9=64MB")
        yield partial(kvctl, "--timeout", "20s")
    finally:
        kvctl.end()


def put(node, db: int, *lines: dict[str, object]) -> None:
    text = "\n".join(json.dumps({"value": "1", "register": True} | line) for line in lines)
    assert node("import", "-", "--db", str(db), stdin=text.encode()).code == 0


def test_an_export_deletes_only_confirmed_keys_of_its_database_and_prefix(node, start) -> None:
    url, client = start()
    client.mset({"a*:gone": 1, "ab": 1, "a*:elsewhere": 1})
    client.move("a*:elsewhere", 1)
    export = "export", "a*", "--to", f"{url}/0", "--db", "1", "--overwrite"
    assert node(*export, "--keep-extra").code == 0
    unconfirmed = node(*export, "--delete-extra")
    assert (unconfirmed.code, client.dbsize()) == (8, 2)
    assert "'a*:gone'" in unconfirmed.errors
    assert node(*export, *DELETE).code == 0
    assert (client.keys(), client.info("keyspace")["db1"]["keys"]) == ([b"ab"], 1)


@pytest.mark.parametrize(("db", "kept"), [(2, {b"wide", b"element"}), (9, {b"stream", b"long"})])
def test_redis_keeps_what_an_import_would_have_left_out(node, start, db, kept) -> None:
    url, client = start()
    never = {b"": 1, b"k" * 1_025: 1, b"huge": bytes(1_000_001)}
    draft = b"kvctl-export:0123456789abcdef"
    client.mset({**never, "wide": bytes(11_000), "gone": 1, draft: 1})
    client.rpush("element", 1, bytes(11_000))
    client.rpush("long", *[bytes(5_000)] * 201)
    client.xadd("stream", {"a": 1})
    ran = node("export", "--to", f"{url}/0", "--db", str(db), "--overwrite", *DELETE)
    assert (ran.code, ran.json["deleted"], ran.json["only_in_target"]) == (9, 3, 5), ran.errors
    assert set(client.keys()) == {*never, *kept, draft}


def test_the_cluster_keeps_what_redis_cannot_hold_or_does_not_deny(node, start) -> None:
    rights = "~app:* +@read +@connection +info"
    url, client = start("--user", "mover", "on", ">pw", *rights.split())
    eventual, flagged = {"key": "app:eventual", "register": False}, {"key": "app:flag", "flags": 3}
    put(node, 3, {"key": "app:gone"}, {"key": "hidden"}, eventual, flagged)
    words = "import", f"{url.replace('//', '//mover:pw@')}/0", "--db", "3"
    ran = node(*words)
    assert ran.code == 0 and "'app:gone'" in ran.errors

    client.set("app:wide", bytes(11_000))
    ran = node(*words, *DELETE)
    assert (ran.code, ran.json["deleted"]) == (9, 0)
    client.flushall()
    assert node(*words, *DELETE).json["deleted"] == 1
    left = node("scan", "--db", "3", "--keys-only").text.split()
    assert left == ["app:eventual", "app:flag", "hidden"]


def test_a_database_that_redis_lacks_is_not_emptied(node, start) -> None:
    url, _ = start("--databases", 1)
    put(node, 4, {"key": "ours"})
    ran = node("import", url, *DELETE)
    assert (ran.code, ran.json["deleted"]) == (0, 0)
    assert "does not offer database 4" in ran.errors


def test_the_rights_of_the_manual_suffice_for_the_way_back(node, start) -> None:
    rights = "~* +@read +@connection +info +time +@write +@transaction"
    url, client = start("--user", "mover", "on", ">pw", *rights.split())
    place = f"{url.replace('//', '//mover:pw@')}/0", "--db", "5"
    client.xadd("events", {"a": 1})
    client.xgroup_create("events", "workers", "0")
    client.xreadgroup("workers", "ann", {"events": ">"})
    assert node("import", *place).code == 0
    client.rename("events", "gone")
    assert node("export", "--to", *place, "--overwrite", *DELETE).code == 0
    assert client.keys() == [b"events"]


@pytest.mark.parametrize(
    "line",
    [
        "import dump.rdb",
        "import {} --allow-stale",
        "import {} --keep-extra",
        "import {} --dry-run",
        "export --to {}",
    ],
)
def test_a_doubtful_deletion_is_a_usage_error(kvctl, start, line) -> None:
    ran = kvctl(*line.format(start()[0]).split(), *DELETE)
    assert ran.code == 2 and "--delete-extra" in ran.errors


@pytest.mark.parametrize("change", ["SET gone 2", "REPLICAOF 127.0.0.1 0"])
def test_a_change_during_the_confirmation_prevents_the_deletion(start, change) -> None:
    (source_url, source), (target_url, target) = start(), start()
    target.set("gone", 1)
    with (
        closing(RedisServer(source_url)) as server,
        closing(RedisServer(target_url)) as other,
        closing(ExtraKeys(print)) as extras,
    ):
        sides = RedisSide(server, 0), RedisSide(other, 0)
        extras.plan(*sides)
        source.execute_command(*change.split())
        with pytest.raises(Invalid, match="not complete"):
            extras.delete(*sides, server.require_unchanged)
    assert target.exists("gone")
