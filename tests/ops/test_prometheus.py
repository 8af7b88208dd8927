"""docs/monitoring.md "Scrape three machines", on the cluster with keys of docs/deployment.md."""

from __future__ import annotations

import json
import re
import shutil

import pytest

from tests.conftest import eventually
from tests.hosts.network import ROOT, Host, ip4
from tests.hosts.pages import blocks, follow, sections
from tests.hosts.site import WITHIN_S, Site

DASHBOARD = json.loads((ROOT / "deploy/grafana/dashboard.json").read_text())
RULES = (ROOT / "deploy/prometheus/alerts.yml").read_text()
ASK = """
import json, sys, urllib.parse, urllib.request
def get(path):
    return json.load(urllib.request.urlopen("http://127.0.0.1:9090/api/v1/" + path))["data"]
results = [get("query?" + urllib.parse.urlencode({"query": q}))["result"] for q in sys.argv[1:]]
print(json.dumps([results, get("rules")["groups"][0]["rules"]]))
"""
OPEN = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode())"
TRAFFIC = """
import kvctl
with kvctl.Client(timeout=30) as kv:
    for number in range(20):
        kv.put(f"k{number}", b"v", mode="quorum")
        kv.get(f"k{number}", mode="quorum")
"""


def ask(op: Host, *queries: str) -> tuple[list[list[dict]], list[dict]]:
    """The series that each query finds, and the state of each rule."""
    ran = op.run("python", "-c", ASK, *queries)
    assert ran.returncode == 0, ran.stderr
    results, rules = json.loads(ran.stdout)
    return results, rules


@pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus is not installed")
def test_from_the_pages_alone_prometheus_scrapes_and_alerts(site: Site) -> None:
    """Every panel has data, and every rule is evaluated and names only series that exist."""
    hosts, op = site.add_hosts(3), site.op
    del op.env["KVCTL_KEY"]
    site.network.set_names({host.name: ip4(host.number) for host in hosts})
    (op.home / "deploy").symlink_to(ROOT / "deploy")
    machines = sections(ROOT / "docs/deployment.md")
    scrape, kill = blocks(ROOT / "docs/monitoring.md", "Scrape three machines")

    follow(op, machines["1"] + machines["2"] + machines["3"].partition("kvctl dashboard")[0])
    follow(op, scrape)
    wrong = "redis-cli -h kv2 -p 8001 --tls --cacert keys/doors.crt auth shop guess"
    assert op.sh(wrong).startswith("WRONGPASS")
    op.sh(f"python -c '{TRAFFIC}'")
    op.sh("kvctl cache set 15 64MB --yes")

    panels = [
        target["expr"].replace("$job", "kvnode").replace("$__rate_interval", "5m")
        for panel in DASHBOARD["panels"]
        for target in panel["targets"]
    ]
    selectors = set(re.findall(r"(?:kvnode_\w+|\bup)(?:\{.*?\})?", RULES))
    counted = (
        'sum(kvnode_requests_total{kind="put", mode="quorum", outcome="ok"}) >= 20',
        "sum(kvnode_refused_logins_total) > 0",
        "count(kvnode_keys == 21) == 3",
    )
    queries = [*panels, *selectors, *counted]

    def without_data() -> list[str]:
        return [q for q, found in zip(queries, ask(op, *queries)[0], strict=True) if not found]

    assert eventually(lambda: not without_data(), WITHIN_S), without_data()

    (founders,) = re.findall(r"(?m)^bootstrap=.*\n", machines["2"])
    note = f"python -c '{OPEN}' http://127.0.0.1:9090/api/v1/alerts > alerts.json\nstart_node"
    assert 'alertname="KvnodeDown", alertstate="firing", instance="kv3:9101"' in follow(
        op, founders + kill.replace("start_node", note)
    )
    link = "http://127.0.0.1:9090/user/docs/troubleshooting.html#a-node-is-down"
    assert f'"runbook":"{link}"' in (op.home / "alerts.json").read_text()
    assert 'id="a-node-is-down"' in op.sh(f"python -c '{OPEN}' {link}")
    rules = ask(op)[1]
    assert [rule["health"] for rule in rules] == ["ok"] * RULES.count("alert:")
    follow(op, "watch_hosts kv1 kv2")
    assert eventually(lambda: ask(op, "count(up) == 2")[0][0], WITHIN_S)
    assert ask(op, 'max_over_time(kvnode_members{state="down"}[10m]) == 1')[0][0]
