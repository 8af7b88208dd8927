"""Each shipped alert fires on the samples that it is for, and none on those of a healthy node."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.source import ROOT

RULES = ROOT / "deploy/prometheus/alerts.yml"
MINUTES = 130
HEALTHY = {
    "up": "1+0",
    "kvnode_ready": "1+0",
    "kvnode_writable": "1+0",
    'kvnode_info{version="1"}': "1+0",
    'kvnode_members{state="down"}': "0+0",
    "kvnode_partitions_without_quorum": "0+0",
    'kvnode_requests_total{outcome="ok"}': "0+1000",
    'kvnode_requests_total{outcome="conflict"}': "0+1000",
    'kvnode_requests_total{outcome="unavailable"}': "0+1",
    'kvnode_request_duration_seconds_bucket{le="0.01"}': "0+100",
    'kvnode_request_duration_seconds_bucket{le="1.0"}': "0+100",
    'kvnode_request_duration_seconds_bucket{le="+Inf"}': "0+100",
    'kvnode_commit_duration_seconds_bucket{le="0.01"}': "0+100",
    'kvnode_commit_duration_seconds_bucket{le="1.0"}': "0+100",
    'kvnode_commit_duration_seconds_bucket{le="+Inf"}': "0+100",
    "kvnode_disk_free_bytes": "20000000000-1000000",
    "kvnode_disk_headroom_bytes": "100000000+0",
    "kvnode_damaged_rows_total": "0+0",
    "kvnode_hints_age_seconds": "5+0",
    "kvnode_repair_age_seconds": "60+0",
    "kvnode_moving_partitions": "9+0",
    "kvnode_move_received_bytes_total": "0+1000",
    "kvnode_clock_skew_seconds": "0.1+0",
    'kvnode_refused_logins_total{cause="key"}': "0+1",
}
"""Series -> its first value, and what it gains each minute."""
ILL = [
    ("KvnodeDown", "up", "0+0"),
    ("KvnodeQuorumLost", "kvnode_partitions_without_quorum", "3+0"),
    ("KvnodeMemberDown", 'kvnode_members{state="down"}', "1+0"),
    ("KvnodeNotReady", "kvnode_ready", "0+0"),
    ("KvnodeRequestsFailing", 'kvnode_requests_total{outcome="unavailable"}', "0+50"),
    ("KvnodeSlowRequests", 'kvnode_request_duration_seconds_bucket{le="0.01"}', "0+50"),
    ("KvnodeSlowCommits", 'kvnode_commit_duration_seconds_bucket{le="0.01"}', "0+50"),
    ("KvnodeDiskFilling", "kvnode_disk_free_bytes", "400000000+0"),
    ("KvnodeDiskFilling", "kvnode_disk_free_bytes", "20000000000-100000000"),
    ("KvnodeDiskFilling", "kvnode_disk_headroom_bytes", "11000000000+0"),
    ("KvnodeRefusesWrites", "kvnode_writable", "0+0"),
    ("KvnodeDamagedRows", "kvnode_damaged_rows_total", "0+1"),
    ("KvnodeHintsOld", "kvnode_hints_age_seconds", "0+60"),
    ("KvnodeRepairLate", "kvnode_repair_age_seconds", "0+60"),
    ("KvnodeMoveStuck", "kvnode_move_received_bytes_total", "7+0"),
    ("KvnodeClockSkew", "kvnode_clock_skew_seconds", "3+0"),
    ("KvnodeVersionsDiffer", 'kvnode_info{version="2"}', "1+0"),
    ("KvnodeLoginsRefused", 'kvnode_refused_logins_total{cause="key"}', "0+60"),
]


def samples(job: str, series: dict[str, str]) -> Iterator[dict[str, str]]:
    """The series of one cluster, as promtool reads them."""
    for name, values in series.items():
        metric, _, labels = name.removesuffix("}").partition("{")
        target = f'{metric}{{job="{job}", instance="kv1:9101", {labels}}}'
        yield {"series": target, "values": f"{values}x{MINUTES}"}


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_each_alert_fires_on_its_samples_and_on_no_others(tmp_path: Path) -> None:
    """One Prometheus watches a healthy cluster, and one for each illness."""
    assert {name for name, _, _ in ILL} == set(re.findall(r"alert: (\w+)", RULES.read_text()))
    inputs, firing = [*samples("kvnode", HEALTHY)], []
    for number, (alert, series, values) in enumerate(ILL):
        inputs += samples(f"kvnode-{number}", HEALTHY | {series: values})
        firing.append({"labels": f'{{alertname="{alert}", job="kvnode-{number}"}}', "value": 1})
    query = {
        "expr": 'count by (alertname, job) (ALERTS{alertstate="firing"})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": firing,
    }
    case = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    file = tmp_path / "tests.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [case]}))
    for words in (("check", "rules", "--lint-fatal", RULES), ("test", "rules", file)):
        ran = subprocess.run(["promtool", *words], capture_output=True, text=True)
        assert ran.returncode == 0, ran.stdout + ran.stderr
