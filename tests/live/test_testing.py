"""`kvctl.testing` and the fixture `kv_cluster`, as the tests of an application use them."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait

import boto3
import psutil
import pytest
import redis
from botocore.config import Config
from pymemcache import Client as Memcached

from kvctl import KvError
from kvctl.operate.nodefaults import gather
from kvctl.testing import cluster
from kvnode.protocol.events import DISK_FULL
from tests.conftest import eventually
from tests.harness.events import says
from tests.tables.shapes import definition

ITEM = {"TableName": "things", "Item": {"pk": {"S": "a"}}}
PYTEST = sys.executable, "-m", "pytest", "-p", "kvctl.testing.plugin"


@pytest.fixture(scope="module")
def shared():
    with cluster() as started:
        yield started


@pytest.fixture
def c(shared):
    shared.reset()
    return shared


@pytest.fixture
def db(c, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    once = Config(retries={"total_max_attempts": 1}, proxies={})
    session = boto3.Session("dummy", "dummy", region_name="local")
    client = session.client("dynamodb", endpoint_url=c.dynamodb_endpoint, config=once)
    client.create_table(**definition("things", "pk:S"), DeletionProtectionEnabled=True)
    return client


def faults_of(c, node):
    return {fault.kind for fault in gather(c.client(), [node], 10).faults[node]}


@pytest.mark.parametrize("broken", [False, True])
def test_a_reset_leaves_no_keys_scripts_tables_or_faults_and_clients_go_on(c, db, broken):
    kv, url = c.client(timeout=10), c.node("n2").redis_url + "/5"
    kv.put("eventual", b"v")
    redis.from_url(url).hset("hash", "a", 1)
    sha = redis.from_url(url).script_load("return 1")
    Memcached(c.memcached_address).set("strong", b"v", noreply=False)
    c.throttle("n1", 1)
    if broken:
        c.partition("n3")
        kv.put("hidden", b"v", w=1, via="n3")
        c.pause("n3")
    c.reset(flush=True)
    assert list(kv.scan(r=3)) == redis.from_url(url).keys() == db.list_tables()["TableNames"] == []
    assert redis.from_url(url).script_exists(sha) == [False] and not faults_of(c, "n1")
    assert redis.from_url(c.redis_url).incr("eventual") == 1


def test_a_reset_forgets_the_mode_of_a_deleted_key_and_needs_no_restart_for_tables(c, db):
    kv = c.client(timeout=10, db=3)
    pid = kv.admin.status(10).reports[0].pid
    db.put_item(**ITEM)
    c.reset()
    assert kv.admin.status(10).reports[0].pid == pid
    kv.put("k", b"v", mode="strong")
    kv.delete("k")
    c.reset()
    assert kv.put("k", b"v", mode="eventual", w=3).acked == 3


def test_faults_outlast_a_restart_and_heal_keeps_the_data(c):
    kv = c.client(timeout=10)
    kv.put("k", b"v", w=3)
    kinds = ["delay", "drop", "duplicate", "reorder", "corrupt", "slow_disk", "skew", "lag"]
    for kind in kinds:
        getattr(c, kind)("n2", 0.01)
    c.restart("n2")
    assert faults_of(c, "n2") == {kind.replace("_", "-") for kind in kinds}
    c.full_disk("n1")
    c.fail_fsync("n2")
    c.kill("n3")
    with pytest.raises(KvError):
        kv.put("other", b"v", timeout=1)
    c.heal()
    assert kv.get("k", r=3).value == b"v" and kv.put("k", b"w", w=3).acked == 3


def test_nearly_full_disks_refuse_new_data_and_serve_the_rest(c):
    kv = c.client(timeout=10)
    for mode in ("eventual", "strong"):
        kv.put(mode, b"v", mode=mode)
        c.nearly_full_disk(c.nodes)
        with pytest.raises(KvError, match="is full"):
            kv.put(mode, b"larger")
        assert kv.get(mode).value == b"v"
        kv.delete(mode)
        assert eventually(lambda: sum(says(line, DISK_FULL) for line in c.events()) >= 3, 30)
        c.heal()
        kv.put(mode, b"larger")


def test_an_async_client_ignores_the_users_key(c, monkeypatch):
    async def count():
        async with c.async_client(timeout=10) as kv:
            return await kv.incr("n")

    monkeypatch.setenv("KVCTL_KEY", "missing")
    assert asyncio.run(count()) == 1


def test_a_reset_with_flush_keeps_connections_open(c):
    cache = Memcached(c.memcached_address)
    cache.set("k", b"v", noreply=False)
    c._needs_new_disks = False  # the last reset may have been slow
    c.reset(flush=True)
    assert cache.get("k") is None


def test_a_throttled_transaction_is_cancelled(c, db):
    c.throttle("n1", 1)
    gets = [{"Get": {"TableName": "things", "Key": {"pk": {"S": str(n)}}}} for n in range(60)]
    db.transact_get_items(TransactItems=gets)
    for call, items in ((db.transact_get_items, gets), (db.transact_write_items, [{"Put": ITEM}])):
        with pytest.raises(db.exceptions.TransactionCanceledException) as raised:
            call(TransactItems=items)
        assert raised.value.response["CancellationReasons"][0]["Code"] == "ThrottlingError"
        assert "ThrottlingError" in raised.value.response["Message"]


@pytest.mark.parametrize(("fault", "seconds"), [("delay", 0.01), ("slow_disk", 0.4)])
def test_a_single_write_meets_a_conflict_only_under_a_fault(c, db, fault, seconds):
    def conflicts():
        with ThreadPoolExecutor(32) as pool:
            transaction, puts = (
                pool.submit(db.transact_write_items, TransactItems=[{"Put": ITEM}]),
                [],
            )
            # A put that comes just before the transaction may end with it, so none waits for another.
            while not transaction.done():
                puts.append(pool.submit(db.put_item, **ITEM))
                wait([transaction], 0.05)
        return {type(put.exception()).__name__ for put in puts if put.exception()}

    # The other nodes' disks keep the transaction open. A long delay would also hold up the puts,
    # which read their table's schema first.
    c.slow_disk(["n2", "n3"], 0.4)
    getattr(c, fault)("n1", seconds)
    assert conflicts() == {"TransactionConflictException"}
    c.heal()
    assert not any(conflicts() for _ in range(10))


def test_a_wrong_argument_is_named(c):
    for call, cause in (
        (lambda: c.kill("n9"), "no node n9"),
        (lambda: c.kill(2), "not 2"),
        (lambda: c.delay("n1", "soon"), "'soon' is not a time"),
        (lambda: c.delay("n1", None), "not None"),
        (lambda: c.bitrot("n1", "all"), "one of value, key, page"),
        (lambda: c.lose_writes("n9"), "no node n9"),
        (lambda: c.drop("n1", 30), "a share"),
        (lambda: c.partition(c.nodes), "two sides"),
        (cluster(0).__enter__, "from 1 to"),
        (cluster(settings={"max_pair": 1}).__enter__, "unknown field `max_pair`"),
    ):
        with pytest.raises(KvError, match=cause):
            call()


SUITE = """
import pytest, sys

@pytest.fixture(scope="module")
def url(kv_cluster_session):
    return kv_cluster_session.redis_url

def test_nothing_heavy_is_loaded():
    assert not {"zmq", "msgspec", "kvnode", "kvctl.client"} & sys.modules.keys()

def test_fails(kv_cluster):
    kv_cluster.client(timeout=10).put("k", bytes(15_000))
    kv_cluster.restart("n1")
    assert False

def test_is_reset(kv_cluster, url):
    assert url == kv_cluster.redis_url
    assert kv_cluster.nodes == ("n1",) and not list(kv_cluster.client().scan())
"""


def test_the_fixture_is_configured_reports_events_and_ignores_the_users_setup(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    (tmp_path / "pytest.ini").write_text(
        "[pytest]\nkv_cluster_nodes = 1\nkv_cluster_settings = max_pair_bytes = 20000"
    )
    home = tmp_path / "home"
    home.mkdir()
    (home / "config.toml").write_text("no TOML")
    own = {"KVCTL_HOME": str(home), "KVCTL_KEY": "missing", "KVNODE_MAX_PAIR_BYTES": "9"}
    out = subprocess.run(
        PYTEST, cwd=tmp_path, env=os.environ | own, capture_output=True, text=True
    ).stdout
    assert "1 failed, 2 passed" in out, out
    events = out.partition("kv_cluster events")[2]
    assert "test: stop n1" in events and "Z n1 " in events
    assert os.listdir(home) == ["config.toml"]


HANGS = """
import os, pathlib, signal, time

def test_hangs(kv_cluster):
    kv_cluster.pause("n1")
    if os.fork() == 0:  # a worker that outlives pytest
        for _ in range(1_200):
            if list(pathlib.Path().glob("kvctl-*")):
                time.sleep(0.1)
        os._exit(0)
    pathlib.Path("ready").touch()
    signal.pause()
"""


@pytest.mark.parametrize("workers", ["0", "1"])
def test_nothing_stays_when_pytest_is_killed(tmp_path, workers):
    (tmp_path / "test_it.py").write_text(HANGS)
    command = *PYTEST, "-n", workers, "-o", "kv_cluster_nodes=1"
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | {"TMPDIR": str(tmp_path)}) as run:
        try:
            assert eventually((tmp_path / "ready").exists, 60)
            children = psutil.Process(run.pid).children(recursive=True)
            nodes = [child for child in children if "kvnode" in child.cmdline()]
            assert nodes and list(tmp_path.glob("kvctl-*"))
        finally:
            run.kill()
    assert eventually(lambda: not list(tmp_path.glob("kvctl-*")), 60)
    assert all(not node.is_running() or node.status() == psutil.STATUS_ZOMBIE for node in nodes)


FORKS = """
import multiprocessing, os, sys
from concurrent.futures import ProcessPoolExecutor
from kvctl.testing import cluster

with cluster(1) as c:
    if os.fork() == 0:
        sys.exit()
    assert os.wait()[1] == 0
    pool = ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
    assert pool.submit(abs, -1).result() == 1
    c.client(timeout=10).put("k", b"v")
    c.reset()
"""


def test_a_forked_child_neither_ends_the_cluster_nor_holds_up_its_end():
    subprocess.run([sys.executable, "-c", FORKS], check=True, timeout=100)
