"""Nodes that were started on the wrong data directory are named, with advice that helps."""

import pytest

from kvctl.facts.directories import OWN_DIRECTORY
from kvctl.facts.rules import findings
from tests.harness.kvctl.reports import N2, N3, cluster


@pytest.mark.parametrize(("owner", "swapped"), [(N2, True), ("n9", False)])
def test_swapped_directories_are_named_and_no_futile_start_is_advised(owner, swapped):
    ended = {
        node: f"/data/{node} belongs to node {other}, not {node}: name another directory"
        for node, other in ((N2, N3), (N3, owner))
    }
    found = {each.rule: each for each in findings(cluster(down=[N2, N3]), ended)}
    assert ("the data directories of n2 and n3 are swapped" in found["members"].detail) == swapped
    assert found["members"].next == found["r and w available"].next == OWN_DIRECTORY
