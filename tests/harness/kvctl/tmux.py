"""A real terminal for the console: tmux draws what it is sent, and tells what is on its screen."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

from tests.conftest import eventually

PAINT_S = 60.0


class Tmux:
    """A tmux server with one session, in which one program runs."""

    def __init__(
        self, socket: Path, command: list[str], env: dict[str, str], size: tuple[int, int]
    ) -> None:
        self._tmux = ["tmux", "-S", str(socket), "-f", "/dev/null"]
        wanted = {
            k: v for k, v in env.items() if k in ("PATH", "HOME", "KVCTL_HOME", "LANG", "NO_COLOR")
        }
        # An inherited COLUMNS or LINES would go before the size of the terminal.
        words = ["env", "-uCOLUMNS", "-uLINES"]
        words += [*(f"{k}={v}" for k, v in wanted.items()), "LC_ALL=C.UTF-8", *command]
        line = f"{shlex.join(words)}; echo ended with $?; sleep 60"
        self._run("new-session", "-d", "-x", str(size[0]), "-y", str(size[1]), line)

    def _run(self, *args: str) -> str:
        done = subprocess.run(
            [*self._tmux, *args], capture_output=True, text=True, timeout=20, check=True
        )
        return done.stdout

    def screen(self) -> str:
        """Return the text on the screen."""
        return self._run("capture-pane", "-p")

    def press(self, *keys: str) -> None:
        """Press keys, one after another."""
        for key in keys:
            self._run("send-keys", key)

    def enter(self, line: str) -> None:
        """Type a line, and press enter."""
        self._run("send-keys", "-l", line)
        self.press("Enter")

    def wait(self, pattern: str, seconds: float = PAINT_S) -> str:
        """Wait until this pattern is on the screen, and return the screen."""
        seen = ""

        def there() -> bool:
            nonlocal seen
            seen = self.screen()
            return re.search(pattern, seen) is not None

        assert eventually(there, seconds), f"no {pattern!r} on:\n{seen}"
        return seen

    def close(self) -> None:
        """Stop the server and everything that runs in it."""
        subprocess.run([*self._tmux, "kill-server"], capture_output=True, timeout=20, check=False)
