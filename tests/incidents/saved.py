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
from kvctl.facts.rules import Finding
from kvctl.render.diagnosis import headline


def save(client: Client, path: Path, since_ms: int) -> None:
    """Write a cluster's history to a file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(msgspec.msgpack.encode(client.admin.history(since_ms)))


def file_name(cause: str, seed: int, number: int, subjects: tuple[str, ...]) -> str:
    """The name of a run's history, which holds the right answer."""
    return "_".join([cause.replace(" ", "-"), str(seed), str(number), *subjects])


def is_right(name: str, found: list[Finding]) -> bool:
    """Whether the first finding is that of a `file_name`. Any other file must have none."""
    match name.split("_"):
        case [cause, _, _, *subjects]:
            first = [(each.rule.replace(" ", "-"), sorted(each.subjects)) for each in found[:1]]
            return first == [(cause, subjects)]
        case _:
            return not found


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.incidents.saved", description=__doc__)
    parser.add_argument("files", nargs="+", type=Path)
    parser.add_argument(
        "--fetch", type=int, metavar="SECONDS", help="first save that of KVCTL_CONNECT"
    )
    args = parser.parse_args()
    right = 0
    for path in args.files:
        if args.fetch:
            with Client(os.environ["KVCTL_CONNECT"]) as client:
                save(client, path, round(time.time() - args.fetch) * 1_000)
        history = msgspec.msgpack.decode(path.read_bytes(), type=ClusterHistory)
        found = notes(history)
        is_ok = is_right(path.name, found)
        right += is_ok
        print(f"{'ok  ' if is_ok else 'MISS'} {path.name}", *map(headline, found), sep="\n    ")
    print(f"{right} of {len(args.files)} were right")


if __name__ == "__main__":
    main()
