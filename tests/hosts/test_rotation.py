"""docs/rotation.md, block by block, while clients write."""

from __future__ import annotations

import shutil
import sys
import time

import pytest

from tests.conftest import eventually
from tests.hosts.network import COMMAND_S, ROOT, ip4
from tests.hosts.pages import blocks, follow, sections
from tests.hosts.site import WITHIN_S, Site

PAGE = ROOT / "docs/rotation.md"
WAYS = ("strong", "quorum")
REDIS = "redis-cli -h kv1 -p 8001 --tls --cacert keys/{} --user shop"
COUNT = """
import sys, time, redis
kv = redis.Redis("kv1", 8001, username="shop", password=open("keys/shop.password").read().strip(),
                 ssl=True, ssl_ca_certs="keys/doors.crt", retry=None, single_connection_client=True)
while True:
    print(kv.incr("visits"), flush=True)
    time.sleep(0.1)
"""


@pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed")
def test_every_credential_is_changed_and_a_stolen_host_shut_out_under_load(site: Site) -> None:
    hosts, op = site.add_hosts(4), site.op
    del op.env["KVCTL_KEY"]
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    machines = sections(ROOT / "docs/deployment.md")
    follow(op, machines["1"] + machines["2"] + machines["3"].partition("kvctl dashboard")[0])
    assert sections(PAGE).keys() == set("12345")
    make, renew = blocks(PAGE, "1. Renew the certificate")
    add, drop = blocks(PAGE, "2. Change a password")
    trust, switch, finish = blocks(PAGE, "5. Change the cluster's key")

    def write() -> object:
        began = time.monotonic()
        writer = op.spawn([sys.executable, "-m", "tests.hosts.probe", *WAYS], "probe.log")
        for way in WAYS:
            site.served_after(way, began)
        return writer

    def went_on(since: float) -> list:
        """The writes that have failed, once one of each way has succeeded again."""
        for way in WAYS:
            site.served_after(way, time.monotonic())
        return [failure for way in WAYS for failure in site.failures(way, since)]

    def ping(password: str, trusted: str = "doors.crt") -> str:
        line = f"REDISCLI_AUTH=$(cat {password}) {REDIS.format(trusted)} ping 2>&1 || true"
        return op.sh(line)

    writer = write()
    counter, counted = op.spawn([sys.executable, "-c", COUNT], "count.log"), op.home / "count.log"
    assert eventually(counted.read_text, WITHIN_S)
    began = time.monotonic()
    op.sh("cp keys/doors.crt keys/first.crt; cp keys/shop.password first.password")
    follow(op, make)
    assert ping("first.password", "trusted.crt") == "PONG\n"
    follow(op, renew + add)
    assert "verify failed" in ping("first.password", "first.crt")
    assert ping("first.password", "trusted.crt") == ping("keys/shop.password") == "PONG\n"
    seen = len(counted.read_text())
    assert eventually(lambda: len(counted.read_text()) > seen) and counter.poll() is None
    assert counted.read_text().replace("\n", "").isdigit()
    follow(op, drop)
    assert counter.wait(COMMAND_S) == 1 and "WRONGPASS" in ping("first.password")

    follow(op, sections(PAGE)["3"])
    site.wait_healthy()
    assert went_on(began) == []

    op.sh("cp -p keys/me.key first.key")
    follow(op, sections(PAGE)["4"] + trust)
    assert "the cluster's key is being changed" in site.findings()["keys"]
    went_on(began)
    writer.kill()
    writer, began = write(), time.monotonic()
    follow(op, switch + finish)
    # Only a write that a stopping node has in hand may fail, and it says that its outcome is open.
    failures = went_on(began)
    assert all("Indeterminate" in each.problem for each in failures), failures
    writer.kill()

    site.wait_healthy()
    for way in WAYS:
        kept = set(op.sh(f"kvctl scan probe:{way}: -o name").split())
        assert len(kept) >= len([w for w in site.writes(way, 0) if not w.problem])
    thief = hosts[2].run("env", "KVCTL_KEY=kv/n3.key", "kvctl", "status", "--connect", "kv1:7001")
    assert thief.returncode == 8 and "closes the connection for this key" in thief.stderr
    # A client that knows the stolen secret alone takes no member for one of its cluster.
    assert op.run("env", "KVCTL_KEY=first.key", "kvctl", "status").returncode == 8
