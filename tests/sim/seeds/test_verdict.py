"""The verdict of `status`, `check` and the console says what gets and puts meet. See
`tests/harness/truth/simulated.py`.
"""

import pytest
from msgspec.structs import replace

from kvnode.sim.cases.case import PlannedFault
from tests.harness.truth.simulated import (
    BEGINS_MS,
    KINDS,
    LASTS_MS,
    judge_faults,
    judge_kinds,
)


def fault(kind, node, *others, **fields):
    return PlannedFault(
        at_ms=BEGINS_MS, lasts_ms=LASTS_MS, kind=kind, nodes=(node,), others=others, **fields
    )


LOSSES = {
    "disks": [fault("slow-disk", "n1", amount=8_000), fault("slow-disk", "n2", amount=8_000)],
    "link": [fault("partition", "n1", "n2"), fault("kill", "n3")],
    "delay": [fault("delay", "n1", "n2", amount=3_000), fault("slow-disk", "n3", amount=8_000)],
    "mtu": [fault("large-packets", "n1", "n2", amount=1_200), fault("kill", "n3")],
    "data": [fault("dead-data", "n1", "n2"), fault("kill", "n3")],
    "reads": [fault("slow-reads-and-syncs", "n1", amount=400), fault("kill", "n3")],
    "new disk": [replace(fault("wipe", "n2"), lasts_ms=500), fault("kill", "n3")],
}


@pytest.mark.parametrize("name", LOSSES)
def test_requests_fail_where_the_verdict_says_lost_and_nowhere_else(name):
    verdict = judge_faults(2, 5, LOSSES[name])
    assert verdict.falsehoods == []
    assert verdict.counts["requests: fails"] > 0
    assert verdict.counts["through the named node"] > 0
    assert verdict.counts["requests: works"] > verdict.counts["requests: no claim"]


def test_no_node_may_stop_whose_partitions_need_a_link_that_loses_large_packets():
    assert judge_faults(2, 3, [fault("large-packets", "n1", "n2", amount=1_200)]).falsehoods == []


@pytest.mark.parametrize("kind", KINDS)
def test_the_verdict_is_true_beside_each_kind_of_fault(kind):
    verdict = judge_kinds(1 + KINDS.index(kind), (kind,))
    assert verdict.falsehoods == [], verdict.faults
