"""docs/deployment.md "Kubernetes", block by block. `kubectl` is the real one, but for `exec`."""

from __future__ import annotations

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.conftest import eventually
from tests.hosts.network import ROOT, ip4
from tests.hosts.pages import blocks, follow
from tests.hosts.site import WITHIN_S, Site
from tests.kube.containers import Image
from tests.kube.kubernetes import Kubelet, start_control_plane

PAGE = ROOT / "docs/deployment.md"
EXEC = """
kubectl() {
    cd "$HOME"  # Go does not find the directory that nsenter has set
    if [ "$1" = exec ]; then sh "exec-$2" "${@:4}"; else command kubectl "$@" --warnings-as-errors; fi
}
export -f kubectl
"""


def test_from_the_page_alone_three_pods_become_four_three_and_four(
    site: Site, image: Image, tmp_path: Path
) -> None:
    """Then new keys restart them one by one, the one that is down first, each at a new address.
    The data is there throughout."""
    op = site.op
    del op.env["KVCTL_KEY"]
    shutil.copytree(ROOT / "deploy", op.home / "deploy", ignore=shutil.ignore_patterns("keys"))
    (found,), (grow, shrink) = blocks(PAGE, "Kubernetes"), blocks(PAGE, "Scale")
    start_control_plane(op)
    kubelet = Kubelet(site.network, op, image, tmp_path)

    def has_members(count: int) -> None:
        follow(op, "kv wait converged --timeout 2m")
        nodes = json.loads(follow(op, "kv status -o json"))["nodes"]
        assert [node["id"] for node in nodes] == [f"kvnode-{i}" for i in range(count)]
        assert all(node["state"] == "up" and node["keys"] for node in nodes)
        assert follow(op, "kv get greeting").strip() == "hello"
        assert follow(op, "kv scan key: -o name").count("\n") == 30
        assert eventually(lambda: len(kubelet.pods) == count, WITHIN_S)
        print(f"{count} members; exits so far: {kubelet.exits}")

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(kubelet.run)
        try:
            follow(op, EXEC + found)
            fill = "import kvctl; kvctl.Client().put_many({f'key:{i}': b'v' for i in range(30)})"
            follow(op, f'kubectl exec kvnode-1 -- python -c "{fill}"')
            has_members(3)
            for commands, count in ((grow, 4), (shrink, 3), (grow, 4)):
                follow(op, commands)
                has_members(count)
            assert {name for name, _ in kubelet.exits} == {"kvnode-3"}

            kubelet.exits.clear()
            kubelet.most_unready = 0
            (first,) = (pod for pod in kubelet.pods.values() if pod.name == "kvnode-0")
            first.failing = True
            assert eventually(lambda: not first.ready, WITHIN_S)
            follow(
                op,
                "sed -i 's/replicas: 3/replicas: 4/' deploy/kubernetes/statefulset.yaml\n"
                "kvctl auth new late --role read --password --dir deploy/kubernetes/keys\n"
                "kubectl apply -k deploy/kubernetes; deploy/kubernetes/roll.sh",
            )
            has_members(4)
            assert kubelet.exits == [(f"kvnode-{i}", 0) for i in (0, 3, 2, 1)]
            assert kubelet.most_unready <= 1
            assert all(pod.was_alive for pod in kubelet.pods.values())
            allowed = "kubectl get pdb kvnode -o jsonpath={.status.disruptionsAllowed}"
            assert eventually(lambda: op.sh(allowed) == "1", WITHIN_S)

            at = ip4(next(iter(kubelet.pods.values())).container.host.number)
            keys = "deploy/kubernetes/keys"
            redis = f"redis-cli -h {at} -p 8001 --tls --cacert {keys}/doors.crt --user late"
            assert (
                op.sh(f"REDISCLI_AUTH=$(cat {keys}/late.password) {redis} get greeting")
                == "hello\n"
            )
        finally:
            kubelet.done.set()
            running.result()
