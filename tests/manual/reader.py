"""A reader of the manual, who types each example of a page: in an empty directory, with an empty home.

All examples of a page share one cluster. The page starts it with `kvctl up`, or else finds one of five
nodes and 32 partitions. The ports that pages name are exchanged for reserved ones, so no other
cluster is ever reached.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl import Client
from kvctl.cli.line.parser import parse_line
from kvctl.client.errors import KvError
from kvctl.local.reserve import Reservation
from kvctl.local.spec import DOOR_PORTS, SENTINEL_PORTS
from tests.conftest import Kvctl, Ran, eventually
from tests.harness.kvctl.terminal import Terminal
from tests.harness.source import ROOT
from tests.manual.pages import Example, examples
from tools.live.procs import free_ports
from tools.live.warm import LIMITS, warm

PORT = re.compile(r"\b([789]|1[01])([01])0([1-9])\b")
"""7001 to 7009 and 7101 to 7109, and the ports of the doors above them."""
HOST = re.compile(r"[\w.\]-]+(?=:\d{4,5}\b)|(?<= -h )\S+")
SHELL = re.compile(r"[|<>$&;]")
SHORTER = {
    "kvctl bench": " --duration 500ms --keys 50",
    "kvctl simulate": " --jobs 1",
}
"""What is added to a command, so that the test is quick."""
PATIENT = re.compile(
    r"kvctl (?=(put|get|cp|expire|ttl|edit|exists|delete|incr|convert|import"
    r"|(hints|repair|cluster) (throttle|deliver|drop|pause|resume|waive|clear))\b)(?!.* --via )"
)
"""Commands that get 20 s for a request, because the machine may stall for longer than their 2 s."""
TO_EACH_NODE = re.compile(
    r" (hints (throttle|deliver|drop)|repair (pause|resume|waive)|cluster (throttle|budget)|node config"
    r"|fault (drop|duplicate|reorder|corrupt|skew|full-disk|fail-fsync))\b"
)
"""Commands that exit with 6 if a stall delays their connection to a node, and are then given again."""
SOONER = {"BALLOT_LIFE_MS": 3_000, "BALLOTS_DEAD_MS": 6_000}
"""A wiped node votes again after six seconds. In `make test-all` it takes its twenty."""
COMMAND_S = 330
"""Longer than any `--timeout` on a page."""
CTRL_C = "\x03"
ON_A_TERMINAL = {
    r"kvctl dashboard": (r"\bn1\b", "q"),
    r"kvctl serve": (r"http://127", CTRL_C),
    r"kvctl learn \S+( --plain)?$": (r"[a-z]\?", CTRL_C),
    r"kvctl status --watch": (r"nodes up", CTRL_C),
    r"kvnode run": (r"serving|serves|listen", CTRL_C),
    r"kvctl backup create .* --every": (r"-full-", CTRL_C),
}
"""Commands that go on until somebody ends them: what each shows, and the key that ends it."""
TYPED = {"kvctl shell": b"get cart:1\n"}


class Reader:
    """Types the examples of one page."""

    def __init__(self, page: str, kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch) -> None:
        self.examples = list(examples(page))
        for tool in ("redis-cli", "openssl"):
            if shutil.which(tool) is None and any(tool in each.text for each in self.examples):
                pytest.skip(f"{tool} is not installed")
        self.kvctl = kvctl
        self.names: dict[str, object] = {}
        beside = (*DOOR_PORTS, SENTINEL_PORTS)
        self._reserved = [Reservation(9, in_a_row=True, beside=beside) for _ in range(2)]
        self.first = [reserved.ports[0] for reserved in self._reserved]
        monkeypatch.chdir(kvctl.home.parent)
        monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
        for name in ("KVCTL_CONNECT", "KVCTL_KEY"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        kvctl.env["AWS_EC2_METADATA_DISABLED"] = "true"
        kvctl.env.pop("COLUMNS", None)  # readline sets it for pytest's workers
        path = f"{Path(sys.executable).parent}:{kvctl.env['PATH']}"
        kvctl.env |= {"KVCTL_OUTPUT": "table", "PATH": path, LIMITS: json.dumps(SOONER)}
        typed = [each.text for each in self.examples if each.language != "toml"]
        used = [text for text in typed if "kvctl" in text or PORT.search(text)]
        if used and not used[0].startswith("kvctl up"):
            self.follow(Example("sh", "kvctl up -q 32"))

    def follow(self, example: Example, shows: str = "") -> None:
        """Do what the example says, and check its exit code and that its output matches `shows`."""
        text = self._here(example.text)
        print(text)
        if name := re.match(r"# (\S+\.(toml|py))\n", text):
            Path(name[1]).write_text(text)
        elif example.language == "python":
            exec(compile(text, "<example>", "exec"), self.names)
        elif example.language == "sh":
            text = PATIENT.sub("kvctl --timeout 20s ", text)
            self._check(text, example, shows or re.escape(example.prints))

    def close(self) -> None:
        """Close the clients that examples have left open."""
        for value in self.names.values():
            if isinstance(value, Client):
                value.close()
        for reserved in self._reserved:
            reserved.close()

    def _here(self, text: str) -> str:
        """The example with this test's ports and directories."""
        if text.startswith("kvctl up") and "--base-port" not in text:
            text += " --base-port 7001"
        if text.startswith("kvctl serve") and "--port" not in text:
            text += f" --port {free_ports(1)[0]}"
        assert set(HOST.findall(text)) <= {"127.0.0.1", "localhost"}, f"not on loopback: {text}"
        assert not re.search(r"redis-cli(?!.* -p ([89]|11)[01]0\d)", text), f"names no port: {text}"
        text = PORT.sub(
            lambda port: str(
                self.first[int(port[2])] + 1_000 * (int(port[1]) - 7) + int(port[3]) - 1
            ),
            text,
        )
        text += "".join(more for command, more in SHORTER.items() if text.startswith(command))
        return text.replace("/tmp/", f"{Path.cwd()}/")

    def _check(self, line: str, example: Example, shows: str) -> None:
        """A command that only looks may need a moment, as for a node to be called down."""
        ran = self._run(line)
        unreached = ran.code == 6 and TO_EACH_NODE.search(line)

        def as_told(ran: Ran) -> bool:
            printed = ran.text + ran.errors
            found = re.search(shows, printed, re.MULTILINE)
            return ran.code == example.exit and bool(found) and example.matches(printed)

        if not as_told(ran):
            words = shlex.split(line)
            looks = words[0] == "kvctl" and only_reads(words[1:])
            assert (looks or unreached) and eventually(lambda: as_told(self._run(line))), (
                f"{line}: not exit {example.exit} and {shows!r}\n{example.output}"
                f"but exit {ran.code}\n{ran.text}{ran.errors}"
            )

    def _run(self, line: str) -> Ran:
        env, words = self.kvctl.env, shlex.split(line)
        if words[0] == "make":  # CI runs `make test`, and test_film.py the film of `make demo`
            words = ["make", "-C", str(ROOT), "--dry-run", words[1]]
            return self._process(words)
        for command, (shown, key) in ON_A_TERMINAL.items():
            if re.match(command, line):
                return self._on_a_terminal(line, shown, key)
        if words[0] != "kvctl" or SHELL.search(re.sub(r"'[^']*'", "", line)):
            return self._process(["bash", "-o", "pipefail", "-c", line])
        forks = words[1] in ("up", "node", "fault")
        return Ran(*warm().run(words[1:], env, TYPED.get(line, b""), COMMAND_S, forks_nodes=forks))

    def _process(self, words: list[str]) -> Ran:
        done = subprocess.run(
            words, env=self.kvctl.env, input=b"", capture_output=True, timeout=COMMAND_S
        )
        return Ran(done.returncode, done.stdout, done.stderr)

    def _on_a_terminal(self, line: str, shown: str, key: str) -> Ran:
        with Terminal(["bash", "-c", f"stty rows 36 cols 120; exec {line}"], self.kvctl.env) as tty:
            text = tty.until(shown)
            if key == CTRL_C:
                tty.until_idle()
            tty.type(key)
            code = tty.ended()
        return Ran(0 if (key, code) == (CTRL_C, 130) else code, text.encode(), b"")


def only_reads(words: list[str]) -> bool:
    """Whether a command, up to a pipe or a redirection, may be run again."""
    end = next((at for at, word in enumerate(words) if word in ("|", ">")), None)
    try:
        return parse_line(words[:end]).only_reads
    except KvError:
        return False
