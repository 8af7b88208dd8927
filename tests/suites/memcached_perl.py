"""memcached's own tests: `make memcached-suite MEMCACHED=/path/to/memcached-1.6.18`.

Each file gets an empty server. The source need not be built, but memcached must be installed: the
tests read its help to find out what it can do.
"""

from __future__ import annotations

import re
import shutil
import tempfile
from pathlib import Path

from tests.suites.servers import HOST, arguments, conclude, run, server

FILES = (
    "binary-get", "bogus-commands", "cas", "flags", "getandtouch", "getset", "incrdecr", "issue_104",
    "issue_108", "issue_14", "issue_152", "issue_163", "issue_192", "issue_29", "issue_3", "issue_41",
    "issue_42", "issue_68", "issue_70", "malicious-commands", "multiversioning", "noreply", "quit",
    "stats-detail", "strtol-testing", "touch", "watcher_connid", "chunked-items",
)  # fmt: skip
"""Files that talk to a server, and that memcached itself passes as an external one. Most others
need a server that was started with their own flags."""
GOAL = 22
FILE_S = 180
BRIEF_S = {"watcher_connid": 10}
"""This one waits for ever if `stats conns` is refused."""


def run_file(test: Path, port: int) -> str:
    """Why a file failed, or nothing if it passed."""
    program = shutil.which("memcached")
    assert program, "memcached is not installed"
    with tempfile.TemporaryDirectory() as name:
        (Path(name) / "memcached-debug").symlink_to(program)
        seconds = BRIEF_S.get(test.stem, FILE_S)
        address = f"{HOST}:{port}"
        code, output = run(["perl", str(test)], Path(name), seconds, T_MEMD_USE_DAEMON=address)
    passed, failed = (re.findall(f"^{word} .*", output, re.MULTILINE) for word in ("ok", "not ok"))
    if passed and not code:
        return ""
    return f"exit {code}, {len(passed)} ok, {len(failed)} not: {'; '.join(failed[:2])}"


def main() -> None:
    """Run all files."""
    asked = arguments("the source of memcached 1.6.18")
    outcomes = {}
    for name in asked.only or FILES:
        with server("memcached", peer=asked.peer) as port:
            outcomes[name] = run_file(asked.path / "t" / f"{name}.t", port)
        print(f"{name}: {'failed' if outcomes[name] else 'passed'}", flush=True)
    conclude(outcomes, GOAL)


if __name__ == "__main__":
    main()
