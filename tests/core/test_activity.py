"""The sampling of a node's requests, on a clock of the test's own."""

from __future__ import annotations

from random import Random

import msgspec
import pytest

from kvctl.facts.activity import KeyName, combine
from kvnode import config
from kvnode.core.metering.activity import Activity
from kvnode.core.metering.instruments import Instruments, TimeSpent
from kvnode.protocol.activity import AskActivity, AskHotKeys, ProcessPause
from kvnode.protocol.messages import Get, Hello, Put, Transact
from kvnode.protocol.ring import partition_of
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import DEFAULT, EVENTUAL
from tests.harness.kvctl.reports import ring3

RING = ring3()


class Sampled:
    """The least of a node that has an `Activity`."""

    def __init__(self):
        self.now, self.waiting_since, self.turn = 1e6, 0, 0
        self.activity = Activity(self, frozenset({b"GET"}), 25)

    @property
    def cluster_wall(self):
        return int(self.now)

    def serve(self, requests, ms, commit_ms=0):
        began = self.now
        self.activity.arrived(b"client", requests)
        while commit_ms and self.now + commit_ms <= began + ms:
            self.turn += 1
            self.activity.stalls.commits.append((self.turn, self.now))
            self.now += commit_ms
            self.activity.stalls.committed(self.turn)
        self.now = began + ms
        self.activity.answered(b"client", [Hello(request.rid) for request in requests])

    def report(self, kind=AskActivity):
        return self.activity.report(kind(1), lambda key: partition_of(key, RING.q))


def get(key, rid=1):
    return Get(rid, key, DEFAULT, EVENTUAL, 1_000)


def put(key):
    return Put(1, key, b"a secret", DEFAULT, EVENTUAL, 1_000)


@pytest.mark.parametrize("as_list", [False, True])
@pytest.mark.parametrize(("per_s", "batch"), [(50, 1), (2_000, 1), (2_000, 10), (20_000, 200)])
def test_a_key_with_a_tenth_of_the_traffic_is_first_although_it_comes_in_step(
    per_s, batch, as_list
):
    node, rng = Sampled(), Random(per_s)
    keys = [b"k%d" % rng.randrange(10_000) if n % 10 else b"hot" for n in range(per_s * 9 // 2)]
    for first in range(0, len(keys), batch):
        some = keys[first : first + batch]
        gets = [get(key, rid) for rid, key in enumerate(some)]
        node.serve([Transact(1, (), 1_000, gets=some)] if as_list else gets, 1_000 * batch / per_s)
    report = node.report()
    found = combine(RING, {"n1": report}, KeyName)
    assert found.keys[0].name.key == b"hot"
    assert found.keys[0].share == pytest.approx(0.1, abs=0.04)
    assert found.per_s == pytest.approx(per_s, rel=0.1)
    assert found.clients[0].per_s == pytest.approx(per_s, rel=0.1)
    assert set(found.hot_partitions) <= {partition_of(b"hot", RING.q)}
    assert not any(node.activity.timed.values())
    node.now += 5_000
    assert node.report().keys == ()


def test_memory_is_bounded_and_an_outlier_is_logged_among_many_slow_requests():
    node = Sampled()
    for number in range(2_000):
        node.serve([put(b"%d" % number)], 30)
    node.serve([put(b"outlier")], 90)
    node.serve([Transact(1, (), 1, gets=[b"%d" % n for n in range(200_000)])], 1)
    report = node.report()
    assert (len(report.slow), report.slow[-1].key) == (config.SLOW_REQUESTS_KEPT, b"outlier")
    assert report.samples < 2 * config.ACTIVITY_SAMPLES_MAX
    assert len(report.keys) <= config.ACTIVITY_ROWS
    assert b"secret" not in msgspec.msgpack.encode(report)
    assert node.report(AskHotKeys).slow == node.report(AskHotKeys).clients == ()


@pytest.mark.parametrize(
    ("own_ms", "other_ms", "cause"),
    [(100, 0, "disk of n1"), (0, 200, "disk of n2"), (6, 6, "replicas"), (0, 0, "replicas")],
)
def test_a_disk_is_named_only_if_its_commits_explain_the_wait(own_ms, other_ms, cause):
    asked, other = Sampled(), Sampled()
    asked.serve([put(b"k")], 200, own_ms)
    other.serve([], 200, other_ms)
    (entry,) = combine(RING, {"n1": asked.report(), "n2": other.report()}, KeyName).slow
    assert (entry.request.took_ms, entry.waited_for) == (200, cause)


class SoundDisk(Instruments):
    def __init__(self, spent, pauses=()):
        self.time_spent = lambda *_: spent
        self.pauses = lambda: pauses
        self.disk_was_slow = lambda *_: False


@pytest.mark.parametrize(
    ("spent", "cause"),
    [
        (TimeSpent(paused_ms=150), "pause of n1"),
        (TimeSpent(cpu_ms=180), "cpu of n1"),
        (TimeSpent(50, 50, 50), "unknown"),
        (TimeSpent(5, 5, 5), "replicas"),
    ],
)
def test_a_commit_that_the_process_has_delayed_is_not_blamed_on_the_disk(spent, cause):
    node = Sampled()
    node.activity.instruments = SoundDisk(spent)
    node.serve([put(b"k")], 200, 200)
    assert combine(RING, {"n1": node.report()}, KeyName).slow[0].waited_for == cause


def test_the_pause_of_another_owner_is_named():
    asked, other = Sampled(), Sampled()
    other.activity.instruments = SoundDisk(TimeSpent(), (ProcessPause(1e6, 1e6 + 190),))
    asked.serve([get(b"k")], 200)
    (entry,) = combine(RING, {"n1": asked.report(), "n2": other.report()}, KeyName).slow
    assert entry.waited_for == "pause of n2"


def test_each_request_of_a_batch_is_charged_its_own_work():
    node, records = Sampled(), []
    activity = node.activity
    activity.instruments.on_request = records.append
    light, heavy, forwarded = (Transact(rid, (KeyStep(b"k", b"EVAL"),), 0) for rid in range(3))
    activity.arrived(b"client", [light])  # the heavy one was not drawn as a sample
    activity.forwarded_work["n2", forwarded.rid] = 0
    batch = [(b"client", light), (b"client", heavy), ("n2", forwarded)]
    for _ in range(2):
        activity.evaluated(batch, [50, 90_000, 700], pages=0)
    node.now += 500
    activity.answered(b"client", [Hello(light.rid), Hello(heavy.rid)])
    assert [record.work_us - config.WRITE_WORK_US for record in records] == [100, 180_000]
    assert activity.forwarded_work == {("n2", forwarded.rid): 1_400}
