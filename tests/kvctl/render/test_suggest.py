"""Commands that kvctl tells its user to paste: a key in them stays one word, and stays a key."""

from __future__ import annotations

import ast
import re
import subprocess

from kvctl.client.errors import Conflict
from kvctl.output import suggest
from tests.harness.source import SOURCES, nodes

KEYS = (b"u:a b; echo HI", b"$(echo x)", b"`id`", b"it's", b"a\nb", b"\xff'\\", b"{}", b"*", b"~")


def words_of(line: str) -> list[bytes]:
    """The arguments that kvctl gets if this line is pasted into bash."""
    script = f"kvctl() {{ printf '%s\\0' \"$@\"; }}; {line}"
    done = subprocess.run(["bash", "-c", script], capture_output=True, check=True)
    return done.stdout.split(b"\0")[:-1]


def test_a_pasted_command_gets_the_key_as_one_argument() -> None:
    for key in KEYS:
        assert words_of(suggest("kvctl get {} --via {}", key, "n1")) == [
            b"get",
            key,
            b"--via",
            b"n1",
        ]


def test_a_key_that_begins_with_a_dash_does_not_become_an_option() -> None:
    error = Conflict("", "kvctl delete KEY --mode strong").about(b"--prefix=")
    assert error.hint == "kvctl delete --mode strong -- --prefix="
    assert (
        suggest("kvctl put {} V --context {}", "-a b", "c") == "kvctl put --context c -- '-a b' V"
    )
    assert suggest("kvctl import {} --from {}", "-", 3) == "kvctl import - --from 3"


def test_a_key_is_put_into_a_hint_once() -> None:
    key = b"a KEY;echo HI"
    error = Conflict("", "kvctl explain KEY").about(key).about(key)
    assert words_of(error.hint) == [b"explain", key]


def test_no_command_for_the_user_is_built_by_an_f_string() -> None:
    command = re.compile(r"\b(kvctl|kvnode|redis-cli)(?! has| reads| report:)( [\w:-]+)+[ =]\0")
    wrong = [
        f"{path}:{node.lineno}"
        for path in SOURCES
        for node in nodes(path)
        if path.startswith("kvctl/") and isinstance(node, ast.JoinedStr)
        if command.search(
            "".join(str(v.value) if isinstance(v, ast.Constant) else "\0" for v in node.values)
        )
    ]
    assert not wrong, f"build these with kvctl.output.suggest, which quotes: {wrong}"
