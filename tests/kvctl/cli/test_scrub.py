"""What `repair scrub` says when its time is over."""

from unittest.mock import Mock

import pytest

from kvctl.client.errors import Indeterminate
from kvctl.operate.damage import _wait
from tests.harness.kvctl.reports import N1, cluster, report


@pytest.mark.parametrize(("node", "text"), [("n1", "work goes on"), ("n2", "no answer from n2")])
def test_a_timeout_tells_a_silent_node_from_a_busy_one(node, text):
    client = Mock()
    client.admin.status.return_value = cluster(report(N1))
    client.admin.ask_each.return_value = {}
    with pytest.raises(Indeterminate, match=text):
        _wait(client, [node], lambda _: False, 0)
