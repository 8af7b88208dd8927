"""Scale: load rises, the autoscaler adds a node; load falls, and it removes the node again. No write
is lost.
"""

from __future__ import annotations

import time

from .crash import Writer, writing
from .stage import Stage

TITLE = "Scale: the autoscaler adds a node under load, and removes it afterwards"
CALM_S, RUSH_S = 1.0, 0.05
"""The writer's pause after each 50 puts."""
AUTOSCALE = (
    "autoscale --apply --min 5 --max 6 --high-ops 60 --low-ops 40 --high-bytes 1GB "
    "--every 2s --cooldown 3s"
)
WITHIN_S, LOOK_S = 120.0, 0.5
"""How long a change may take, and the pause between two looks: each asks all nodes for a report."""


def tell(stage: Stage) -> None:
    """Let the real autoscaler follow a load that rises and falls."""
    stage.title(TITLE)
    with stage.client() as client, stage.client() as others:
        writer = Writer(client, b"order", CALM_S)
        stage.say("A shop takes 50 orders a second. The autoscaler watches what each member gets:")
        with writing(writer), stage.running(*AUTOSCALE.split()) as printed:
            stage.wait("a measured load", lambda: any("requests/s" in line for line in printed))
            stage.claim("under a low load nothing changes", members(stage) == 5)
            stage.say("\nA sale begins, and the orders come as fast as they can be taken.")
            writer.pause_s = RUSH_S
            stage.claim("a sixth node has joined, and has its share", settles(stage, 6))
            stage.kvctl("ring", "show")
            stage.say("\nThe sale is over.", screen="overview")
            writer.pause_s = CALM_S
            stage.claim("it has handed its data back, and has left", settles(stage, 5))
            stopped = stage.wait("its end", lambda: len(stage.status()["nodes"]) == 5)
            stage.claim("its process was ended", stopped)
        stage.say(f"\nMeanwhile {len(writer.acknowledged):,} puts were acknowledged.")
        stage.claim("no write failed while the cluster grew and shrank", writer.failed == 0)
        stage.claim_there("all acknowledged writes are there", others, writer.acknowledged)


def members(stage: Stage) -> int | None:
    """How many members there are; None while partitions move."""
    status = stage.status()
    return None if status["moves"] else sum(n["member"] != "outside" for n in status["nodes"])


def settles(stage: Stage, wanted: int) -> bool:
    """Wait until the cluster has so many members, and nothing moves."""

    def there() -> bool:
        time.sleep(LOOK_S)
        return members(stage) == wanted

    return stage.wait(f"{wanted} members", there, WITHIN_S)
