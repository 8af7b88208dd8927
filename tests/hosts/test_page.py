"""docs/deployment.md, block by block, in one shell on a host that is no member."""

from __future__ import annotations

import re
import shutil

import pytest

from tests.harness.kvctl.terminal import Terminal
from tests.hosts.network import ROOT, ip4
from tests.hosts.pages import follow, sections
from tests.hosts.site import Site

PAGE = ROOT / "docs/deployment.md"
CONSOLE = "kvctl dashboard"


@pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed")
def test_from_the_page_alone_a_keyed_cluster_is_founded_used_grown_and_mended(site: Site) -> None:
    hosts, op, page = site.add_hosts(5), site.op, sections(PAGE)
    del op.env["KVCTL_KEY"]
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    assert page.keys() == set("1234567"), "test_backup.py follows the last two"

    follow(op, page["1"] + page["2"])
    before, after = page["3"].split(CONSOLE)
    assert follow(op, before).endswith("\nhello\n")
    with Terminal(op.inside(*CONSOLE.split()), op.env) as console:
        console.until("3 up")
    assert follow(op, after) == "1\n"
    racks = {node["id"]: node["rack"] for node in site.kvctl("ring show")["members"]}
    assert racks == {"n1": "a", "n2": "b", "n3": "c"}

    stranger = hosts[4].run("kvctl", "get", "greeting", "--connect", "kv1:7001")
    assert (stranger.returncode, stranger.stdout) == (8, "")

    follow(op, page["4"])
    hosts[2].power_off()
    assert follow(op, page["5"]).endswith("\nhello\n")
    states = {node["id"]: node["state"] for node in site.kvctl("status")["nodes"]}
    assert states == dict.fromkeys(("n1", "n2", "n4", "n5"), "up")
    assert re.findall(r"kv\d", op.sh("cat prometheus/targets.yml")) == ["kv1", "kv2", "kv4", "kv5"]
    assert "me ordered CommitPlan" in op.sh("kvctl events --kind audit")
    assert follow(op, after) == "2\n"
