"""Lock: workers take turns while nodes die and the network splits, and a token stops a paused holder."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import pairwise

from kvctl import Client, Conflict
from kvctl.client.operations import PASSING

from .stage import Stage
from .viewer import viewer

TITLE = "Lock: never two at once, whoever dies"
KEY = "printer"
WORKERS, TTL_S, WORK_S = 3, 5, 0.02
TURNS = 15
"""How many turns are waited for in each part of the story."""
ANN = f"""
import sys
from kvctl import Client, LockLost
try:
    with Client(sys.argv[1], timeout=10) as kv, kv.lock({KEY!r}, ttl={TTL_S}) as held:
        print(held.token, flush=True)
        sys.stdin.readline()
        print(held.token, flush=True)
except LockLost as error:
    print("LockLost:", error.message)
"""
"""A holder in a process of its own, which can be paused. Each token that it prints is one write."""


class Printer:
    """What the lock guards. It is in this process, so the store has no say in what it records."""

    def __init__(self) -> None:
        self.turns: list[tuple[float, float]] = []
        """When each turn began, and when it or its lease ended."""
        self.tokens: list[int] = []
        """The token of each write that was accepted."""
        self._mutex = threading.Lock()

    def accepts(self, token: int) -> bool:
        """Take a write, unless one with a greater token has come."""
        with self._mutex:
            if self.tokens and token < self.tokens[-1]:
                return False
            self.tokens.append(token)
            return True

    def overlaps(self) -> int:
        """How many turns began before the one before had ended."""
        return sum(began < ended for (_, ended), (began, _) in pairwise(sorted(self.turns)))


def tell(stage: Stage) -> None:
    """Workers beside a kill and a split; then a holder that is paused."""
    stage.title(TITLE)
    nodes = {node["id"]: node["address"] for node in stage.status()["nodes"]}
    endpoints, printer, stop = ",".join(nodes.values()), Printer(), threading.Event()
    owners = stage.owners(KEY)
    stage.say(f"{WORKERS} workers share a printer. Each runs, over and over:")
    stage.detail(
        f"\n  with kv.lock({KEY!r}, ttl={TTL_S}) as held:\n      write(page, held.token)\n"
    )
    stage.say(f"The lock is a strong key, whose owners are {', '.join(owners)}.")
    with ThreadPoolExecutor(WORKERS) as pool:
        workers = [pool.submit(work, endpoints, printer, stop) for _ in range(WORKERS)]
        try:
            stage.claim("the workers take turns", goes_on(stage, printer), screen="overview")
            break_nodes(stage, printer, list(nodes), owners)
        finally:
            stop.set()
    for worker in workers:
        worker.result()
    stage.claim(f"never two at once, in {len(printer.turns)} turns", printer.overlaps() == 0)
    pause_holder(stage, endpoints, printer)


def break_nodes(stage: Stage, printer: Printer, nodes: list[str], owners: list[str]) -> None:
    """Kill one owner. Then cut it and another node off."""
    stage.say(f"\n{owners[0]}, an owner of the lock, is killed, and later started again.")
    stage.kvctl("fault", "kill", owners[0], "--yes")
    stage.claim(f"they go on without {owners[0]}", goes_on(stage, printer))
    stage.kvctl("fault", "restart", owners[0])
    stage.wait("all nodes up", stage.all_up)
    minor = [owners[0], next(node for node in nodes if node not in owners)]
    major = [node for node in nodes if node not in minor]
    stage.say("\nNow the network splits. Only a majority of the owners can grant the lock.")
    stage.kvctl("fault", "partition", ",".join(minor), ",".join(major), "--for", "60s")
    stage.claim("the side with two of its three owners goes on", goes_on(stage, printer))
    stage.say("\nNow the network heals.")
    stage.kvctl("fault", "heal", "--all")
    stage.wait("all nodes up", stage.all_up)


def pause_holder(stage: Stage, endpoints: str, printer: Printer) -> None:
    """Ann is paused while she holds the lock, and writes when Bob has had it."""
    stage.say("\nAnn takes the lock. Her process is paused just before her next write.")
    command = [sys.executable, "-c", ANN, endpoints]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as ann:  # noqa: S603
        assert ann.stdout is not None
        try:
            first = int(ann.stdout.readline())
            ann.send_signal(signal.SIGSTOP)
            stage.claim(f"the printer takes Ann's token {first}", printer.accepts(first))
            stage.say("She cannot renew the lock, so it expires, and Bob gets it.")
            with Client(endpoints, timeout=10) as kv, kv.lock(KEY) as bob:
                is_greater = bob.token > first and printer.accepts(bob.token)
            stage.claim(f"Bob's token {bob.token} is greater", is_greater)
            stage.say(
                "Ann wakes up and writes, as if no time had passed. No lock can prevent that."
            )
        finally:
            ann.send_signal(signal.SIGCONT)
        late, *rest = ann.communicate("\n")[0].splitlines()
    stage.claim("the printer refuses her late write by its token", not printer.accepts(int(late)))
    stage.detail("\n".join(["", *rest, ""]))
    stage.claim("leaving the block tells her that the lock was lost", bool(rest))


def goes_on(stage: Stage, printer: Printer) -> bool:
    """Whether further turns are taken."""
    wanted = len(printer.turns) + TURNS
    return stage.wait(f"{TURNS} more turns", lambda: len(printer.turns) >= wanted)


def work(endpoints: str, printer: Printer, stop: threading.Event) -> None:
    """Take turns until told to stop."""
    with Client(endpoints) as kv:
        while not stop.wait(WORK_S):
            viewer.rest()
            with suppress(Conflict, *PASSING), kv.lock(KEY, ttl=TTL_S, wait=1) as held:
                began, lease_s = time.monotonic(), held.remaining
                held.check()
                printer.accepts(held.token)
                time.sleep(WORK_S)
                printer.turns.append((began, min(time.monotonic(), began + lease_s)))
