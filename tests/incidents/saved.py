"""Apply the rules to the histories that `--keep` has saved, without running an incident again."""

from __future__ import annotations

import argparse
import os
import time
from pathlib import Path

import msgspec

from kvctl import Client
from kvctl.client.admin.history import ClusterHistory
from kvctl.facts.diagnosis.causes import notes
from kvctl.operate.diagnose import RECENT_S
from kvctl.render.diagnosis import headline


def save(client: Client, path: Path, since_ms: int) -> None:
    """Write a cluster's history to a file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(msgspec.msgpack.encode(client.admin.history(since_ms)))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.incidents.saved", description=__doc__)
    parser.add_argument("files", nargs="+", type=Path)
    parser.add_argument("--fetch", action="store_true", help="first save that of KVCTL_CONNECT")
    args = parser.parse_args()
    for path in args.files:
        if args.fetch:
            with Client(os.environ["KVCTL_CONNECT"]) as client:
                save(client, path, round(time.time() - RECENT_S) * 1_000)
        history = msgspec.msgpack.decode(path.read_bytes(), type=ClusterHistory)
        print(path.name, *map(headline, notes(history)), sep="\n    ")


if __name__ == "__main__":
    main()
