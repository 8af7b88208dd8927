"""docs/deployment.md "systemd", in a mount namespace with its own /etc, /opt and /var/lib.

No systemd runs there. `systemctl` enables the unit, and the test does what `--now` would: it makes
the state directory, and starts `ExecStart` as the unit's user.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.conftest import eventually
from tests.hosts.network import ROOT, ip4
from tests.hosts.pages import blocks, follow, sections
from tests.hosts.site import WITHIN_S, Site
from tests.kube.containers import BASE_PATH, mounts, stop

SOURCE = ("pyproject.toml", "README.md", "LICENSE", "kvctl", "kvnode", "demo", "deploy")
SYSTEMCTL = 'systemctl() { [ "$2" = --now ] && command systemctl --root=/ "$1" "$3"; }'


@pytest.mark.skipif(shutil.which("systemctl") is None, reason="systemd is not installed")
def test_from_the_page_alone_a_node_is_installed_and_serves_as_its_user(
    site: Site, tmp_path: Path
) -> None:
    """With the files that docs/deployment.md gives a host, for a cluster of one."""
    (host,), op, root = site.add_hosts(1), site.op, tmp_path / "root"
    site.network.set_names({host.name: ip4(host.number)})
    machines = sections(ROOT / "docs/deployment.md")
    send_files = re.sub(r".*nohup kvnode.*\n", "", machines["2"].partition("\nbootstrap=")[0])
    follow(op, machines["1"] + send_files + "start_node 1 a ''")
    root.mkdir()
    subprocess.run(["cp", "-a", "/etc", root], check=True)
    subprocess.run(["cp", "-a", *SOURCE, host.home], cwd=ROOT, check=True)
    covered = ["unshare", "--mount", "sh", "-ec"]
    covered += [mounts(root, {}, ("/etc", "/opt", "/var/lib")) + '\nexec "$@"', "sh"]

    (commands,) = blocks(ROOT / "docs/deployment.md", "systemd")
    env = os.environ | {"PATH": f"{BASE_PATH}:/usr/sbin"}  # with this machine's settings of pip
    shell = [*covered, "bash", "-ec", f"{SYSTEMCTL}\n{commands}"]
    ran = subprocess.run(shell, cwd=host.home, env=env, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr

    assert (root / "etc/systemd/system/multi-user.target.wants/kvnode.service").is_symlink()
    text = (root / "etc/systemd/system/kvnode.service").read_text()
    unit = dict(re.findall(r"(?m)^(\w+)=(.*)", text))
    (root / "etc/hosts").unlink()
    shutil.copy(host.home / "etc/hosts", root / "etc")
    user = unit["User"]
    start = (
        f"install -d -m {unit['StateDirectoryMode']} -o {user} /var/lib/{unit['StateDirectory']}\n"
        f"cd /\nexec setpriv --reuid={user} --regid={user} --clear-groups env -i {unit['ExecStart']}"
    )
    node = host.spawn([*covered, "sh", "-ec", start], "journal")
    op.env |= {"KVCTL_KEY": "keys/me.key", "KVCTL_CONNECT": "kv1:7001"}
    assert eventually(lambda: op.run("kvctl", "put", "k", "v").returncode == 0, WITHIN_S), (
        host.home / "journal"
    ).read_text()
    assert stop(node) == 0
    assert any((root / "var/lib/kvnode").iterdir())
