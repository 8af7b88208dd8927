"""Clients at a healthy node, beside one that is slow, paused, lossy, restarting or in another rack."""

from statistics import mean

import pytest

from bench.faults.virtual import HOT, LONGEST_MS, across_racks, beside_fault


@pytest.mark.parametrize("fault", ["paused", "network 100 ms late", "lossy", "restarted"])
def test_no_kind_of_client_notices_a_faulty_node(fault):
    for name, waits in beside_fault(1, 5, fault, for_ms=1_000, after_ms=500).items():
        assert not waits.failures and max(waits.ms) <= LONGEST_MS, name


def test_writers_of_a_hot_key_let_its_slow_owner_finish():
    assert not beside_fault(1, 5, "network 100 ms late", exposed=True)[HOT].failures


def test_requests_leave_their_rack_only_for_a_majority():
    means = {name: mean(waits.ms) for name, waits in across_racks(1, 3, for_ms=1_000).items()}
    for name in ("get, r=1", "put, w=1", "get, r=local", "put, w=local", "eventual GetItem"):
        assert means[name] < 5, name
    for name in ("get, r=default", "put, w=default", "Redis GET"):
        assert 40 < means[name] < 50, name


def test_no_worker_of_a_queue_fails_when_the_node_that_commits_for_it_pauses():
    (waits,) = beside_fault(1, 5, "paused", for_ms=2_500, after_ms=100, queue_beside="n1").values()
    assert not waits.failures
