"""Replace: a node dies for good under load. Another takes its places, and the copies are whole
again.
"""

from __future__ import annotations

from typing import Any

from .crash import Writer, writing
from .grow import PAUSE_S, WATCHED_PAUSE_S, filled, moved, optimal, planned
from .stage import Stage
from .viewer import viewer

TITLE = "Replace: a dead node's partitions go to a new one while clients write and read"
WHOLE_WITHIN_S = 90.0
WHOLE_WITHIN = f"{WHOLE_WITHIN_S:.0f}s"


def tell(stage: Stage) -> None:
    """Lose a node for good, and put another in its place."""
    stage.title(TITLE)
    dead = [n["id"] for n in stage.status()["nodes"] if n["member"] == "normal"][-1]
    kept = filled(stage, b"ledger")
    with stage.client() as client, stage.client() as others:
        writer = Writer(client, b"entry", WATCHED_PAUSE_S if viewer.is_watching else PAUSE_S)
        with writing(writer):
            new = replace(stage, dead, writer)
        stage.say(
            f"\nMeanwhile {len(writer.acknowledged)} puts were acknowledged; {writer.failed} "
            f"failed."
        )
        stage.claim_there("all acknowledged writes are there", others, kept | writer.acknowledged)
    settled = stage.kvctl("wait", "converged", "--timeout", "60s")
    stage.claim(f"{new} and the others hold the same, partition by partition", settled.exit == 0)


def row_of(stage: Stage, node: str) -> Any:
    """What `kvctl status` says of a node."""
    return next(row for row in stage.status()["nodes"] if row["id"] == node)


def replace(stage: Stage, dead: str, writer: Writer) -> str:
    """Kill, wipe, replace. The name of the new node."""
    stage.say(f"\n{dead} is killed, and its disk is gone: it will not come back.")
    stage.kvctl("fault", "wipe", dead, "--yes")
    earlier = len(writer.acknowledged)
    begun, shown_s = viewer.now(), viewer.shown_s
    stage.wait(f"the others to call {dead} down", lambda: row_of(stage, dead)["state"] == "down")
    held = row_of(stage, dead)["partitions"]
    stage.say(
        f"Nothing moves by itself: {dead} may have been on its way back. An operator decides."
    )
    new = str(stage.kvctl("node", "add", "-o", "json", show=False).json["node"])
    stage.say(f"The operator starts {new}, and lets it take the place of {dead}.")
    stage.kvctl("cluster", "replace", dead, new, awaits="staged: ")
    plan = planned(stage)
    one_to_one = {(move["from"], move["to"]) for move in plan["moves"]} == {(dead, new)}
    stage.claim(
        f"the {held} replicas of {dead} go to {new}, and nothing else moves",
        one_to_one and optimal(plan) and plan["replicas_moved"] == held,
    )
    before_move = len(writer.acknowledged)
    stage.kvctl("cluster", "commit")
    moved(stage, WHOLE_WITHIN)
    stage.claim(
        f"writes went on while {dead} was dead, and during the move",
        earlier < before_move < len(writer.acknowledged),
    )
    took_s = viewer.now() - begun
    reading_s = viewer.shown_s - shown_s
    stage.claim(
        f"fully replicated {took_s:.0f} s after the kill", took_s - reading_s < WHOLE_WITHIN_S
    )
    members = [n["id"] for n in stage.status()["nodes"] if n["member"] != "outside"]
    stage.claim(
        f"{dead} has been replaced by {new}",
        dead not in members and new in members,
        screen="overview",
    )
    return new
