"""Stories: each runs alone on a cluster of its own, and checks what it claims."""

from __future__ import annotations

from types import ModuleType

from kvnode.sim.judge.check import DIVERGED, LOST, RESURRECTED

from . import (
    backup,
    bitrot,
    conflict,
    crash,
    dynamodb,
    grow,
    hints,
    jobqueue,
    lock,
    merkle,
    partition,
    quorum,
    redis,
    refill,
    register,
    replace,
    scale,
    slow,
    transfer,
    unattended,
)
from .stage import Stage

STORIES: dict[str, ModuleType] = {
    "quorum": quorum,
    "slow": slow,
    "conflict": conflict,
    "partition": partition,
    "register": register,
    "transfer": transfer,
    "redis": redis,
    "lock": lock,
    "queue": jobqueue,
    "dynamodb": dynamodb,
    "hints": hints,
    "merkle": merkle,
    "refill": refill,
    "bitrot": bitrot,
    "crash": crash,
    "grow": grow,
    "scale": scale,
    "replace": replace,
    "backup": backup,
    "unattended": unattended,
}


TOUR = [
    name
    for name in STORIES
    if name
    not in (
        "lock",
        "queue",
        "dynamodb",
        "bitrot",
        "grow",
        "scale",
        "replace",
        "backup",
        "unattended",
    )
]
"""Those of failure, told together on five nodes. The others need redis-py or boto3, or change which nodes
there are, or take their time."""


def verdict(stage: Stage) -> None:
    """What the checker makes of all that the witness was told, through all of the stories."""
    stage.title("The checker's verdict on all of it")
    stage.say("During the demos, four clients kept writing and reading keys of their own.")
    stage.say("The checker now compares their history with what each owner holds of each key.")
    judged = stage.witness.end().judgement
    stage.say(
        f"\n  {judged.operations} operations: {judged.acknowledged} writes acknowledged, "
        f"{judged.indeterminate} unknown, {judged.failed} refused"
    )
    for name, claims in (("lost", LOST), ("resurrected", RESURRECTED), ("diverged", DIVERGED)):
        stage.say(f"  {sum(v.claim in claims for v in judged.violations)} {name}")
    stage.say(
        f"  {judged.stale_reads} stale reads in mode eventual, {judged.max_siblings} siblings at "
        f"most"
    )
    for text in (
        *(f"{v.claim} of {v.key!r}: {v.text}" for v in judged.violations),
        *judged.unjudged,
    ):
        stage.say(f"  {text}")
    stage.claim(
        "the checker found no violated guarantee", judged.passed and judged.acknowledged > 0
    )


def run(names: list[str], *, step: bool = False) -> int:
    """Tell these stories on one cluster. `step` waits for enter before each command. The exit code: 0
    only if every claim held.
    """
    with Stage(
        disk_lost=not {"refill", "replace", "unattended"}.isdisjoint(names), step=step
    ) as stage:
        for name in names:
            STORIES[name].tell(stage)
        verdict(stage)
        failed = [claim for claim in stage.claims if not claim.holds]
        stage.title("What was proved")
        for claim in stage.claims:
            stage.say(f"  {'ok  ' if claim.holds else 'FAIL'}  {claim.text}")
        stage.say(f"\n{stage.score}")
        stage.say(
            "\nTo see it happen: kvctl demo --dashboard plays this while the console shows it."
        )
        stage.say(
            "On a cluster of yours: kvctl up, then kvctl dashboard (? lists the keys, q quits)."
        )
    return 1 if failed else 0
