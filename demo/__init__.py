"""Stories: each runs alone on a cluster of its own, and checks what it claims."""

from __future__ import annotations

import os
from contextlib import suppress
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
from .stage import HOME, Stage
from .viewer import ConsoleClosed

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
    stage.title("The checker's verdict on all of it", quiet=True)
    stage.say(
        "Meanwhile, four other clients wrote and read keys of their own. A checker now "
        "compares their history with what the nodes hold.",
        screen="overview",
    )
    judged = stage.witness.end().judgement
    stage.note(
        f"\n  {judged.operations} operations: {judged.acknowledged} writes acknowledged, "
        f"{judged.indeterminate} unknown, {judged.failed} refused"
    )
    for name, claims in (("lost", LOST), ("resurrected", RESURRECTED), ("diverged", DIVERGED)):
        stage.note(f"  {sum(v.claim in claims for v in judged.violations)} {name}")
    stage.note(
        f"  {judged.stale_reads} stale reads in mode eventual, {judged.max_siblings} siblings at "
        f"most"
    )
    for text in (
        *(f"{v.claim} of {v.key!r}: {v.text}" for v in judged.violations),
        *judged.unjudged,
    ):
        stage.note(f"  {text}")
    stage.claim(
        "the checker found no violated guarantee", judged.passed and judged.acknowledged > 0
    )


def run(names: list[str], *, step: bool = False) -> int:
    """Tell these stories on one cluster. `step` waits for enter before each command. The exit code: 0
    only if every claim held.
    """
    disk_lost = not {"refill", "replace", "unattended"}.isdisjoint(names)
    stage = Stage(disk_lost=disk_lost, step=step, captioned=HOME in os.environ)
    with stage, suppress(ConsoleClosed):
        for number, name in enumerate(names, 1):
            if stage.captions:
                stage.captions.scene = f"{number}/{len(names)} {name}" if names[1:] else name
            STORIES[name].tell(stage)
        verdict(stage)
        stage.title("What was proved", quiet=True)
        for claim in stage.claims:
            stage.note(f"  {'ok  ' if claim.holds else 'FAIL'}  {claim.text}")
        stage.note(f"\n{stage.score}\n")
        if not stage.captions:
            name = "tour" if names[1:] else names[0]
            stage.note(f"To watch it in the console: kvctl demo {name} --dashboard")
        stage.note(
            "On a cluster of yours: kvctl up, then kvctl dashboard (? lists the keys, q quits)."
        )
        if stage.captions:
            stage.captions.end(stage.score)
    return 0 if all(claim.holds for claim in stage.claims) else 1
