"""What a source says about itself decides whether it is read, and what the dry run advises."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from kvctl.client.errors import Invalid
from kvctl.migrate.server import RedisServer
from tests.conftest import eventually
from tools.live.procs import free_ports


@pytest.fixture
def dry_run(kvctl):
    return partial(kvctl, "import", "--dry-run")


def test_no_part_of_an_appendonlydir_passes_for_the_data(dry_run, start) -> None:
    _, client = start("--appendonly", "yes")
    client.set("balance", 7)
    client.save()
    home = Path(client.config_get("dir")["dir"])
    folder = home / "appendonlydir"
    codes = {"": 1, ".rdb": 8, ".aof": 9, ".manifest": 9}
    for path in (folder, *folder.iterdir()):
        ran = dry_run(str(path))
        assert ran.code == codes[path.suffix] and "redis-cli --rdb" in ran.errors, ran.errors
    base = next(folder.glob("*.rdb")).read_bytes()
    assert dry_run("-", stdin=base).code == 8
    assert dry_run("-", "--allow-stale", stdin=base).code == 0
    ran = dry_run(str(home / "dump.rdb"))
    assert ran.code == 0 and ran.errors.splitlines()[0].endswith("s ago")


def test_a_replica_is_read_only_while_it_follows_its_primary(kvctl, dry_run, start) -> None:
    source_url, source = start("--repl-diskless-sync-delay", 0)
    address = source_url.removeprefix("redis://")
    url, replica = start("--replicaof", *address.split(":"))
    assert eventually(lambda: replica.info()["master_link_status"] == "up")
    ran = dry_run(url)
    assert ran.code == 0 and address in ran.json["not_checked"][0], ran.errors
    assert "needs the primary" in kvctl("import", url, "--delete-extra", "--yes").errors
    with closing(RedisServer(url)) as server:
        os.kill(source.info()["process_id"], signal.SIGKILL)
        assert eventually(lambda: replica.info()["master_link_status"] == "down")
        with pytest.raises(Invalid, match="lost its primary"):
            server.require_unchanged()
    ran = kvctl("import", url)
    assert ran.code == 8 and address in ran.errors
    assert dry_run(url, "--allow-stale").code == 0


def test_a_sentinel_names_its_primary(dry_run, start, tmp_path) -> None:
    address = start()[0].removeprefix("redis://")
    (port,) = free_ports(1)
    settings = tmp_path / "sentinel.conf"
    watched = address.replace(":", " ")
    settings.write_text(f"bind 127.0.0.1\nport {port}\nsentinel monitor shop {watched} 1\n")
    with subprocess.Popen(
        ["redis-server", settings, "--sentinel"], stdout=subprocess.PIPE
    ) as server:
        try:
            assert any(b"+monitor" in line for line in server.stdout)
            ran = dry_run(f"redis://127.0.0.1:{port}")
        finally:
            server.kill()
    assert ran.code == 8 and f"shop is at {address}" in ran.errors


@pytest.mark.parametrize("flags", [(), ("--table", "orders")])
@pytest.mark.parametrize(("indent", "encoding"), [(None, "utf-8"), (4, "utf-16")])
def test_the_output_of_a_dynamodb_scan_gets_its_conversion(
    dry_run, flags, indent, encoding
) -> None:
    scan = {"Count": 1, "Items": [{"Item": {"S": "milk"}}]}
    ran = dry_run("-", *flags, stdin=json.dumps(scan, indent=indent).encode(encoding))
    assert ran.code == 9 and "jq -c '.Items[] | {Item: .}'" in ran.errors


def test_a_cache_is_advised_only_where_redis_evicts_any_key_and_all_keys_fit(
    dry_run, start
) -> None:
    url, client = start("--maxmemory", 50_000_000, "--maxmemory-policy", "volatile-lru")
    client.mset({"page": 1, "other": 1})
    client.xadd("events", {"a": 1})
    client.rpush("long", *[bytes(100_000)] * 11)
    for db, key in enumerate(("other", "events", "long"), 1):
        client.move(key, db)
    ran = dry_run(url)
    assert "--cache" not in ran.errors + ran.text
    client.config_set("maxmemory-policy", "allkeys-lfu")
    ran = dry_run(url)
    assert ran.json["up"] == "kvctl up --preset redis --cache 0=50MB && kvctl cache set 1 50MB"
    assert "'events'" in ran.errors and "'long'" in ran.errors


def test_features_without_a_command_are_found_or_said_to_be_unchecked(dry_run, start) -> None:
    rights = "~* +@read +@connection +info"
    url, client = start("--user", "mover", "on", ">pw", *rights.split())
    client.config_set("notify-keyspace-events", "Ex")
    ran = dry_run(url.replace("//", "//mover:pw@"))
    assert ran.code == 0 and "CONFIG GET" in ran.json["not_checked"][0]
    client.client_tracking_on()
    ran = dry_run(url)
    assert ran.json["missing_features"] == ["keyspace notifications", "client-side caching"]
    assert (ran.code, ran.json["missing_commands"], ran.json["not_checked"]) == (9, [], [])
