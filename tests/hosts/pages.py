"""The commands of a page of the manual, run on a host. `ssh` and `scp` reach the test's hosts."""

from __future__ import annotations

import re
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.hosts.network import Host

SECTION_S = 240
STAND_INS = r"""
ssh() { local home=$HOME/../$1; nsenter -t "$(cat "$home/etc/pid")" -n -m -w"$home" \
        env -i HOME="$home" PATH="$PATH" sh -c "$2" < /dev/null; }
scp() { local to=${!#}; cp "${@:1:$#-1}" "$HOME/../${to%%:*}/${to#*:}"; }
"""


def sections(page: Path) -> dict[str, str]:
    """The number of a section -> its commands. No command stands between numbered sections."""
    steps = page.read_text().partition("\n## systemd\n")[0]  # tests/kube follows the rest
    parts = re.findall(r"(?ms)^## (\d)\. (.*?)(?=^## |\Z)", steps)
    found = {number: "".join(re.findall(r"(?ms)^```sh\n(.*?)^```", text)) for number, text in parts}
    assert "".join(found.values()) == "".join(re.findall(r"(?ms)^```sh\n(.*?)^```", steps))
    return found


def blocks(page: Path, heading: str) -> list[str]:
    """The `sh` blocks below a heading, up to the next one."""
    (text,) = re.findall(rf"(?ms)^##+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", page.read_text())
    return re.findall(r"(?ms)^```sh\n(.*?)^```", text)


def follow(op: Host, commands: str) -> str:
    """The output of commands, which must all succeed. Their shell functions stay for later ones."""
    script = f"{STAND_INS}\ntouch functions; . ./functions\n{commands}\ndeclare -f > functions"
    output = op.home / "output"
    output.unlink(missing_ok=True)
    shell = op.spawn(["bash", "-ec", f"exec 2> errors\n{script}"], output.name)
    with suppress(subprocess.TimeoutExpired):
        shell.wait(SECTION_S)
    assert shell.returncode == 0, output.read_text() + (op.home / "errors").read_text()[-2000:]
    return output.read_text()
