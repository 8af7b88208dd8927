"""`python -m tests.moves.record PROGRAM FILE` saves a small snapshot for `tests/fronts/test_rdb.py`."""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

from tests.moves.contents import LATER_MS, connect, fill
from tools.live.redis_server import redis_server


def record(program: str, file: str) -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        redis_server(Path(folder), program=program) as url,
        connect(url) as client,
    ):
        fill(client, large=15)
        if client.execute_command("COMMAND", "INFO", "HPEXPIREAT") != [None]:
            for key in ("hash-small", "hash-large"):
                client.execute_command("HPEXPIREAT", key, LATER_MS, "FIELDS", 1, "007")
        client.save()
        shutil.copy(Path(folder, "dump.rdb"), file)


if __name__ == "__main__":
    record(*sys.argv[1:])
