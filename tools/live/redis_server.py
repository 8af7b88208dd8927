"""A real Redis or Valkey on loopback."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tools.live.procs import free_ports


@contextmanager
def redis_server(folder: Path, *flags: object, program: str = "redis-server") -> Iterator[str]:
    """The URL of a new server, which saves into this folder only on request."""
    (port,) = free_ports(1)
    words = [program, "--bind", "127.0.0.1", "--save", "", "--port", port, *flags]
    with subprocess.Popen(list(map(str, words)), cwd=folder, stdout=subprocess.PIPE) as process:
        try:
            assert any(b"eady to accept" in line for line in process.stdout or ()), words
            yield f"redis://127.0.0.1:{port}"
        finally:
            process.kill()
