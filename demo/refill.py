"""Refill: a node loses its disk, and the other replicas send it whole partitions."""

from __future__ import annotations

from .grow import filled
from .stage import Stage

TITLE = "Refill: a wiped disk gets its partitions back from the other replicas"
NODE, KEYS = "n2", 2_000


def tell(stage: Stage) -> None:
    """Fill, wipe, restart, and only watch."""
    stage.title(TITLE)
    pairs = filled(stage, b"photo", KEYS)
    with stage.witness.rest():
        stage.kvctl("wait", "converged", "--timeout", "60s", show=False)
        before = keys(stage)
        stage.say(f"\n{NODE} holds {before} keys. It is killed, and its data directory is deleted.")
        wiped = stage.kvctl("fault", "wipe", NODE, "--yes")
        stage.claim(f"the disk of {NODE} is gone", wiped.exit == 0 and bool(before))
        stage.say(
            "It comes back with an empty disk. A Merkle tree could skip nothing there, so the other\n"
            "replicas send whole partitions as files. Nobody has to ask for that."
        )
        stage.kvctl("fault", "restart", NODE)
        stage.claim(
            f"{NODE} holds its {before} keys again",
            stage.wait(f"the keys of {NODE}", lambda: keys(stage) == before, 60),
        )
        settled = stage.kvctl("wait", "converged", "--timeout", "60s")
        stage.claim("all replicas of every partition are equal", settled.exit == 0)
    with stage.client() as client:
        stage.claim_there("every key reads back from all its owners", client, pairs, r="all")


def keys(stage: Stage) -> int | None:
    """How many keys the node holds as an owner; None while it does not answer."""
    held: int | None = next(n["keys"] for n in stage.status()["nodes"] if n["id"] == NODE)
    return held
