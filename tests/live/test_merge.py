"""`backup restore --merge` and `backup create --every` on real nodes."""

import json
import resource
import subprocess
import sys
import tracemalloc
from contextlib import closing, contextmanager

import boto3
import pytest
import redis
from botocore.config import Config

from kvctl.backup import merge
from kvctl.backup.chain import open_chain
from kvctl.backup.file import BackupSource, new_backup
from kvctl.cli.keys.backupmerge import MergeCommand, MergeOptions
from kvctl.cli.line.running import Ctl, Shared
from kvctl.operate import copying
from kvctl.testing import cluster
from kvnode import config
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from kvnode.protocol.redis.databases import stored_key
from tests.tables.shapes import definition, index
from tests.tables.simulated import typed


@pytest.fixture(scope="module")
def nodes():
    with cluster(3) as started:
        yield started


@pytest.fixture
def run(nodes, kvctl, monkeypatch):
    kvctl.env |= {"KVCTL_CONNECT": nodes.endpoints, "KVCTL_TIMEOUT": "20s"}
    for name in "KVCTL_CONNECT", "KVCTL_TIMEOUT", "KVCTL_HOME":
        monkeypatch.setenv(name, kvctl.env[name])

    def backup(*words, code=0):
        ran = kvctl("backup", *map(str, words), "--yes", "-o", "json")
        assert ran.code == code, ran.errors
        return ran

    return backup


def contents(client, prefix=b""):
    return {
        item.key: (item.register, [(s.value, s.expires_at, s.meta) for s in item.siblings])
        for item in client.scan(prefix)
    }


def backup_of(path, entries):
    source = BackupSource(
        cluster="c", taken_ms=1, version="", max_pair_bytes=9, nodes=(), absent=()
    )
    with new_backup(path) as writer:
        writer.add(entries)
        writer.finish(source)
    return path


def merge_here(path):
    options = MergeOptions(
        db=0, prefix=b"", table=None, new_name="", overwrite=False, bytes_per_s=0, dry_run=False
    )
    with closing(Ctl(Shared())) as ctl, open_chain(str(path)) as chain:
        MergeCommand(ctl, chain, options).run(yes=True)


def test_a_flush_is_undone_and_newer_values_stay(nodes, run, tmp_path):
    kv, path = nodes.client(timeout=20, db=1), tmp_path / "backup"
    changed = {
        b"ss": ("strong", "strong"),
        b"es": (None, "strong"),
        b"ee": (None, None),
    }
    with redis.from_url(nodes.redis_url) as r:
        r.set("other", "database")
        r.select(1)
        r.hset("hash", "f", "v")
        r.rpush("list", "a", "b")
        r.expire("list", 3_600)
        for value in b"milk", b"eggs":
            kv.put("cart", value, siblings=True, ttl=3_600)
        for key, (mode, _) in changed.items():
            kv.put(key, b"old", mode=mode)
        before = contents(kv)
        run("create", path)
        r.flushall()
    for key, (_, mode) in changed.items():
        kv.put(key, b"new", mode=mode)
    newer = contents(kv)
    for flags, after in (["--dry-run"], newer), ([], before | newer):
        ran = run("restore", path, "--merge", "--db", 1, *flags)
        assert (ran.json["restored"], ran.json["skipped"]) == (3, 3)
        assert "skipped, it exists: es (database 1)" in ran.errors and "on purpose" in ran.errors
        assert contents(kv) == after
    assert run("restore", path, "--merge", "--prefix", "oth").json["restored"] == 1
    run("restore", path, "--merge", "--db", 1, "--overwrite")
    before[b"es"] = True, before[b"es"][1]
    assert contents(kv) == before
    kv.delete("es")
    assert run("restore", path, "--merge", "--db", 1).json["restored"] == 1
    assert contents(kv) == before


def test_an_eventual_value_stays_where_the_backup_has_a_strong_one(nodes, run, tmp_path):
    kv = nodes.client(timeout=20)
    path = backup_of(tmp_path / "b", [BackupEntry(b"se", BackupValue(b"old", 0, 0), ())])
    kv.put("se", b"new")
    assert run("restore", path, "--merge").json["skipped"] == 1
    assert contents(kv, b"se") == {b"se": (False, [(b"new", 0, 0)])}
    run("restore", path, "--merge", "--overwrite")
    assert contents(kv, b"se") == {b"se": (True, [(b"old", 0, 0)])}


def test_a_write_that_the_merge_cannot_see_survives_as_a_sibling(nodes, run, tmp_path):
    kv = nodes.client(timeout=20)
    path = backup_of(tmp_path / "b", [BackupEntry(b"both", None, (BackupValue(b"old", 0, 0),))])
    *others, apart = kv.admin.explain("both").owners
    nodes.partition([apart], others)
    try:
        kv.put("both", b"new", w=1, via=apart)
        assert run("restore", path, "--merge").json["restored"] == 1
    finally:
        nodes.heal()
    assert {sibling.value for sibling in kv.get("both", r="all").siblings} == {b"old", b"new"}


def test_an_interrupted_merge_has_whole_keys_and_resumes(nodes, run, tmp_path, monkeypatch):
    values = BackupValue(b"a", 0, 0), BackupValue(b"b", 0, 0)
    path = backup_of(tmp_path / "b", [BackupEntry(b"r%d" % n, None, values) for n in range(6)])
    kv, put = nodes.client(timeout=20), copying.put_as_given

    def interrupted(client, pairs, **options):
        results = put(client, pairs, **options)
        if b"r2" in pairs:
            raise KeyboardInterrupt
        return results

    monkeypatch.setattr(merge, "BATCH_KEYS", 2)
    monkeypatch.setattr(copying, "put_as_given", interrupted)
    with pytest.raises(KeyboardInterrupt):
        merge_here(path)
    assert len(kv.get("r2").siblings) == 2
    kv.delete("r0")
    ran = run("restore", path, "--merge", "--db", 0)
    assert "resuming after 2 keys" in ran.errors and ran.json["restored"] == 6
    both = False, [(b"a", 0, 0), (b"b", 0, 0)]
    assert contents(kv, b"r") == {b"r%d" % n: both for n in range(1, 6)}
    assert run("restore", path, "--merge", "--db", 0).json["restored"] == 1


def test_expired_and_oversized_keys_are_counted_and_a_damaged_file_writes_nothing(
    nodes, run, tmp_path
):
    values = BackupValue(b"v", 0, 0), BackupValue(b"v", 5, 0), BackupValue(bytes(50_000), 0, 0)
    path = backup_of(tmp_path / "b", [BackupEntry(b"x%d" % n, v, ()) for n, v in enumerate(values)])
    data = bytearray(path.read_bytes())
    data[30] ^= 1
    (tmp_path / "damaged").write_bytes(data)
    assert "is damaged" in run("restore", tmp_path / "damaged", "--merge", code=9).errors
    ran = run("restore", path, "--merge", code=9)
    assert [ran.json[count] for count in ("restored", "expired", "failed")] == [1, 1, 1]
    assert "failed: x2" in ran.errors and "max_pair_bytes" in ran.errors


def test_memory_does_not_grow_with_the_backup(run, tmp_path, monkeypatch):
    monkeypatch.setattr(config, "BACKUP_BLOCK_BYTES", 100_000)
    monkeypatch.setattr(merge, "BATCH_BYTES", 100_000)
    peaks, value = [], BackupValue(bytes(2_000), 0, 0)
    for count in 200, 2_000:
        keys = (b"m%d:%04d" % (count, n) for n in range(count))
        path = backup_of(tmp_path / "b", (BackupEntry(key, value, ()) for key in keys))
        tracemalloc.start()
        try:
            merge_here(path)
            peaks.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()
    assert peaks[1] < 1.5 * peaks[0]


def test_a_table_comes_back_under_a_new_name_with_its_index(nodes, run, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    session, path = boto3.Session("dummy", "dummy", region_name="local"), tmp_path / "b"
    db = session.client("dynamodb", endpoint_url=nodes.dynamodb_endpoint, config=Config(proxies={}))
    db.create_table(**definition("orders", "pk:S", index("by-owner", "owner:S")))
    for key, size in ("a", 1), ("b", 300_000), ("c", 1):
        db.put_item(TableName="orders", Item=typed(pk=key, owner="ann", text="x" * size))
    db.delete_item(TableName="orders", Key=typed(pk="c"))
    items = db.scan(TableName="orders", ConsistentRead=True)["Items"]
    run("create", path)
    db.delete_item(TableName="orders", Key=typed(pk="a"))
    assert "--table NAME" in run("restore", path, "--merge", code=9).errors
    run("restore", path, "--merge", "--allow-incomplete")
    run("restore", path, "--merge", "--db", 0)
    restore = "restore", path, "--merge", "--table"
    run(*restore, "missing", code=5)
    run(*restore, "orders", "--as", "orders", code=7)
    run(*restore, "orders", "--as", "a b", code=9)
    assert run(*restore, "orders", "--dry-run").json["restored"] == 2
    assert run(*restore, "orders").json["table"] == "orders-restored"
    assert db.scan(TableName="orders-restored", ConsistentRead=True)["Items"] == items
    db.put_item(TableName="orders-restored", Item=typed(pk="d", owner="bob"))
    assert db.scan(TableName="orders-restored", IndexName="by-owner")["Count"] == 3
    assert db.scan(TableName="orders", ConsistentRead=True)["Count"] == 1


def test_a_schedule_goes_on_after_a_kill_and_after_failed_writes(nodes, run, tmp_path):
    kv, folder = nodes.client(timeout=20, db=5), tmp_path / "backups"
    line = [
        sys.executable,
        "-m",
        "kvctl",
        "backup",
        "create",
        folder,
        "--every",
        "200ms",
        "--keep",
        "1h",
        "--json",
    ]

    @contextmanager
    def scheduled():
        with subprocess.Popen(
            line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def next_backup(process):
        return json.loads(next(line for line in process.stdout if line.startswith("{")))

    kv.put("k", b"v")
    with scheduled() as process:
        first = next_backup(process)
    kv.delete("k")
    with scheduled() as process:
        assert "-incr-" in next_backup(process)["file"]
        limit = resource.prlimit(process.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(process.pid, resource.RLIMIT_FSIZE, (100, limit[1]))
        assert any("cannot be written" in line for line in process.stdout)
        resource.prlimit(process.pid, resource.RLIMIT_FSIZE, limit)
        assert "-incr-" in next_backup(process)["file"]
    assert "no such keys" in run("restore", folder, "--merge", "--db", 5).errors
    run("restore", folder, "--merge", "--db", 5, "--at", first["taken_at"])
    assert kv.get("k").value == b"v"


def test_eventual_keys_are_merged_into_a_database_that_has_become_a_cache(
    nodes, run, kvctl, tmp_path
):
    kv, keys = nodes.client(timeout=20, db=12), (b"gone", b"newer")
    entries = [BackupEntry(stored_key(12, key), None, (BackupValue(b"old", 0, 0),)) for key in keys]
    path = backup_of(tmp_path / "backup", entries)
    assert kvctl("cache", "set", "12", "10MB").code == 0
    kv.put("newer", b"new")

    run("restore", path, "--merge", "--db", 12)
    assert [kv.get(key).value for key in keys] == [b"old", b"new"]

    run("restore", path, "--merge", "--db", 12, "--overwrite")
    assert [kv.get(key).value for key in keys] == [b"old", b"old"]
