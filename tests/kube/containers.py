"""The steps of deploy/Containerfile without an engine, and containers on the hosts of a test.

The machine's own files stand in for the base image, with conda-forge's Python. In a mount namespace the
directories that an image or a volume writes to are covered by directories of the test.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.hosts.network import COMMAND_S, ROOT, Host

TOOLS = Path(os.environ["KUBE_TOOLS"]).resolve()
COVERED = ("/opt", "/var/lib", "/run", "/tmp")
"""All that steps and containers may write to. /tmp is last, because the test's directories are in it."""
BASE_PATH = "/opt/python/bin:/usr/bin:/bin"


def mounts(root: Path, volumes: Mapping[str, tuple[Path, bool]], covered: Sequence[str]) -> str:
    """A script that puts `root` over the covered directories. A volume is a directory, and whether it is
    read-only.
    """
    lines = []
    for target, (source, read_only) in {"/opt/python": (TOOLS, True), **volumes}.items():
        assert target.startswith(COVERED), target
        (root / target[1:]).mkdir(parents=True, exist_ok=True)
        words = ["mount", "--bind", *["-r"] * read_only, str(source), f"{root}{target}"]
        lines.append(shlex.join(words))
    for target in covered:
        (root / target[1:]).mkdir(parents=True, exist_ok=True)
        lines.append(shlex.join(["mount", "--rbind", f"{root}{target}", target]))
    return "\n".join(lines)


class Image:
    """What the last stage of the Containerfile leaves."""

    def __init__(self, directory: Path) -> None:
        self.env = {"PATH": BASE_PATH}
        self.user, self.command = ["0", "0"], []
        for line in (ROOT / "deploy/Containerfile").read_text().splitlines():
            verb, _, rest = line.partition(" ")
            if verb == "FROM":
                self._assert_python(rest.split()[0])
                self.root = directory / (rest.partition(" AS ")[2] or "last")
            elif verb == "COPY":
                *sources, target = rest.split()
                stage = sources[0].partition("--from=")[2]
                base = directory / stage if stage else ROOT
                (self.root / target[1:].rpartition("/")[0]).mkdir(parents=True, exist_ok=True)
                files = [f"{base}/{source}" for source in sources[bool(stage) :]]
                subprocess.run(["cp", "-a", *files, f"{self.root}{target}"], check=True)
            elif verb == "RUN":  # with this machine's settings of pip
                script = f"{mounts(self.root, {}, COVERED[:2])}\ncd /\n{rest}"
                step = ["unshare", "--mount", "sh", "-ec", script]
                subprocess.run(step, env=os.environ | self.env, check=True, capture_output=True)
            elif verb == "ENV":
                name, _, value = rest.partition("=")
                self.env[name] = value.replace("$PATH", self.env["PATH"])
            elif verb == "USER":
                self.user = rest.split(":")
            elif verb == "CMD":
                self.command = json.loads(rest)
            else:
                assert verb in ("", "#", "EXPOSE"), line

    @staticmethod
    def _assert_python(base: str) -> None:
        version = subprocess.check_output([TOOLS / "bin/python", "-V"], text=True).split()[1]
        assert base == f"python:{version.rpartition('.')[0]}-slim"


class Container:
    """The image on a host, with volumes. Its processes run as the image's user, who owns nothing else."""

    def __init__(
        self,
        image: Image,
        host: Host,
        env: Mapping[str, str],
        volumes: Mapping[str, tuple[Path, bool]],
    ) -> None:
        self.host = host
        root = host.home / "root"
        script = mounts(root, {"/opt/kvctl": (image.root / "opt/kvctl", True), **volumes}, COVERED)
        user = [f"--reuid={image.user[0]}", f"--regid={image.user[1]}", "--clear-groups"]
        variables = [f"{name}={value}" for name, value in (image.env | dict(env)).items()]
        self.prefix = [
            *("unshare", "--mount", "sh", "-ec", f'{script}\ncd /\nexec "$@"', "sh"),
            *("setpriv", *user, "--no-new-privs", "env", "-i", *variables),
        ]
        """What stands before a command, on the host."""

    def start(self, command: Sequence[str]) -> subprocess.Popen[bytes]:
        return self.host.spawn([*self.prefix, *command], "container.log")

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return self.host.run(*self.prefix, *command)

    def log(self) -> str:
        return (self.host.home / "container.log").read_text()


def stop(process: subprocess.Popen[bytes]) -> int:
    """SIGTERM, and the exit code."""
    process.terminate()
    return process.wait(COMMAND_S)


def scratch(path: Path) -> tuple[Path, bool]:
    """A volume that anybody may write to."""
    path.mkdir(parents=True, exist_ok=True)
    path.chmod(0o1777)
    return path, False
