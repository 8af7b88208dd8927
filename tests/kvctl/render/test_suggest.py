"""Commands that kvctl tells its user to paste: a key in them stays one word, and stays a key."""

from __future__ import annotations

import subprocess

from kvctl.client.errors import Conflict
from kvctl.output import suggest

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
