"""A real memcached beside ours."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.conftest import eventually

needs_memcached = pytest.mark.skipif(
    shutil.which("memcached") is None, reason="memcached is not installed"
)

MARK = b"mg end-of-reply k\r\n"
"""A command with a reply of its own, which ends what came before."""
END = b"EN kend-of-reply\r\n"


class RealMemcached:
    """A connection that gives replies as the bytes that the server sent."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(30)
        self._socket.connect(path)

    def ask(self, data: bytes) -> bytes:
        """What the server answers to these bytes."""
        self._socket.sendall(data + MARK)
        received = b""
        while not received.endswith(END):
            received += self._socket.recv(1 << 20)
        return received.removesuffix(END)


def _listens(path: str) -> bool:
    with socket.socket(socket.AF_UNIX) as attempt:
        return attempt.connect_ex(path) == 0


@contextmanager
def memcached_server(folder: Path) -> Iterator[RealMemcached]:
    """A memcached of its own, and a connection to it."""
    path = str(folder / "memcached.sock")
    options = ["-s", path, "-U", "0"]
    if os.getuid() == 0:
        options += ["-u", "root"]
    process = subprocess.Popen(["memcached", *options], stdout=subprocess.DEVNULL)
    try:
        assert eventually(lambda: _listens(path)), "it does not start"
        yield RealMemcached(path)
    finally:
        process.terminate()
        process.wait(30)
