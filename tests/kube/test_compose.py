"""deploy/compose.yaml as Compose reads it, with each service on a host of its own."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from pathlib import Path

from tests.conftest import eventually
from tests.hosts.network import ROOT, ip4
from tests.hosts.pages import blocks
from tests.hosts.site import WITHIN_S, Site
from tests.kube.containers import TOOLS, Container, Image, scratch, stop


def test_the_services_found_a_cluster_with_keys_and_keep_it_over_a_restart(
    site: Site, image: Image, tmp_path: Path
) -> None:
    read = [
        TOOLS / "bin/docker-compose",
        "-f",
        ROOT / "deploy/compose.yaml",
        "config",
        "--format=json",
    ]
    services = json.loads(subprocess.check_output(read))["services"]
    containers = {}
    for number, (name, service) in enumerate(services.items(), 1):
        volumes = {target: scratch(tmp_path / f"tmp-{name}") for target in service["tmpfs"]}
        for volume in service["volumes"]:
            path = tmp_path / f"volume-{volume['source']}"
            if not path.exists():  # an engine fills a new volume from the image
                subprocess.run(["cp", "-a", f"{image.root}{volume['target']}", path], check=True)
            volumes[volume["target"]] = path, volume.get("read_only", False)
        host = site.network.add(name, number)
        containers[name] = Container(image, host, service.get("environment", {}), volumes)
    site.network.set_names({name: ip4(each.host.number) for name, each in containers.items()})
    nodes = {name: containers[name] for name in services if name != "keys"}
    (typed,) = blocks(ROOT / "docs/deployment.md", "Compose")

    def healthy(name: str) -> bool:
        return nodes[name].run(*services[name]["healthcheck"]["test"][1:]).returncode == 0

    for first in (True, False):
        made = containers["keys"].run(*services["keys"]["command"])
        assert made.returncode == 0, made.stderr
        processes = [node.start(image.command) for node in nodes.values()]
        assert eventually(lambda: all(map(healthy, nodes)), WITHIN_S), nodes["n1"].log()
        for name, command in re.findall(r" exec (\S+) (.*)", typed) if first else ():
            ran = nodes[name].run(*shlex.split(command))
            assert ran.returncode == 0, ran.stderr
        assert nodes["n2"].run("kvctl", "get", "greeting").stdout.strip() == "hello"
        assert (
            "NOAUTH" in site.op.run("redis-cli", "-h", "n1", "-p", "8001", "get", "greeting").stdout
        )
        assert [stop(process) for process in processes] == [0, 0, 0]
