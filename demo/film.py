"""The script of `kvctl demo film`: five scenes from the other stories, with cues for the console.

Promises: each figure in a caption was measured, and each scene checks its claims. A caption fits into
80 columns. Never: leaves the end of a fault to a timer, which would run on during a pause.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kvctl import Client, KvError
from kvctl.facts import conditions
from kvctl.operate.look import look
from kvctl.render.merkle import paths_of
from kvctl.scenarios.cues import WATCHED, Cue
from kvnode.config import Settings
from kvnode.protocol.requests import ClusterReport, ThrottleHints

from . import hints, merkle, partition
from .stage import Stage

TITLE = "A short film of the console: replicas, hints, Merkle trees, siblings and a join"
KEY, SEAT = "cart:1", "seat:12"
CLUSTER = "-q", "64", "--no-fronts"
BATCHES, BATCH_KEYS = 12, 50
HINTS_PER_S = 20
"""Slow enough to watch."""
WITHIN_S = 60.0


class ConsoleClosed(Exception):
    """Nobody shows the film any more."""


class Film:
    """A stage, and the console that shows it."""

    def __init__(self, stage: Stage, client: Client) -> None:
        self.stage = stage
        self.client = client
        self.scene = ""
        self.is_watched = False
        self.written: dict[bytes, bytes] = {}
        self.failed_writes = 0

    def shot(self, caption: str, seconds: float, **more: Any) -> None:
        """Have the console show something, and wait until it has. Raises `ConsoleClosed`."""
        command = self.stage.last_command
        cue = Cue(scene=self.scene, caption=caption, command=command, seconds=seconds, **more)
        print(cue.line, flush=True)
        reply = sys.stdin.readline()
        if not reply:
            raise ConsoleClosed
        self.is_watched = reply.strip() == WATCHED

    def write(self, count: int) -> dict[bytes, bytes]:
        """Write new keys, and return those that were acknowledged."""
        first = len(self.written) + self.failed_writes
        pairs = {b"user:%d" % number: b"%d" % number for number in range(first, first + count)}
        results = self.client.put_many(pairs, timeout=10)
        done = {key: pairs[key] for key in pairs if not isinstance(results[key], KvError)}
        self.failed_writes += count - len(done)
        self.written |= done
        return done

    def reaches(self, problem: Callable[[ClusterReport], str]) -> bool:
        """Wait for a condition of `kvctl wait`."""
        return self.stage.wait(
            problem.__name__, lambda: not problem(look(self.client, roots=True)), WITHIN_S
        )


def replicas(film: Film) -> None:
    """A key, its place on the ring, and its copies."""
    film.write(600)
    film.shot("Five real nodes run on this machine. None of them is a leader.", 3)
    film.stage.must("put", KEY, "milk", "-w", "all")
    owners = film.client.admin.explain(KEY).owners
    film.stage.claim(
        f"{KEY} has three replicas: {', '.join(owners)}",
        sum(merkle.holds(film.client, node, KEY) for node in owners) == 3,
    )
    caption = f"The hash of {KEY} is a place on the ring, which {', '.join(owners)} own."
    film.shot(caption, 4, screen=f"ring /{KEY}", awaits="slot", still=True)
    caption = "Each of the three keeps a replica, with a vector clock."
    film.shot(caption, 3, screen=f"key {KEY}", awaits="Sx")


def handoff(film: Film) -> None:
    """A node dies, hints pile up, and drain when it is back."""
    stage, client = film.stage, film.client
    victim = client.admin.explain(KEY).owners[-1]
    if film.is_watched:
        client.admin.ask_each(lambda rid, _: ThrottleHints(rid, HINTS_PER_S))
    stage.must("fault", "kill", victim)
    film.shot(f"{victim} is killed. The other nodes notice its silence.", 3)
    missed: dict[bytes, bytes] = {}
    caption = f"Writes go on. Other nodes keep what {victim} misses, as hints."
    for _ in range(BATCHES):
        missed |= hints.owned(client, victim, film.write(BATCH_KEYS))
        film.shot(caption, 0.35)
    stage.claim(
        f"no write failed, and {len(missed)} hints wait for {victim}",
        stage.wait("the hints", lambda: hints.node(stage, victim)["hints_for_it"] >= len(missed))
        and bool(missed)
        and not film.failed_writes,
    )
    film.shot(caption, 0, awaits=f"{victim}.* down", still=True)
    hints.restart_without_repair(stage, client, victim)
    film.shot(f"{victim} is back, and the hints drain to it. Merkle repair is paused meanwhile.", 3)
    stage.claim(
        f"all {len(missed)} hints were delivered, and {victim} has their keys",
        film.reaches(conditions.hints_drained)
        and hints.delivered(client) >= len(missed)
        and all(merkle.holds(client, victim, key) for key in missed),
    )
    hints.pause_repair(client, paused=False)
    film.shot(f"{victim} has caught up on {len(missed)} writes.", 2)
    client.admin.ask_each(lambda rid, _: ThrottleHints(rid, Settings().hints_per_s, reset=True))


def trees(film: Film) -> None:
    """Writes are lost without a hint, and Merkle trees find them."""
    stage, client = film.stage, film.client
    film.reaches(conditions.converged)
    # An exchange during the writes would also send keys that are merely under way.
    hints.pause_repair(client, paused=True)
    loss = merkle.lose_writes(stage, merkle.NODE)
    hints.pause_repair(client, paused=False)
    lost = len(loss["lost"])
    film.shot(
        f"{merkle.NODE} loses {lost} writes, and there is no hint. Only Merkle repair can tell.", 5
    )
    trace = merkle.repairing_exchange(stage, client, loss)
    keys = merkle.claim_repair(stage, client, loss, trace)
    caption = "Two replicas compare their trees, and follow only the hashes that differ."
    drawn = f"{trace.nodes_compared} hashes"
    film.shot(caption, 1, screen="repair", awaits=drawn)
    for _ in range(paths_of(trace)[0].steps + 1):
        film.shot(caption, 0.9, screen="repair", action="step(1)")
    caption = f"{trace.nodes_compared} hashes found the {lost} lost keys among {keys:,}."
    film.shot(caption, 3, screen="repair", awaits=drawn, still=True)
    # So many keys in one partition would make the later scenes look unbalanced.
    client.delete_many([item.key for item in client.scan(loss["prefix"], timeout=10)], timeout=10)


def siblings(film: Film) -> None:
    """Two people write one key on the two sides of a network partition."""
    stage, client = film.stage, film.client
    screen = f"key {SEAT}"
    client.put(SEAT, b"free", w="all", timeout=10)
    stage.must("fault", "partition", ",".join(partition.MINOR), "--for", "1d")
    caption = "The network splits. Each side takes the other for dead."
    film.shot(caption, 0)
    stage.claim("each side calls the other down", stage.wait("it", lambda: partition.split(client)))
    film.shot(caption, 3, screen="ring", awaits="2 sides")
    for name, side in (("Ann", partition.MINOR), ("Bob", partition.MAJOR)):
        stage.must("put", SEAT, name, "--as", name, "--via", side[0])
        caption = f"{name} books {SEAT} on the side of {', '.join(side)}, and succeeds."
        film.shot(caption, 2, screen=screen, awaits=f'"{name}"')
    stage.must("fault", "heal", "--all")
    film.reaches(conditions.converged)
    stage.claim(
        "both writes are kept, as siblings",
        sorted(partition.seen(client, SEAT, "eventual")) == [b"Ann", b"Bob"],
    )
    caption = "The network heals. Neither write had seen the other, so both stay: siblings."
    film.shot(caption, 4, screen=screen, awaits="2 siblings", still=True)
    stage.must("put", SEAT, "Ann+Bob", "--context", client.fetch(SEAT).context)
    stage.claim(
        "a merge leaves one value", partition.seen(client, SEAT, "eventual") == [b"Ann+Bob"]
    )
    film.shot("A write that has seen both merges them.", 1, screen=screen, awaits=r'"Ann\+Bob"')


def join(film: Film) -> None:
    """A sixth node takes its share, and nothing else moves."""
    stage, client = film.stage, film.client
    old_nodes = [member.id for member in client.admin.ring().members]
    before = {node: hints.owned(client, node, film.written) for node in old_nodes}
    new = stage.must("node", "add")["node"]
    stage.must("cluster", "join", new)
    stage.must("cluster", "plan")
    caption = f"{new} is to join. It takes a few partitions from each node."
    film.shot(caption, 4, screen="plan", awaits="after", still=True)
    stage.must("cluster", "commit")
    film.shot(f"The partitions move to {new}.", 2, screen="ring")
    is_ready = film.reaches(conditions.ring_ready) and film.reaches(conditions.converged)
    with stage.client() as fresh:
        moved = hints.owned(fresh, new, film.written)
        share = len(moved) / sum(map(len, before.values()))
        stage.claim(
            f"{share:.0%} of the copies moved, about a sixth, and all to {new}",
            is_ready
            and 1 / 8 < share < 1 / 5
            and all(hints.owned(fresh, n, film.written).keys() <= before[n].keys() for n in before),
        )
        stage.claim_there("every acknowledged write is there", fresh, film.written)
    film.shot(f"Only {share:.0%} of the copies moved, and all of them to {new}.", 4, screen="ring")


SCENES = {
    "Replicas": replicas,
    "Hinted handoff": handoff,
    "Merkle repair": trees,
    "Network partition": siblings,
    "A node joins": join,
}


def run() -> int:
    """Play all scenes, and keep the cluster until the console closes. Returns 1 if a claim failed."""
    with Stage(flags=CLUSTER, witnessed=False) as stage, stage.client() as client:
        film = Film(stage, client)
        with suppress(ConsoleClosed):
            for number, (title, scene) in enumerate(SCENES.items(), 1):
                film.scene = f"{number}/{len(SCENES)} {title}"
                stage.title(film.scene)
                scene(film)
            stage.title("The end")
            stage.say(stage.score)
            stage.say("Next: kvctl up, then kvctl dashboard. kvctl demo lists more demos.")
            film.scene = "The end"
            film.shot(f"{stage.score} The controls are yours: try the keys below.", 0, last=True)
    return 0 if all(claim.holds for claim in stage.claims) else 1
