"""The integration tests of pymemcache, which come with the library: `make pymemcache-suite`.

Those of TLS are left out, because they need a second server with certificates.
"""

from __future__ import annotations

import sys
from importlib.resources import files
from pathlib import Path

from tests.suites.servers import HOST, conclude, run_pytest, server

GOAL = 100
"""Of the 106 in its source of July 2025. The release 4.0.0 has 100, and its goal is six less, too."""


def outcomes(port: int, library: Path | None = None) -> dict[str, str]:
    """Test -> why it failed, or nothing if it passed. `library` is a source instead of the installed one."""
    folder = library or Path(str(files("pymemcache"))).parent
    words = (f"--server={HOST}", f"--port={port}", "-k", "not test_tls")
    return run_pytest(folder, "pymemcache/test/test_integration.py", *words)


if __name__ == "__main__":
    paths = [Path(word) for word in sys.argv[1:] if word != "--peer"]
    with server("memcached", peer="--peer" in sys.argv) as door:
        conclude(outcomes(door, *paths), GOAL if paths else GOAL - 6)
