"""Lock: workers take turns under redis-py's Lock while nodes die and the network splits."""

from __future__ import annotations

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from threading import Event

from .stage import Stage
from .viewer import viewer

TITLE = "Lock: never two at once, whoever dies"
KEY = "printer"
LEASE_S, WORK_S, AGAIN_S = 3.0, 0.02, 0.03
"""How long a lock lasts that nobody releases, how long a turn takes, and the pause between tries."""
TURNS = 15
"""How many turns are waited for in each part of the story."""


class Room:
    """What the lock guards. It is in this process, so the store has no say in what it records."""

    def __init__(self) -> None:
        self.turns: list[tuple[float, float, str]] = []
        """When each turn began and ended, and through which node its lock was taken."""
        self.errors: Counter[str] = Counter()
        self.overran = 0
        """Turns that took longer than their lease, because this machine stalled. No lock covers those."""

    def overlaps(self) -> int:
        """How many turns began before an earlier one had ended."""
        count, busy_until = 0, 0.0
        for began, ended, _ in sorted(self.turns):
            count += began < busy_until
            busy_until = max(busy_until, ended)
        return count


def tell(stage: Stage) -> None:
    """A worker at each node; then two kills, and a split."""
    if find_spec("redis") is None:
        raise SystemExit("this demo uses redis-py: pip install redis")
    stage.title(TITLE)
    doors = {
        node["id"]: door["address"]
        for node in stage.status()["nodes"]
        for door in node["doors"]
        if door["protocol"] == "redis"
    }
    owners, room, stop = stage.owners(KEY), Room(), Event()
    stage.say(f"A worker at each of the {len(doors)} nodes runs, over and over:")
    stage.detail(f"\n  with redis.Redis(...).lock({KEY!r}, timeout={LEASE_S:g}):\n      work()\n")
    stage.say(f"The lock is a key, whose owners are {', '.join(owners)}. A Lua script releases it.")
    with ThreadPoolExecutor(len(doors)) as pool:
        workers = [pool.submit(work, node, address, room, stop) for node, address in doors.items()]
        try:
            stage.claim("the workers take turns", goes_on(stage, room), screen="overview")
            for victim in owners[:2]:
                stage.say(f"\n{victim}, an owner of the lock, is killed, and later started again.")
                stage.kvctl("fault", "kill", victim, "--yes")
                stage.claim(f"they go on without {victim}", goes_on(stage, room))
                stage.kvctl("fault", "restart", victim)
                stage.wait("all nodes up", stage.all_up)
            split(stage, room, list(doors), owners)
        finally:
            stop.set()
    for worker in workers:
        worker.result()
    errors = ", ".join(f"{count} {name}" for name, count in room.errors.most_common()) or "none"
    stage.say(f"\n{len(room.turns)} turns. Errors that the workers met: {errors}")
    if room.overran:
        stage.say(f"{room.overran} turns outlasted their lease, and count only until its end.")
    stage.claim("never two at once", room.overlaps() == 0)


def split(stage: Stage, room: Room, nodes: list[str], owners: list[str]) -> None:
    """Cut one owner and another node off. Their workers keep trying."""
    minor = [owners[0], next(node for node in nodes if node not in owners)]
    major = [node for node in nodes if node not in minor]
    stage.say("\nNow the network splits. Workers on both sides keep asking for the lock:")
    stage.kvctl("fault", "partition", ",".join(minor), ",".join(major), "--for", "60s")
    cut = time.monotonic()
    stage.claim("the side with two of its three owners goes on", goes_on(stage, room))
    granted = {node for began, _, node in room.turns if began > cut + LEASE_S}
    stage.claim("the other side gets no lock", granted.isdisjoint(minor))
    stage.say("\nNow the network heals.")
    stage.kvctl("fault", "heal", "--all")
    stage.wait("all nodes up", stage.all_up)


def goes_on(stage: Stage, room: Room) -> bool:
    """Whether further turns are taken, also after any lease from before has ended."""
    later = time.monotonic() + LEASE_S
    return stage.wait(f"{TURNS} more turns", lambda: sum(t[0] > later for t in room.turns) >= TURNS)


def work(node: str, address: str, room: Room, stop: Event) -> None:
    """Take turns by way of one node until told to stop."""
    import redis

    with redis.Redis.from_url(f"redis://{address}", socket_timeout=LEASE_S) as client:
        while not stop.wait(AGAIN_S):
            viewer.rest()
            lock, asked = client.lock(KEY, timeout=LEASE_S), time.monotonic()
            try:
                if lock.acquire(blocking=False):
                    began = time.monotonic()
                    time.sleep(WORK_S)
                    ended = time.monotonic()
                    room.overran += ended > asked + LEASE_S
                    if began < asked + LEASE_S:
                        room.turns.append((began, min(ended, asked + LEASE_S), node))
                    lock.release()
            except redis.RedisError as error:
                word = str(error).partition(" ")[0]
                room.errors[word if word.isupper() else type(error).__name__] += 1
