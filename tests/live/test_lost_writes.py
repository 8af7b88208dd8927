"""`kvctl fault lose-writes`, and named writers across a network partition, on real nodes."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path

import pytest

from kvctl.cli.keys.values import put
from kvctl.cli.line.running import Ctl, Shared
from kvctl.client.errors import Invalid, Refused
from kvctl.facts.diagnosis.clients import REMOVED_MIN
from kvctl.operate import lostwrites, nodefaults
from kvctl.operate.permissions import permissions_of
from kvnode.core.values.hashtree import HashTree, span_of
from kvnode.protocol.ring import Partition, partition_of
from tests.conftest import Kvctl
from tools.live.procs import Cluster
from tools.live.watching import all_up, drained, hints, reports, states, until

ANSWER_S = 10.0


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Five nodes that allow faults."""
    with Cluster(tmp_path_factory.mktemp("lost"), 5, "-q", "16", "--allow-faults") as nodes:
        yield nodes


@pytest.fixture
def ctl(kvctl: Kvctl, cluster: Cluster) -> Iterator[Kvctl]:
    """The command line of that cluster, which is healed afterwards."""
    kvctl.env |= {"KVCTL_CONNECT": cluster.endpoints, "KVCTL_TIMEOUT": "10s"}
    yield kvctl
    with cluster.client(ANSWER_S) as client:
        nodefaults.heal(client, "", ANSWER_S)
        until(lambda: all_up(client, 5) and drained(client, 5), "the cluster is whole")


def test_only_merkle_repair_brings_the_lost_writes(cluster: Cluster, ctl: Kvctl) -> None:
    """The node lacks three expiring keys outside the cache, and no hint exists."""
    assert ctl("cache", "set", "5", "10MB", "--yes").code == 0
    assert ctl("repair", "pause").code == 0
    result = ctl("fault", "lose-writes", "n2", "--db", "5", "-o", "json").json
    assert (result["db"], result["written"], len(result["lost"])) == (0, 1000, 3)
    with cluster.client(ANSWER_S) as client:

        def lacking() -> list[str]:
            copies = (r for key in result["lost"] for r in client.admin.explain(key).replicas)
            return [copy.node for copy in copies if copy.state != "present"]

        assert lacking() == ["n2"] * 3
        assert hints(client) == 0 and not nodefaults.gather(client).each()
        assert ctl("repair", "resume").code == 0
        until(lambda: not lacking(), "repair has brought the keys")
        assert ctl("fault", "heal", "--all").code == 0
        items = list(client.scan(prefix=result["prefix"]))
        assert len(items) == 1000 and all(item.siblings[0].expires_at for item in items)
        expiries = sorted(item.siblings[0].expires_at for item in items)
        spans = zip(expiries, expiries[REMOVED_MIN - 1 :], strict=False)
        assert min(last - first for first, last in spans) > 60_000, "no mass removal"


def test_a_large_loss_is_spread_over_all_partitions_of_the_node(
    cluster: Cluster, ctl: Kvctl
) -> None:
    """The node lacks every key, each other owner has it, and no hint exists."""
    assert ctl("repair", "pause").code == 0
    result = ctl("fault", "lose-writes", "n3", "--keys", "40", "-o", "json").json
    assert (result["written"], len(set(result["lost"])), result["ttl_s"]) == (40, 40, 600)
    with cluster.client(ANSWER_S) as client:
        ring = client.admin.ring()
        owned = {p for p in range(ring.q) if "n3" in ring.owner_ids(p)}
        assert {partition_of(key.encode(), ring.q) for key in result["lost"]} == owned

        def lacking() -> list[str]:
            copies = (r for key in result["lost"] for r in client.admin.explain(key).replicas)
            return [copy.node for copy in copies if copy.state != "present"]

        assert lacking() == ["n3"] * 40
        assert hints(client) == 0 and not nodefaults.gather(client).each()
        assert ctl("repair", "resume").code == 0
        until(lambda: not lacking(), "repair has brought the keys")
        items = list(client.scan(prefix=result["prefix"]))
        assert len(items) == 40 and all(item.siblings[0].expires_at for item in items)


def test_a_large_loss_is_bounded_and_needs_room_on_every_owner(
    cluster: Cluster, ctl: Kvctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both are known before anything is written."""
    with cluster.client(ANSWER_S) as client:
        for keys in (0, -1, 200_001):
            with pytest.raises(Invalid, match="200,000"):
                lostwrites.plan_loss(client, "n3", keys)
        with monkeypatch.context() as patch, pytest.raises(Refused, match="has room for"):
            patch.setattr(lostwrites, "KEY_DISK_BYTES", 2**50)
            lostwrites.plan_loss(client, "n3", 100)
        assert ctl("fault", "nearly-full-disk", "n1", "--yes").code == 0
        until(lambda: not reports(client)["n1"].writable, "n1 is full")
        with pytest.raises(Refused, match="n1 takes no writes"):
            lostwrites.plan_loss(client, "n3", 100)
        nodefaults.heal(client, "", ANSWER_S)
        until(lambda: reports(client)["n1"].writable, "n1 has room again")


def test_nothing_is_written_unless_every_owner_allows_faults(tmp_path: Path) -> None:
    """It is not enough that the named node allows them."""
    with Cluster(tmp_path, 3, "-q", "16") as nodes:
        nodes.stop("n1")
        nodes._flags += ("--allow-faults",)
        nodes.start("n1")
        nodes.wait_up()
        with nodes.client(ANSWER_S) as client:
            permissions = permissions_of(client)
            assert permissions is not None and permissions.without_faults == {"n2", "n3"}
            for keys in (None, 100):
                with pytest.raises(Refused, match="--allow-faults"):
                    lostwrites.lose_writes(client, lostwrites.plan_loss(client, "n1", keys))
            assert [report.keys for report in reports(client).values()] == [0, 0, 0]


@pytest.mark.parametrize("owners_cut_off", [0, 1])
def test_one_writer_is_warned_and_two_make_siblings(
    cluster: Cluster,
    ctl: Kvctl,
    owners_cut_off: int,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """`explain` shows both sides meanwhile, also one that has only hints."""
    key = f"seat:{owners_cut_off}"
    monkeypatch.setenv("KVCTL_HOME", str(ctl.home))
    monkeypatch.setattr("kvctl.cli.keys.write.NOTICE_GATHER_MS", 600)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)

    def notice(value: str, via: str, writer: str | None = None) -> str:
        shared = Shared()
        shared.take(None, False, cluster.endpoints, "10s")
        running = Ctl(shared)
        try:
            put(running, key, value, via=via, as_=writer)
        finally:
            running.close()
        return capsys.readouterr().err

    with cluster.client(ANSWER_S) as client:
        placed = client.admin.explain(key)
        left = (*placed.owners[:owners_cut_off], *placed.fallbacks)
        right = placed.owners[-1]
        assert ctl("fault", "partition", ",".join(left), "--for", "5m", "--yes").code == 0
        until(
            lambda: "down" in {*states(client, right).values(), *states(client, left[0]).values()},
            "the cut is noticed",
        )
        assert notice("first", left[0]) == ""
        text = notice("second", right)
        assert 'replaces "first"' in text and "--as NAME" in text
        assert notice("third", left[0], "bob") == ""
        shown = ctl("explain", key, "-o", "table").text
        assert 'R=1  "second"' in shown and 'R=1  "third"' in shown
        nodefaults.heal(client, "", ANSWER_S)
        until(lambda: drained(client, 5), "hints are delivered")
        until(
            lambda: all_up(client, 5) and not any(r.avoided for r in reports(client).values()),
            "all nodes use each other again",
        )
    assert ctl("get", key, "-r", "all", "--siblings").text.split() in (
        ["second", "third"],
        ["third", "second"],
    )
    assert ctl("delete", key, "--as", "../bob").code == 2
    assert ctl("delete", key, "--as", "Bob").code == 0
    assert [path.name for path in (ctl.home / "authors").iterdir()] == ["bob"]


@pytest.mark.parametrize("q", [16, 256])
def test_a_tree_estimates_the_keys_of_a_partition_that_is_fuller_than_the_others(q: int) -> None:
    """The mean over all partitions would say that the tree has gained nothing."""
    tree = HashTree()
    keys = (b"key:%d" % number for number in count())
    for key in islice((key for key in keys if partition_of(key, q) == 1), 1000):
        tree.change(key, b"", b"digest")
    assert tree.keys_in(span_of(Partition(1), q)) == pytest.approx(1000, rel=0.1)
    assert tree.keys_in(span_of(Partition(2), q)) == 0
