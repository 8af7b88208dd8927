"""A real control plane on the operator's host, and what stands in for kubelet and cluster DNS.

The controllers make pods and claims. `Kubelet` runs each pod on a new host with a new address, as its
object says, asks its probes, and writes their verdict into its status.
"""

from __future__ import annotations

import base64
import itertools
import json
import os
import re
import secrets
import shlex
import threading
from pathlib import Path
from typing import Any

from tests.conftest import eventually
from tests.hosts.network import Host, Network, ip4
from tests.hosts.site import WITHIN_S
from tests.kube.containers import TOOLS, Container, Image, scratch, stop

API = "https://127.0.0.1:6443"
PROBE = "import sys, urllib.request as r; r.urlopen(sys.argv[1], timeout=int(sys.argv[2]))"


def start_control_plane(op: Host) -> None:
    """etcd, API server and controller manager, on the loopback of this host. `kubectl` works there then."""
    op.env["PATH"] += f":{TOOLS}/bin"
    token = secrets.token_hex(16)
    (op.home / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    op.sh(
        f"openssl genrsa -out accounts.key 2048; kubectl config set-credentials admin --token {token};"
        f"kubectl config set-cluster test --server {API} --certificate-authority certs/apiserver.crt;"
        "kubectl config set-context test --cluster test --user admin; kubectl config use-context test"
    )
    op.spawn(["etcd", "--data-dir=etcd-data"], "etcd.log")
    api = (
        "kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --cert-dir=certs "
        f"--advertise-address={ip4(op.number)} --token-auth-file=tokens.csv --authorization-mode=RBAC "
        "--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key "
        f"--service-account-issuer={API} --service-cluster-ip-range=10.96.0.0/24"
    )
    op.spawn(api.split(), "api.log")
    ready = eventually(lambda: op.run("kubectl", "get", "--raw=/readyz").returncode == 0, WITHIN_S)
    assert ready, (op.home / "api.log").read_text()[-3000:]
    controllers = "statefulset,serviceaccount,disruption,pvc-protection"
    manager = f"kube-controller-manager --kubeconfig={op.home}/.kube/config --leader-elect=false --secure-port=0"
    op.spawn([*manager.split(), f"--controllers={controllers}"], "controllers.log")
    assert eventually(lambda: op.run("kubectl", "get", "sa", "default").returncode == 0, WITHIN_S)
    op.sh("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")


class Pod:
    """One pod that runs."""

    def __init__(self, told: dict[str, Any], container: Container) -> None:
        (self.spec,) = told["spec"]["containers"]
        self.name, self.container = told["metadata"]["name"], container
        self.ready = self.was_alive = self.failing = False
        self.process = container.start(self.spec["command"])

    def probe(self, kind: str) -> bool:
        """Whether a probe succeeds. It asks at the pod's address, as a kubelet does."""
        probe, ports = self.spec[kind], {p["name"]: p["containerPort"] for p in self.spec["ports"]}
        get, host = probe["httpGet"], self.container.host
        url = f"http://{ip4(host.number)}:{ports[get['port']]}{get['path']}"
        return host.run("python", "-ISc", PROBE, url, str(probe["timeoutSeconds"])).returncode == 0


class Kubelet:
    """Runs the pods of the API server, on a thread."""

    def __init__(self, network: Network, op: Host, image: Image, directory: Path) -> None:
        self._network, self._op, self._image, self._directory = network, op, image, directory
        self.pods: dict[str, Pod] = {}
        """By uid."""
        self.exits: list[tuple[str, int]] = []
        """Each process that has ended: its pod, and its code."""
        self.most_unready = 0
        self._names: dict[str, str] = {}
        self._numbers = itertools.count(1)
        self.done = threading.Event()

    def run(self) -> None:
        while not self.done.wait(0.5):
            listed = self._op.sh("kubectl get pods,pvc,secrets,services -o json")
            objects = {(o["kind"], o["metadata"]["name"]): o for o in json.loads(listed)["items"]}
            wanted = {o["metadata"]["uid"]: o for (kind, _), o in objects.items() if kind == "Pod"}
            for uid in self.pods.keys() - wanted.keys():
                pod = self.pods.pop(uid)
                (self._op.home / f"exec-{pod.name}").unlink()
                self.exits.append((pod.name, stop(pod.process)))
                pod.container.host.power_off()
            for uid in sorted(wanted.keys() - self.pods.keys()):
                self.pods[uid] = self._start(wanted[uid], objects)
            for pod in self.pods.values():
                self._watch(pod)
            self.most_unready = max(self.most_unready, sum(not p.ready for p in self.pods.values()))

    def _watch(self, pod: Pod) -> None:
        if pod.process.poll() is not None:
            self.exits.append((pod.name, pod.process.returncode))
            pod.process, pod.was_alive = pod.container.start(pod.spec["command"]), False
        ready = not pod.failing and pod.probe("readinessProbe")
        if ready and not pod.was_alive:
            pod.was_alive = pod.probe("livenessProbe")
        if ready != pod.ready:
            pod.ready = ready
            now = self._op.sh("date -u +%FT%TZ").strip()
            condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
            status = json.dumps({"status": {"phase": "Running", "conditions": [condition]}})
            self._op.run("kubectl", "patch", "pod", pod.name, "--subresource=status", "-p", status)

    def _start(self, told: dict[str, Any], objects: dict[tuple[str, str], Any]) -> Pod:
        spec, meta, number = told["spec"], told["metadata"], next(self._numbers)
        security = spec["securityContext"]
        assert [str(security[key]) for key in ("runAsUser", "runAsGroup")] == self._image.user
        host = self._network.add(f"pod{number}", number)
        service = objects["Service", spec["subdomain"]]["spec"]
        assert (
            service["publishNotReadyAddresses"]
            and service["selector"].items() <= meta["labels"].items()
        )
        self._names[f"{spec['hostname']}.{spec['subdomain']}.{meta['namespace']}.svc"] = ip4(number)
        self._network.set_names(self._names)
        (container,), env = spec["containers"], {}
        for each in container["env"]:
            field = (
                each.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath", "").partition(".")[2]
            )
            if label := re.fullmatch(r"labels\['(.+)'\]", field):
                value = meta["labels"].get(label[1], "")
            else:
                value = meta[field] if field else each["value"]
            env[each["name"]] = re.sub(r"\$\((\w+)\)", lambda name: env[name[1]], value)
        sources = {
            v["name"]: self._volume(v, objects, host, security["fsGroup"]) for v in spec["volumes"]
        }
        volumes = {
            mount["mountPath"]: (sources[mount["name"]], mount.get("readOnly", False))
            for mount in container["volumeMounts"]
        }
        made = Container(self._image, host, env, volumes)
        script = self._op.home / f"exec-{meta['name']}"
        script.write_text(f'exec {shlex.join(host.inside(*made.prefix))} "$@"')
        return Pod(told, made)

    def _volume(
        self, volume: dict[str, Any], objects: dict[Any, Any], host: Host, group: int
    ) -> Path:
        """A directory, with the owner and the modes that a kubelet gives it."""
        path = host.home / volume["name"]
        if "emptyDir" in volume:
            return scratch(path)[0]
        if claim := volume.get("persistentVolumeClaim"):
            uid = objects["PersistentVolumeClaim", claim["claimName"]]["metadata"]["uid"]
            path = self._directory / uid
        path.mkdir(exist_ok=True)
        os.chown(path, 0, group)
        path.chmod(0o2775)
        if secret := volume.get("secret"):
            for name, content in objects["Secret", secret["secretName"]]["data"].items():
                (path / name).write_bytes(base64.b64decode(content))
                (path / name).chmod(secret["defaultMode"])
        return path
