"""Networks that fail requests and spare heartbeats. The cluster is idle, and `can-stop` must know all the same."""

from __future__ import annotations

import pytest

from tests.conftest import eventually
from tests.hosts.site import WITHIN_S, Site


def firewall(rule: str) -> str:
    return f"nft 'table inet bad {{ chain in {{ type filter hook input priority 0; {rule} drop; }}; }}'"


FAULTS = {
    "a wrong MTU": firewall("meta length > 1200"),
    "a cable that damages most large packets": firewall(
        "meta length > 1000 numgen random mod 10 < 9"
    ),
    "a port at 50 kbit/s": "tc qdisc add dev eth0 root tbf rate 50kbit burst 2000 latency 5s",
    "a firewall that forgets busy connections": firewall("ct bytes > 8000"),
}
"""What is done on the third host."""
HEAL = "nft flush ruleset; tc qdisc del dev eth0 root || true"


@pytest.mark.parametrize("fault", FAULTS)
def test_no_node_may_stop_beside_one_that_requests_do_not_reach(site: Site, fault: str) -> None:
    *_, third = site.add_hosts(3)
    site.found(3)
    third.sh(FAULTS[fault])

    def is_refused() -> bool:
        return site.op.run("kvctl", "node", "can-stop", "n2").returncode == 8

    assert eventually(is_refused, WITHIN_S)
    assert all(is_refused() for _ in range(5))
    third.sh(HEAL)
    site.wait_healthy()
