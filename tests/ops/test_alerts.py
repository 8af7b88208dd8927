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
from tools.manual_html import write_manual

RULES = ROOT / "deploy/prometheus/alerts.yml"
MINUTES, DAY = 130, 86_400
EXPIRY = 'kvnode_certificate_expiry_timestamp_seconds{of="doors"}'
HEALTHY = {
    "up": "1+0",
    "kvnode_ready": "1+0",
    "kvnode_writable": "1+0",
    'kvnode_info{version="1"}': "1+0",
    'kvnode_members{state="down"}': "0+0",
    "kvnode_partitions_without_quorum": "0+0",
    "kvnode_partitions_under_replicated": "0+0",
    "kvnode_partitions_in_one_rack": "0+0",
    'kvnode_requests_total{outcome="ok"}': "0+1000",
    'kvnode_requests_total{outcome="conflict"}': "0+1000",
    'kvnode_requests_total{outcome="unavailable"}': "0+1",
    'kvnode_request_duration_seconds_bucket{le="0.01"}': "0+100",
    'kvnode_request_duration_seconds_bucket{le="1.0"}': "0+100",
    'kvnode_request_duration_seconds_bucket{le="+Inf"}': "0+100",
    'kvnode_commit_duration_seconds_bucket{le="0.01"}': "0+100",
    'kvnode_commit_duration_seconds_bucket{le="1.0"}': "0+100",
    'kvnode_commit_duration_seconds_bucket{le="+Inf"}': "0+100",
    'kvnode_commands_total{protocol="dynamodb"}': "0+1000",
    'kvnode_dynamodb_errors_total{error="ConditionalCheckFailedException"}': "0+500",
    "kvnode_disk_free_bytes": "20000000000-1000000",
    "kvnode_disk_headroom_bytes": "100000000+0",
    "kvnode_damaged_rows_total": "0+0",
    "kvnode_disk_slow": "0+0",
    'kvnode_link_dead{peer="n2"}': "0+0",
    'kvnode_link_slow{peer="n2"}': "0+0",
    'kvnode_link_lossy{peer="n2"}': "0+0",
    "kvnode_hints_age_seconds": "5+0",
    "kvnode_repair_age_seconds": "60+0",
    "kvnode_moving_partitions": "9+0",
    "kvnode_move_received_bytes_total": "0+1000",
    "kvnode_clock_skew_seconds": "0.1+0",
    "kvnode_clock_error_seconds": "0+0",
    'kvnode_refused_logins_total{cause="key"}': "0+1",
    EXPIRY: f"{22 * DAY}+0",
    "kvnode_key_reload_failed": "0+0",
    'kvnode_cache_db_full{db="15"}': "0x124 1 0+0",
    "kvnode_starts_total": "9x110 1 2 3+0",  # a new disk, and two restarts
    "kvnode_oversized_writes_total": "4+0",
    "kvnode_last_backup_timestamp_seconds": f"{-DAY // 2}+0",
}
"""Series -> its first value, and what it gains each minute."""
ILL = [
    ("KvnodeDown", "up", "0+0"),
    ("KvnodeQuorumLost", "kvnode_partitions_without_quorum", "3+0"),
    ("KvnodeCopiesMissing", "kvnode_partitions_under_replicated", "16+0"),
    ("KvnodeRackAtRisk", "kvnode_partitions_in_one_rack", "128+0"),
    ("KvnodeMemberDown", 'kvnode_members{state="down"}', "1+0"),
    ("KvnodeLinkDead", 'kvnode_link_dead{peer="n2"}', "1+0"),
    ("KvnodeLinkSlow", 'kvnode_link_slow{peer="n2"}', "1+0"),
    ("KvnodeLinkLossy", 'kvnode_link_lossy{peer="n2"}', "1+0"),
    ("KvnodeDiskHangs", "kvnode_disk_slow", "1+0"),
    ("KvnodeNotReady", "kvnode_ready", "0+0"),
    ("KvnodeRequestsFailing", 'kvnode_requests_total{outcome="unavailable"}', "0+50"),
    ("KvnodeRequestsFailing", 'kvnode_dynamodb_errors_total{error="ServiceUnavailable"}', "0+50"),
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
    ("KvnodeClockWrong", "kvnode_clock_error_seconds", "-3+0"),
    ("KvnodeVersionsDiffer", 'kvnode_info{version="2"}', "1+0"),
    ("KvnodeLoginsRefused", 'kvnode_refused_logins_total{cause="key"}', "0+60"),
    ("KvnodeCertificateEnding", EXPIRY, f"{20 * DAY}+0"),
    ("KvnodeCertificateEnding KvnodeCertificateEnded", EXPIRY, "0+0"),
    ("KvnodeWritesTooLarge", "kvnode_oversized_writes_total", "0+1"),
    ("KvnodeBackupOld", "kvnode_last_backup_timestamp_seconds", f"{-2 * DAY}+0"),
    ("KvnodeCacheFull", 'kvnode_cache_db_full{db="15"}', "0 1 " * MINUTES + "1+0"),
    ("KvnodeRestartLoop", "kvnode_starts_total", "1x120 stale 2 stale 4 stale _"),
    ("KvnodeReloadFailed", "kvnode_key_reload_failed", "1+0"),
]
"""The alerts that fire if one of two nodes has these values in a series."""
OUTAGES = [
    ("KvnodeOutage KvnodeDown", {"up": "1x4 0", "kvnode_ready": "1x4 stale _"}),
    ("KvnodeOutage KvnodeNotReady", {"up": "1", "kvnode_ready": "0"}),
    ("KvnodeNoTargets", {"up": "1x4 stale _", "kvnode_ready": "1x4 stale _"}),
]
"""The alerts that fire if these are all series of a cluster."""


def samples(job: str, series: dict[str, str], host: str = "kv1") -> Iterator[dict[str, str]]:
    """The series of one cluster, as promtool reads them."""
    for name, values in series.items():
        metric, _, labels = name.removesuffix("}").partition("{")
        target = f'{metric}{{job="{job}", instance="{host}:9101", {labels}}}'
        yield {"series": target, "values": f"{values}x{MINUTES}"}


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_each_alert_fires_on_its_samples_and_on_no_others(tmp_path: Path) -> None:
    """One Prometheus watches a healthy cluster, and one for each illness."""
    inputs, firing = [*samples("kvnode", HEALTHY)], []
    for number, (alerts, series, values) in enumerate(ILL):
        inputs += samples(f"kvnode-{number}", HEALTHY | {series: values})
        inputs += samples(f"kvnode-{number}", {"up": "1", "kvnode_ready": "1"}, "kv2")
        firing += [(alert, f"kvnode-{number}") for alert in alerts.split()]
    for hours, alerts in ((9, ()), (5, ("Ending",)), (1, ("Ending", "Ended"))):
        ends = MINUTES * 60 + hours * 3600  # of a certificate that is valid for one day
        dates = {EXPIRY: f"{ends}+0", EXPIRY.replace("expiry", "start"): f"{ends - DAY}+0"}
        inputs += samples(f"kvnode-tls-{hours}", HEALTHY | dates)
        firing += [(f"KvnodeCertificate{alert}", f"kvnode-tls-{hours}") for alert in alerts]
    for number, (alerts, series) in enumerate(OUTAGES):
        inputs += samples(f"kvnode-out-{number}", series)
        firing += [(alert, f"kvnode-out-{number}") for alert in alerts.split()]
    assert {alert for alert, _ in firing} == set(re.findall(r"alert: (\w+)", RULES.read_text()))

    def case(inputs: list, firing: list[tuple[str, str]]) -> dict:
        labels = (
            f'{{alertname="{alert}", job="{job}"}}'.replace(', job=""', "") for alert, job in firing
        )
        query = {
            "expr": 'count by (alertname, job) (ALERTS{alertstate="firing"})',
            "eval_time": f"{MINUTES}m",
            "exp_samples": [{"labels": each, "value": 1} for each in labels],
        }
        return {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}

    cases = [case(inputs, firing), case([], [("KvnodeNoTargets", "")])]
    file = tmp_path / "tests.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": cases}))
    for words in (("check", "rules", "--lint-fatal", RULES), ("test", "rules", file)):
        ran = subprocess.run(["promtool", *words], capture_output=True, text=True)
        assert ran.returncode == 0, ran.stdout + ran.stderr


def test_each_runbook_link_and_each_link_of_its_page_leads_to_a_heading(tmp_path: Path) -> None:
    write_manual(tmp_path)
    rules = RULES.read_text()
    links = re.findall(r'runbook: "{{ \$externalURL }}/user/docs/(\S+)"', rules)
    assert len(links) == len(re.findall(r"alert: (\w+)", rules))
    entries = (tmp_path / "docs/troubleshooting.html").read_text()
    links += re.findall(r'href="(\S+\.html#\S+)"', entries)
    for page, anchor in (link.split("#") for link in links):
        assert f'id="{anchor}"' in (tmp_path / "docs" / page).read_text()
