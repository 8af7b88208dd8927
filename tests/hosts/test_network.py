"""What real networks do to a cluster with keys. Each case runs under load, and ends with the checker's
verdict.
"""

from __future__ import annotations

import signal
import sys
import time

import pytest

from tests.conftest import eventually
from tests.harness.fronts.certificates import certificate
from tests.hosts.network import ip4, ip6
from tests.hosts.site import PORT, WITHIN_S, Site

SERVES_S = 3.0
"""How soon after the end of a cut every node must serve."""
LONG_CUT_S = 80.0
"""By then the kernel would wait a minute for its next attempt to connect."""


def by_name(number: int) -> str:
    return f"kv{number}"


def through_each(count: int) -> list[str]:
    """Writes of mode `strong` through each node: they succeed only if it reaches a majority."""
    return [f"strong@n{number}" for number in range(1, count + 1)]


def heal_and_time(site: Site, ways: list[str]) -> float:
    """End all cuts. How long it takes until the last of these ways works."""
    for host in site.network.hosts.values():
        host.heal()
    healed = time.monotonic()
    return max(site.served_after(way, healed) for way in ways)


@pytest.mark.parametrize("direction", ["both ways", "inbound"])
def test_a_node_serves_within_three_seconds_after_a_long_cut(site: Site, direction: str) -> None:
    """The clients are cut off from it, too."""
    *majority, third = site.add_hosts(3)
    site.found(3)
    site.begin_load(*through_each(3), "eventual")
    third.drop_from(*majority, site.op)
    for host in (*majority, site.op) if direction == "both ways" else ():
        host.drop_from(third)
    cut = time.monotonic()
    site.go_on_for(LONG_CUT_S)
    assert {bool(write.problem) for write in site.writes("strong@n3", cut + 1)} == {True}
    assert site.failures("eventual", cut) == []
    assert site.served_after("strong@n1", cut + 1) < SERVES_S
    took = heal_and_time(site, through_each(3))
    print(f"served {took:.2f} s after a cut of {LONG_CUT_S:.0f} s, {direction}")
    assert took < SERVES_S
    site.judge()


@pytest.mark.parametrize("both_ways", [True, False])
def test_check_names_a_link_that_a_firewall_cuts(site: Site, both_ways: bool) -> None:
    """Without load. TCP needs both directions, so a rule on one host kills the whole link."""
    first, second, _ = site.add_hosts(3)
    site.found(3)
    second.drop_from(first)
    if both_ways:
        first.drop_from(second)
    text = "the link between n1 and n2 is dead"
    assert eventually(lambda: text in site.findings().get("network", ""), WITHIN_S), site.findings()
    status = site.kvctl("status")
    assert len(status["sides"]) == 1
    assert status["quorums"]["one_failure_away"] == status["q"]
    refused = site.op.run("kvctl", "node", "can-stop", "n3")
    assert refused.returncode == 8, refused.stdout
    assert site.kvctl("node can-stop n1")["can_stop"]
    first.heal()
    second.heal()
    site.wait_healthy()


def test_the_cluster_serves_within_three_seconds_after_a_cut_of_any_length(site: Site) -> None:
    """No node reaches another. The lengths lie just after TCP's attempts to send again."""
    hosts = site.add_hosts(3)
    site.found(3)
    site.begin_load(*through_each(3))
    took = {}
    for seconds in (0.7, 1.6, 3.3, 6.5, 13.0):
        for host in hosts:
            host.drop_from(*(other for other in hosts if other is not host))
        site.go_on_for(seconds)
        took[seconds] = round(heal_and_time(site, through_each(3)), 2)
        site.wait_healthy()
    print(f"length of the cut -> seconds until each node served: {took}")
    assert max(took.values()) < SERVES_S, took
    site.judge()


def test_with_one_node_dead_and_a_silent_name_server_no_write_fails(site: Site) -> None:
    hosts, server = site.add_hosts(3), site.network.add("dns", 53)
    records = [f"{host.name}={ip4(host.number)}" for host in hosts]
    server.spawn([sys.executable, "-m", "tests.hosts.nameserver", ip4(53), *records], "queries")
    assert eventually((server.home / "queries").read_text)
    for host in (*hosts, site.op):
        host.set_name_server(ip4(53))
    site.found(3, by_name)
    ways = "eventual", "quorum", "strong"
    site.begin_load(*ways, routed=True)
    (server.home / "silent").touch()
    site.stop("n3", signal.SIGKILL)
    dead = time.monotonic()
    site.go_on_for(25)  # two look-ups give up in this time
    assert f"ignored {ip4(1)}" in (server.home / "queries").read_text()
    for way in ways:
        # A write that n3 had in hand when it died may end with an unknown outcome.
        assert site.failures(way, dead, sent_after=dead) == []
        assert len(site.writes(way, dead)) > 25
    (server.home / "silent").unlink()
    site.start("n3")
    site.wait_healthy()
    site.judge()


def test_two_members_swap_addresses_while_one_resolver_is_stale(site: Site) -> None:
    hosts = site.add_hosts(5)
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    site.found(5, by_name)
    ways = [f"{way}+" for way in through_each(5)]
    site.begin_load(*ways)
    for node, number in (("n2", 3), ("n3", 2)):
        site.stop(node)
        site.host(node).set_number(number)
    site.network.forget_neighbours()
    swapped = {host.name: ip4(host.number) for host in hosts}
    for host in (*hosts[1:], site.op):
        host.set_names(swapped)
    site.start("n2")
    site.start("n3")
    assert eventually(lambda: "n3 of cluster" in site.log("n1"), WITHIN_S), site.logs()
    assert eventually(lambda: "addresses" in site.findings(), WITHIN_S), site.findings()
    hosts[0].set_names(swapped)
    site.wait_healthy()
    mended = time.monotonic()
    site.go_on_for(3)
    assert [site.failures(way, mended + 1, sent_after=mended) for way in ways] == [[]] * 5
    site.judge()


def test_a_node_of_another_cluster_at_a_members_address_gets_no_write(site: Site) -> None:
    """It has the same keys, and the same names of node and cluster."""
    site.add_hosts(3)
    site.found(3)
    site.begin_load("eventual", "strong", routed=True)
    site.stop("n3")
    site.start("n3", "--bootstrap", f"n3={site.addresses['n3']}", "-n", "1", data="other")
    assert eventually(lambda: "n3 of cluster" in site.log("n1"), WITHIN_S), site.logs()
    met = time.monotonic()
    site.go_on_for(5)
    assert site.failures("eventual", met) == site.failures("strong", met) == []
    assert site.kvctl(f"scan --count --connect {site.addresses['n3']}")["count"] == 0
    site.stop("n3")
    site.start("n3")
    site.wait_healthy()
    site.judge()


@pytest.mark.parametrize("known_by", ["name", "number"])
def test_a_member_returns_with_its_disk_under_a_new_address(site: Site, known_by: str) -> None:
    """The old address is silent."""
    hosts = site.add_hosts(3)
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    site.found(3, by_name if known_by == "name" else ip4)
    site.begin_load("strong@n3", "eventual", routed=True)
    began = time.monotonic()
    hosts[2].power_off()
    hosts[2].set_number(33)
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    if known_by == "number":
        site.addresses["n3"] = f"{ip4(33)}:{PORT}"
    site.start("n3")
    took = site.served_after("strong@n3", time.monotonic())
    print(f"served {took:.1f} s after its start under a new address, known by {known_by}")
    site.wait_healthy()
    assert site.failures("eventual", began) == []
    site.judge()


def test_members_clients_and_doors_speak_ipv6(site: Site) -> None:
    hosts = site.add_hosts(3)
    for host in (*hosts, site.op):
        host.sh("ip -4 addr flush dev eth0")
    tls = certificate(site.op.home, "doors")
    doors = "--redis", "[::]:8001", "--tls-cert", tls.cert, "--tls-key", tls.key
    site.found(3, lambda number: f"[{ip6(number)}]", *doors)
    site.begin_load(*through_each(3))
    ask = (
        "import redis, sys; print(redis.Redis(sys.argv[1], 8001, username='admin', ssl=True,"
        " password=open(sys.argv[2]).read().strip(), ssl_cert_reqs='none').incr('visits'))"
    )
    ran = site.op.run(sys.executable, "-c", ask, ip6(2), str(site.keys.password_file("admin")))
    assert ran.stdout == "1\n", ran.stderr
    hosts[2].drop_from(*hosts[:2])
    site.go_on_for(5)
    assert heal_and_time(site, through_each(3)) < SERVES_S
    site.judge()


def test_a_host_vanishes_and_is_replaced(site: Site) -> None:
    site.add_hosts(4)
    site.found(3)
    site.begin_load("eventual", "quorum", "strong@n1", routed=True)
    began = time.monotonic()
    site.host("n3").power_off()
    site.addresses["n4"] = f"{ip4(4)}:{PORT}"
    site.start("n4", "--join", site.addresses["n1"])
    staged = eventually(
        lambda: not site.op.run("kvctl", "cluster", "replace", "n3", "n4").returncode
    )
    assert staged, site.logs()
    site.kvctl("cluster plan")
    site.kvctl("cluster commit --yes")
    site.kvctl("wait ring-ready --timeout 110s")
    site.wait_healthy()
    site.served_after("strong@n1", time.monotonic())
    assert site.failures("eventual", began) == site.failures("quorum", began) == []
    site.judge()
