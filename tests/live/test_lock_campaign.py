"""Eight processes take one lock on five real nodes, while nodes and holders fail.

The commands append to one log, whose order is that of a resource which checks tokens. Each also takes
a lock of the kernel, which shows whether an earlier command is still alive.

`make test-locks` runs thirty rounds, and at least 1,000 holds.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import psutil
import pytest

from kvctl.testing import cluster
from tests.conftest import eventually

ROUNDS = int(os.environ.get("LOCK_ROUNDS", "3"))
HOLDS_EACH = 34 if "LOCK_ROUNDS" in os.environ else 5
SEED = int(os.environ.get("LOCK_SEED", "1"))
WORKERS, WITHIN_S = 8, 120
COMMAND = """
trap '' TERM
exec 9>>room
flock -n 9 || echo overlap $KVCTL_LOCK_TOKEN >>log
echo begin $KVCTL_LOCK_TOKEN >>log
if rmdir linger 2>/dev/null; then echo lingers $$ $PPID >>log; read _ <gate; else sleep 0.02; fi
echo write $KVCTL_LOCK_TOKEN >>log
"""
WORKER = """
import sys
from kvctl.cli import run
while (code := run(["lock", "printer", "--ttl", "3s", "--", "sh", "-c", sys.argv[1]])) in (0, 3, 7):
    continue
print("exit", code, file=open("log", "a"), flush=True)
"""
HOLDER_FAULTS = ("freeze", "kill", "stop", "stop with command", "crash", "outage")
NODE_FAULTS = ("kill", "pause", "split")


class Campaign:
    """The workers, and what is done to them."""

    def __init__(self, nodes, folder: Path) -> None:
        self.nodes = nodes
        self.folder = folder
        self.rng = Random(SEED)
        self.stopped: list[psutil.Process] = []
        with nodes.client(timeout=20) as kv:
            self.owners = list(kv.admin.explain("printer").owners)
        os.mkfifo(folder / "gate")
        (folder / "log").touch()
        self.workers = [self.start() for _ in range(WORKERS)]

    def start(self) -> psutil.Popen:
        env = {k: v for k, v in os.environ.items() if not k.startswith("KVCTL_")}
        env |= {"KVCTL_HOME": str(self.folder), "KVCTL_CONNECT": self.nodes.endpoints}
        with open(self.folder / "errors", "a") as errors:
            return psutil.Popen(
                [sys.executable, "-c", WORKER, COMMAND],
                cwd=self.folder,
                env=env,
                stdin=subprocess.DEVNULL,
                stderr=errors,
                start_new_session=True,
            )

    def log(self, word: str = "") -> list[list[str]]:
        lines = (self.folder / "log").read_text().split("\n")[:-1]
        return [line.split() for line in lines if line.startswith(word)]

    def note(self, word: str) -> None:
        with open(self.folder / "log", "a") as log:
            log.write(f"{word} 0\n")

    def await_more(self, word: str, count: int, *, after: int | None = None) -> None:
        wanted = count + (len(self.log(word)) if after is None else after)
        assert eventually(lambda: len(self.log(word)) >= wanted, WITHIN_S), (word, self.log()[-9:])

    def stop(self, *processes: psutil.Process) -> None:
        for process in processes:
            self.stopped.append(process)
            with suppress(psutil.NoSuchProcess):
                process.suspend()

    def resume(self) -> None:
        while self.stopped:
            with suppress(psutil.NoSuchProcess):
                self.stopped.pop().resume()

    def break_node(self, fault: str) -> None:
        owner = self.rng.choice(self.owners)
        other = self.rng.choice([node for node in self.nodes.nodes if node not in self.owners])
        breaker = self.nodes.partition if fault == "split" else getattr(self.nodes, fault)
        breaker([owner, other])

    def break_holder(self, fault: str) -> None:
        """Strike the next holder in the middle of its command, and wait for the one after it."""
        before = len(self.log("lingers"))
        (self.folder / "linger").mkdir()
        self.await_more("lingers", 1, after=before)
        group, pid = map(int, self.log("lingers")[-1][1:])
        worker = next(worker for worker in self.workers if worker.pid == pid)
        if fault == "freeze":
            return self.freeze(worker)
        if fault == "outage":
            self.nodes.partition(self.owners[0])
            self.nodes.kill(self.owners[1:])
            assert eventually(lambda: not psutil.pid_exists(group), WITHIN_S)
            self.nodes.heal()
        elif fault.startswith("stop"):
            commands = [child for child in worker.children() if child.pid == group]
            self.stop(worker, *(commands if fault == "stop with command" else ()))
        else:
            for process in (worker, *(worker.children() if fault == "crash" else ())):
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            worker.wait()
            self.workers[self.workers.index(worker)] = self.start()
        return self.await_more("begin", 1)

    def freeze(self, worker: psutil.Popen) -> None:
        """Pause kvctl and its watchdog, as on a paused machine. The command writes after its successor."""
        self.note("frozen")
        self.stop(worker, *(child for child in worker.children() if "watch" in child.cmdline()))
        self.await_more("begin", 1)
        (self.folder / "room").unlink()  # so that the later commands are judged among themselves
        self.await_more("begin", 2)
        self.note("thawed")
        with suppress(
            OSError
        ):  # on a busy machine the watchdog may have been faster than the pause
            os.close(os.open(self.folder / "gate", os.O_WRONLY | os.O_NONBLOCK))
        self.await_more("begin", 2)

    def close(self) -> None:
        self.resume()
        children = [child for worker in self.workers for child in worker.children(recursive=True)]
        for process in (*self.workers, *children):
            with suppress(psutil.NoSuchProcess):
                process.send_signal(signal.SIGKILL)
        for worker in self.workers:
            worker.wait()


def judged(log: list[list[str]]) -> Counter[str]:
    """Check the log, and count what it shows."""
    counts: Counter[str] = Counter()
    highest, is_frozen = 0, False
    for at, (word, number, *_) in enumerate(log):
        token, near = int(number), (f"seed {SEED}", log[max(0, at - 6) : at + 1])
        counts[word] += 1
        is_frozen = word == "frozen" or (is_frozen and word != "thawed")
        assert word != "exit" and (word != "overlap" or is_frozen), near
        if word == "begin":
            assert token > highest, near
            highest = token
        counts["rejected"] += word == "write" and token < highest
    return counts


@pytest.mark.timeout(300 + 60 * ROUNDS)
def test_tokens_grow_and_commands_overlap_only_beside_a_paused_watchdog(tmp_path) -> None:
    with cluster(5) as nodes, closing(Campaign(nodes, tmp_path)) as campaign:
        for number in range(ROUNDS):
            campaign.break_node(NODE_FAULTS[(number + number // 6) % 3])
            campaign.await_more("begin", 1)
            campaign.break_holder(HOLDER_FAULTS[number % 6])
            campaign.stop(*campaign.rng.sample(campaign.workers, 2))  # wherever they are
            campaign.await_more("begin", HOLDS_EACH)
            campaign.resume()
            nodes.heal()
        log = campaign.log()

    counts = judged(log)
    print(dict(counts))
    assert counts["begin"] >= ROUNDS * HOLDS_EACH
    assert 0 < counts["rejected"] <= counts["frozen"] and counts["overlap"]
