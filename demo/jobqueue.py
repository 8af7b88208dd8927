"""Queue: workers take jobs from a list while a node is killed. Every job is accounted for."""

from __future__ import annotations

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import cycle
from threading import Event

import hiredis

from kvctl.scenarios.cues import OUTPUT
from kvnode.config import QUEUE_INTERVAL_MS, QUEUE_RATE_MS

from .redis import AGAIN_S, Guest
from .stage import Stage
from .viewer import viewer

TITLE = "Queue: a node dies under its workers, and no job is lost"
QUEUE = "{mail}:jobs"
JOBS, WORK_S = 400, 0.4
AFTER_KILL = 3
"""How many jobs each worker has to do while the node is dead."""
DRAIN_S = 180.0


class JobWorker:
    """Moves a job to a list of its own, does it, and removes it. After an error it looks there first."""

    def __init__(self, name: str, addresses: list[str]) -> None:
        self.active = f"{{mail}}:{name}"
        self._addresses = cycle(addresses)
        self.done: list[int] = []
        """Kept in this process, so the store has no say in it."""
        self.recovered = 0
        """Jobs that it found in its list after an error or a wait."""
        self.errors = 0

    def run(self, hurry: Event, stop: Event) -> None:
        """Work until told to stop. After an error, go on at the next node."""
        while not stop.is_set():
            try:
                with closing(Guest(next(self._addresses))) as guest:
                    self._work(guest, hurry, stop)
            except OSError, hiredis.ReplyError:
                self.errors += 1
                time.sleep(AGAIN_S)

    def _work(self, guest: Guest, hurry: Event, stop: Event) -> None:
        job = None
        while not stop.is_set():
            viewer.rest()
            if job is None and (job := checked(guest, f"LINDEX {self.active} 0")) is not None:
                self.recovered += 1
                if int(str(job)) not in self.done:  # else only its removal has failed
                    self.done.append(int(str(job)))
            elif (job := checked(guest, f"BLMOVE {QUEUE} {self.active} LEFT RIGHT 1")) is not None:
                hurry.wait(WORK_S)
                self.done.append(int(str(job)))
            if job is not None:
                checked(guest, f"LREM {self.active} 1 {job}")


def checked(guest: Guest, line: str) -> object:
    """The reply to a command. Raises it if it is an error."""
    reply = guest.ask(line)
    if isinstance(reply, hiredis.ReplyError):
        raise reply
    return reply


def tell(stage: Stage) -> None:
    """A backlog, a worker at each node, a kill, and the account."""
    stage.title(TITLE)
    ports = {
        node["id"]: door["address"]
        for node in stage.status()["nodes"]
        for door in node["doors"]
        if door["protocol"] == "redis"
    }
    victim, addresses = stage.owners(QUEUE)[0], list(ports.values())
    survivor = next(address for node, address in ports.items() if node != victim)
    workers = [
        JobWorker(f"worker{i + 1}", addresses[i:] + addresses[:i]) for i in range(len(addresses))
    ]
    stage.say(f"Jobs wait in the list {QUEUE}. A worker at each node runs, over and over:")
    stage.detail(
        f"\n  BLMOVE {QUEUE} {workers[0].active} LEFT RIGHT 1\n  ... the job ...\n"
        f"  LREM {workers[0].active} 1 JOB\n"
    )
    hurry, stop = Event(), Event()
    with closing(Guest(survivor)) as producer, ThreadPoolExecutor(len(workers)) as pool:
        push(producer, range(JOBS // 2))
        running = [pool.submit(worker.run, hurry, stop) for worker in workers]
        try:
            stage.wait("the first jobs", lambda: all(worker.done for worker in workers))
            stage.kvctl("queues", "-o", "table")
            stage.say(f"\n{victim} is the first owner of the list, and has a worker of its own:")
            stage.kvctl("fault", "kill", victim, "--yes")
            stage.claim(f"every worker goes on without {victim}", go_on(stage, producer, workers))
            stage.say(
                "\nAll jobs are pushed. A little later, the rates tell when they will be done:",
                screen="queues",
            )
            time.sleep((QUEUE_RATE_MS + QUEUE_INTERVAL_MS) / 1_000)
            stage.kvctl("queues", "-o", "table")
            hurry.set()
            lists = " ".join([QUEUE, *(worker.active for worker in workers)])
            drained = stage.wait(
                "the last job", lambda: producer.ask(f"EXISTS {lists}") == 0, DRAIN_S
            )
            stage.claim("no job is left in the queue, or with a worker", drained)
            stage.kvctl("queues", QUEUE, "-o", "table")
        finally:
            stop.set()
    for each in running:
        each.result()
    account(stage, workers)
    stage.kvctl("fault", "restart", victim)
    stage.wait("all nodes up", stage.all_up)


def push(producer: Guest, jobs: range) -> None:
    """Add jobs exactly once: a script notes that it has, so it can be repeated after an error."""
    script = "return(redis.call('SETNX',KEYS[2],1)==0)or(redis.call('RPUSH',KEYS[1],unpack(ARGV)))"
    line = f"EVAL {script} 2 {QUEUE} {QUEUE}:from:{jobs[0]} {' '.join(map(str, jobs))}"
    deadline = time.monotonic() + DRAIN_S
    while isinstance(reply := producer.ask(line), hiredis.ReplyError):
        if time.monotonic() > deadline:
            raise SystemExit(f"the demo's cluster takes no jobs: {reply}")
        time.sleep(AGAIN_S)


def go_on(stage: Stage, producer: Guest, workers: list[JobWorker]) -> bool:
    """Add the other half of the jobs. Whether each worker does some more."""
    goals = {worker: len(worker.done) + AFTER_KILL for worker in workers}
    push(producer, range(JOBS // 2, JOBS))
    return stage.wait("more jobs", lambda: all(len(w.done) >= goal for w, goal in goals.items()))


def account(stage: Stage, workers: list[JobWorker]) -> None:
    """What the workers have done, against what was pushed."""
    stage.say("\nEach worker has noted the jobs that it did:")
    for worker in workers:
        stage.note(
            f"  {worker.active}: {len(worker.done)} jobs; errors: {worker.errors}; "
            f"found again in its list: {worker.recovered}"
        )
    stage.look(screen=OUTPUT)
    runs = Counter(job for worker in workers for job in worker.done)
    stage.claim(f"each of the {JOBS} jobs was done", set(runs) == set(range(JOBS)))
    stage.claim("no job was handed out twice", runs.total() == len(runs))
