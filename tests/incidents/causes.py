"""How each incident is caused: by signals, delayed system calls, packet filters and real clients.

Each cause is a generator. It starts the cluster, prepares, and yields None. After a calm time it is
resumed, causes its incident for about `INCIDENT_S`, and yields the right answer. Then it cleans up.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from random import Random
from typing import NamedTuple, TypeAlias

import psutil

from kvctl.facts.diagnosis.timeline import ONGOING_MS
from tests.hosts.network import ip4
from tests.incidents.stage import NODES, OPERATOR, Stage, running

CALM_S, INCIDENT_S = 5, 13
CLIENT_NAMES = ("billing", "reports", "cron", "search", "mailer", "importer")


class Draw(NamedTuple):
    """What is random in a run."""

    rng: Random
    node: str
    client: str
    variant: bool
    """Which of two forms the incident takes. Each gets half of the runs."""


class Truth(NamedTuple):
    """What was done, and whom the first finding must name: these and no others."""

    description: str
    subjects: tuple[str, ...]


Steps: TypeAlias = Iterator[Truth | None]


def threads(stage: Stage, node: str) -> list[int]:
    return [thread.id for thread in psutil.Process(stage.processes[node].pid).threads()]


def slow_disk(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    victims = sorted(draw.rng.sample(list(NODES), 2 if draw.variant else 1))
    delay_ms = draw.rng.randint(50, 300)
    with ExitStack() as stack:
        for node in victims:
            command = ["strace", "-o", os.devnull, "--trace=fsync,fdatasync"]
            command += [f"--inject=fsync,fdatasync:delay_exit={delay_ms}ms"]
            # The loop does not sync, and tracing would slow all its other system calls.
            loop = stage.processes[node].pid
            command += [f"--attach={thread}" for thread in threads(stage, node) if thread != loop]
            stack.enter_context(running(stage.hosts[node].spawn(command, "strace.log")))
        time.sleep(INCIDENT_S)
        yield Truth(f"syncs are {delay_ms} ms late", tuple(victims))


def stalled_process(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    yield from (starve if draw.variant else pause)(stage, draw)


def pause(stage: Stage, draw: Draw) -> Steps:
    pause_s = draw.rng.uniform(0.3, 1.2)
    period_s = draw.rng.uniform(2, 3)
    for _ in range(round(INCIDENT_S / period_s)):
        stage.processes[draw.node].send_signal(signal.SIGSTOP)
        time.sleep(pause_s)
        stage.processes[draw.node].send_signal(signal.SIGCONT)
        time.sleep(period_s - pause_s)
    yield Truth(f"paused for {pause_s:.2f} s every {period_s:.1f} s", (draw.node,))


def starve(stage: Stage, draw: Draw) -> Steps:
    core = draw.rng.choice(sorted(os.sched_getaffinity(0)))
    niceness = draw.rng.randint(15, 20)
    for thread in threads(stage, draw.node):
        os.sched_setaffinity(thread, {core})
        os.setpriority(os.PRIO_PROCESS, thread, os.nice(0) + niceness)
    with stage.client("spin", core):
        time.sleep(INCIDENT_S)
        yield Truth(f"{niceness} steps nicer than a busy process on its core", (draw.node,))


def bad_link(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    host = stage.hosts[draw.node]
    if draw.variant:
        delay_ms = draw.rng.randint(60, 200)
        host.sh("tc qdisc add dev eth0 root tbf rate 8mbit burst 4k latency 2s")
        with stage.client("congest", delay_ms * 1_000, host=draw.node):
            time.sleep(INCIDENT_S)
            yield Truth(f"its packets queue for about {delay_ms} ms", (draw.node,))
    else:
        percent = draw.rng.randint(8, 25)
        rule = f"type filter hook input priority 0; numgen random mod 100 < {percent} drop;"
        host.sh(f"nft 'table inet loss {{ chain in {{ {rule} }}; }}'")
        time.sleep(INCIDENT_S)
        yield Truth(f"{percent} % of the packets to it are lost", (draw.node,))
        host.heal()


def restart_loop(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    ending = signal.SIGTERM if draw.variant else signal.SIGKILL
    life_s = draw.rng.uniform(1.5, 3)
    count = draw.rng.randint(4, 5) if draw.variant else draw.rng.randint(3, 4)
    for _ in range(count):
        stage.processes[draw.node].send_signal(ending)
        stage.processes[draw.node].wait()
        stage.start(draw.node)
        time.sleep(life_s)
    yield Truth(f"{count} times {ending.name} after {life_s:.1f} s", (draw.node,))


def overload(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    clients = draw.rng.randint(16, 48)
    with stage.client("flood", draw.node, clients):
        time.sleep(INCIDENT_S)
        yield Truth(f"{clients} clients send pipelines without a pause", (draw.node,))


def contended_key(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    key = f"stock:{draw.rng.randrange(10_000)}"
    clients = draw.rng.randint(6, 15) if draw.variant else draw.rng.randint(120, 180)
    style = "WATCH" if draw.variant else "MULTI"
    with stage.client("contend", key, clients, style):
        time.sleep(INCIDENT_S)
        yield Truth(f"{clients} clients change it with {style}", (key,))


def expensive_client(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    size = draw.rng.randint(1_500, 4_000)
    command = "EVAL" if draw.variant else "KEYS"
    if command == "KEYS":
        stage.run_client("sessions", size)
    yield None
    with stage.client("expensive", draw.node, draw.client, command, size):
        time.sleep(INCIDENT_S)
        yield Truth(f"{command} of size {size} in a loop", (draw.client,))


def client_errors(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    command = draw.rng.choice(("INCRBY", "JSON.GET")) if draw.variant else "SADD"
    per_s = draw.rng.randint(4, 30)
    with stage.client("mistaken", draw.node, draw.client, command, per_s):
        time.sleep(INCIDENT_S)
        yield Truth(f"{command} of a text, {per_s} times a second", (draw.client,))


def mass_removal(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    count = draw.rng.randint(500, 2_500)
    if draw.variant:
        stage.run_client("sessions", count, CALM_S + 5)
        yield None
        time.sleep(INCIDENT_S)
        yield Truth(f"{count} keys expire at once", ())
    else:
        stage.run_client("sessions", count)
        yield None
        at_once = draw.rng.choice((1, 20))
        stage.run_client("delete", draw.node, draw.client, count, at_once)
        time.sleep(CALM_S)
        yield Truth(f"deletes {count} keys, {at_once} a command, and leaves", (draw.client,))


def filling_disk(stage: Stage, draw: Draw) -> Steps:
    stage.hosts[draw.node].sh("mkdir ~/disk; mount -t tmpfs -o size=2g tmpfs ~/disk")
    stage.start_all()
    yield None
    rate = draw.rng.randint(10, 50)
    with stage.client("fill", rate, host=draw.node):
        time.sleep(INCIDENT_S)
        yield Truth(f"another program writes {rate} MB/s to its 2 GB", (draw.node,))


def background_work(stage: Stage, draw: Draw) -> Steps:
    # A scrub of pairs of the default size hardly slows clients, and so is no incident.
    for host in stage.hosts.values():
        host.env["KVNODE_MAX_PAIR_BYTES"] = "100000"
    stage.start_all()
    count, kilobytes = draw.rng.randint(1_000, 1_500), draw.rng.randint(30, 60)
    stage.run_client("rows", count, kilobytes)
    stage.kvctl("cluster", "budget", 100)
    stage.ask_from = time.monotonic()  # the bulk load has made the syncs slow
    yield None
    deadline = time.monotonic() + INCIDENT_S
    # Nor does one whose rows are all in the page cache, so each read takes as long as from a disk.
    command = ["strace", "-o", os.devnull, "--trace=pread64"]
    command += ["--inject=pread64:delay_exit=1ms", f"--attach={stage.processes[draw.node].pid}"]
    with running(stage.hosts[draw.node].spawn(command, "strace.log")):
        while time.monotonic() < deadline:
            stage.kvctl("repair", "scrub", draw.node)
    yield Truth(f"scrubs {count} rows of {kilobytes} KB from a cold disk", (draw.node,))


def cpu_limit(stage: Stage, draw: Draw) -> Steps:
    """Signals stand in for a cgroup, which enforces its limit in periods of 100 ms."""
    stage.start_all()
    yield None
    stopped_ms = draw.rng.randint(50, 80)
    for _ in range(INCIDENT_S * 10):
        stage.processes[draw.node].send_signal(signal.SIGSTOP)
        time.sleep(stopped_ms / 1_000)
        stage.processes[draw.node].send_signal(signal.SIGCONT)
        time.sleep(0.1 - stopped_ms / 1_000)
    yield Truth(f"stopped for {stopped_ms} of every 100 ms", (draw.node,))


def recover(stage: Stage) -> None:
    """Wait until only the history can tell of an incident."""
    time.sleep(ONGOING_MS / 1_000)
    stage.kvctl("wait", "converged")


def network_partition(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    victim = stage.hosts[draw.node]
    others = [host for host in stage.hosts.values() if host is not victim]
    if draw.variant:
        victim.drop_from(*others)
    else:
        for host in others:
            host.drop_from(victim)
    time.sleep(INCIDENT_S)
    for host in stage.hosts.values():
        host.heal()
    recover(stage)
    yield Truth(
        f"the members' packets {'to' if draw.variant else 'from'} it were dropped", (draw.node,)
    )


def member_down(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    down_s = draw.rng.randint(24, 30)
    stage.processes[draw.node].terminate()
    stage.processes[draw.node].wait()
    time.sleep(down_s)
    stage.start(draw.node)
    recover(stage)
    yield Truth(f"was stopped for {down_s} s", (draw.node,))


def full_disk(stage: Stage, draw: Draw) -> Steps:
    victims = sorted(draw.rng.sample(list(NODES), 2 if draw.variant else 1))
    for node in victims:
        stage.hosts[node].sh("mkdir ~/disk; mount -t tmpfs -o size=2g tmpfs ~/disk")
    stage.start_all()
    yield None
    for node in victims:
        stage.hosts[node].sh("mount -o remount,size=400m ~/disk")
        free_mb = int(stage.hosts[node].sh("df -m --output=avail ~/disk").split()[-1])
        stage.hosts[node].sh(f"fallocate -l {free_mb - 24}M ~/disk/other")
    time.sleep(INCIDENT_S)
    for node in victims:
        stage.hosts[node].sh("rm ~/disk/other; mount -o remount,size=2g ~/disk")
    recover(stage)
    yield Truth("only 24 MB were free", tuple(victims))


def full_cache(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    stage.kvctl("cache", "set", 15, "4MB", "--yes")
    yield None
    kilobytes = draw.rng.randint(600, 900)
    with stage.client("overfill", draw.node, draw.client, kilobytes):
        time.sleep(INCIDENT_S)
        yield Truth(f"bursts of {kilobytes} KB pages go into 4 MB", ())


def failed_check(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    if draw.variant:
        stage.hosts[draw.node].env["KVNODE_RACK"] = "east"
        stage.restart(draw.node)
        stage.ask_from = time.monotonic() + 2  # with a third start, this would be a restart loop
        time.sleep(INCIDENT_S)
        del stage.hosts[draw.node].env["KVNODE_RACK"]
        stage.restart(draw.node)
        recover(stage)
        yield Truth("ran in another rack than the ring has", (draw.node,))
        return
    stage.kvctl("repair", "pause")
    time.sleep(INCIDENT_S)
    stage.kvctl("repair", "resume")
    recover(stage)
    yield Truth("repair was paused", tuple(NODES))


def connection_leak(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    if draw.variant:
        per_s = draw.rng.randint(9, 12)
        with stage.client("leak_native", per_s):
            time.sleep(INCIDENT_S + CALM_S)
            yield Truth(f"makes {per_s} Python clients a second", (ip4(OPERATOR),))
        return
    per_s = draw.rng.randint(20, 35)
    with stage.client("leak", draw.node, draw.client, per_s):
        time.sleep(INCIDENT_S + CALM_S)
        yield Truth(f"opens {per_s} connections a second", (draw.client,))


def slow_subscriber(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    kilobytes = draw.rng.randint(80, 120)
    with stage.client("deaf", draw.node, draw.client, kilobytes):
        time.sleep(INCIDENT_S)
        yield Truth(f"reads none of its messages of {kilobytes} KB", (draw.client,))


def growing_queue(stage: Stage, draw: Draw) -> Steps:
    stage.start_all()
    yield None
    key = f"jobs:{draw.client}"
    popped = draw.rng.choice((0, 2))
    program, added = ("lag", "5 entries of a stream") if draw.variant else ("backlog", "10 jobs")
    with stage.client(program, draw.node, key, popped):
        time.sleep(2 * INCIDENT_S)
        yield Truth(f"{popped} of every {added} are taken", (key,))


CAUSES: dict[str, Callable[[Stage, Draw], Steps]] = {
    "slow disk": slow_disk,
    "stalled process": stalled_process,
    "bad link": bad_link,
    "restart loop": restart_loop,
    "overload": overload,
    "contended key": contended_key,
    "expensive client": expensive_client,
    "client errors": client_errors,
    "mass removal": mass_removal,
    "filling disk": filling_disk,
    "background work": background_work,
    "cpu limit": cpu_limit,
    "network partition": network_partition,
    "member down": member_down,
    "full disk": full_disk,
    "full cache": full_cache,
    "failed check": failed_check,
    "growing queue": growing_queue,
    "connection leak": connection_leak,
    "slow subscriber": slow_subscriber,
}
"""By the name of the rule that must find it."""
