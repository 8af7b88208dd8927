"""What the files of `deploy/` do when a node stops. `make test-kube` runs roll.sh against a real API server."""

from __future__ import annotations

import os
import re
import subprocess

import pytest

from tests.harness.source import ROOT

KUBECTL = """#!/bin/sh
case "$1 $2" in
"get statefulset") echo "2 3 2 new" ;;
"get pods") printf '%b' "$PODS" ;;
exec*) echo "a partition would have no quorum"; exit "$CAN_STOP" ;;
"delete pod") echo "deleted $3"; exit 7 ;;
esac
"""


@pytest.mark.parametrize(
    ("pods", "can_stop", "first_line"),
    [
        ("old True,old True,old True", 0, "deleted kvnode-2"),
        ("old True,old True,old True", 8, "waiting: a partition would have no quorum"),
        ("old False,old True,old True", 8, "deleted kvnode-0"),
        ("new False,old True,old True", 0, "waiting: 2 of 3 pods are ready; not kvnode-0"),
        ("new True2031-05-04,old True,old True", 0, "waiting: 2 of 3 pods are ready; not kvnode-0"),
        ("old False running,old True,old True", 8, "deleted kvnode-0"),
        ("old False,old False,old False", 8, "deleted kvnode-2"),
        ("old,old False running,new False", 8, "deleted kvnode-0"),
        (
            "old False running,old False running,old True",
            0,
            "waiting: 1 of 3 pods are ready; not kvnode-0 kvnode-1. "
            "If they cannot recover: kubectl delete pod kvnode-0 kvnode-1",
        ),
        ("old True,old True", 0, "waiting: 2 of 3 pods are ready"),
        ("new True,new True,new", 0, "waiting: 2 of 3 pods are ready; not kvnode-2"),
        ("new True,new True,new True", 0, "all 3 pods are new and ready"),
    ],
)
def test_a_rollout_stops_no_pod_while_another_one_is_down(
    tmp_path, pods, can_stop, first_line
) -> None:
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "sleep").write_text("#!/bin/sh\nexit 1\n")  # which ends the script after one look
    for name in ("kubectl", "sleep"):
        (tmp_path / name).chmod(0o755)
    listed = "".join(f"kvnode-{number} {pod}\\n" for number, pod in enumerate(pods.split(",")))
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PODS": listed, "CAN_STOP": str(can_stop)}
    ran = subprocess.run(
        [ROOT / "deploy/kubernetes/roll.sh"], env=env, capture_output=True, text=True
    )
    assert (ran.stdout, ran.stderr) == (f"{first_line}\n", "")


@pytest.mark.parametrize(
    ("file", "line"),
    [
        ("kubernetes/statefulset.yaml", "updateStrategy: { type: OnDelete }"),
        ("kubernetes/statefulset.yaml", 'exec: { command: [sleep, "5"] }'),
        ("compose.yaml", "restart: unless-stopped"),  # a node ends with 0 at a reboot
        ("systemd/kvnode.service", "OOMPolicy=continue"),
    ],
)
def test_the_settings_that_no_test_can_run_are_there(file, line) -> None:
    assert line in map(str.strip, (ROOT / "deploy" / file).read_text().splitlines())


def test_the_network_policy_restricts_the_native_port_and_no_other():
    folder = ROOT / "deploy/kubernetes"
    ports = re.findall(r"name: (\w+), containerPort", (folder / "statefulset.yaml").read_text())
    restricted, public = (folder / "networkpolicy.yaml").read_text().split("- ports:")
    assert re.findall(r"port: (\w+)", restricted) == ["native"]
    assert set(re.findall(r"port: (\w+)", public)) == set(ports) - {"native"}
