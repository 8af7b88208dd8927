"""Process faults on a local cluster: kill, stop, pause, wipe, restart and heal, and the timers that
end them.

Promises: if a fault has an end, a detached process brings it about. That process starts before the
fault does, so no node stays broken if this one dies. Never: works on a node that `kvctl up` did not
start.

    pause n3 --for 10s:   record PENDING ─► timer process ─► SIGSTOP, seen to hold ─► record ACTIVE
    10 s later, in the timer:  lock ─► still recorded? ─► heal (SIGCONT, or start the node)

A node has one process fault at a time: a new one replaces the old one and its timer.
"""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Iterable
from contextlib import suppress

import msgspec

from kvctl.client.endpoints import home
from kvctl.client.errors import KvError, LaunchFailed
from kvctl.local import processes
from kvctl.local.cluster import Cluster
from kvctl.local.faultlog import ACTIVE, Fault, FaultLog, write_whole
from kvctl.local.processes import Process
from kvctl.output import suggest
from kvnode.protocol import events

EVENTS = {
    "kill": events.PROCESS_KILLED,
    "stop": events.PROCESS_STOPPED,
    "wipe": events.PROCESS_WIPED,
    "pause": events.PROCESS_PAUSED,
}
KINDS = {"kill": "killed", "stop": "stopped", "wipe": "wiped", "pause": "paused"}
"""Each fault, and what was done to its node."""
OBEYS_S = 5.0
"""How long a process may take to be stopped by SIGSTOP."""


def must_run(cluster: Cluster, targets: Iterable[str], kind: str) -> None:
    """Raise `LaunchFailed` if one of these nodes has no process to do this to."""
    for target in targets:
        _check_runs(target, cluster.process(target), kind)


def _check_runs(target: str, process: Process | None, kind: str) -> None:
    if process is None and kind != "wipe":
        raise LaunchFailed(f"{target} does not run", suggest("kvctl fault restart {}", target))


def inflict(cluster: Cluster, target: str, kind: str, for_s: float | None) -> Fault:
    """Do this to a node. Raises `LaunchFailed` if it does not run or does not obey."""
    assert kind in KINDS
    cluster.node(target)
    with cluster.changing() as log:
        process = cluster.process(target)
        _check_runs(target, process, kind)
        for old in log.of(target):
            _forget(log, old)
        now = time.time_ns() // 1_000_000
        fault = log.add(target, kind, now, None if for_s is None else now + int(for_s * 1000))
        if for_s is not None:
            # The record comes first: the timer looks for it, and this process may die between any
            # two lines.
            write_whole(cluster.path / "faults.json", log)
            fault = log.put(msgspec.structs.replace(fault, timer=_timer(cluster, fault, for_s)))
        try:
            _apply(cluster, target, kind, process)
        except BaseException:
            _forget(log, fault)
            raise
        log.tell(EVENTS[kind](node=target))
        return log.put(msgspec.structs.replace(fault, state=ACTIVE))


def restart(cluster: Cluster, target: str) -> Process:
    """Stop a node if it runs, and start it. This ends any fault of its process."""
    cluster.node(target)
    with cluster.changing() as log:
        for old in log.of(target):
            _forget(log, old)
        cluster.end(target)
        return _start_again(cluster, log, target)


def start(cluster: Cluster, target: str) -> Process:
    """Start a node that does not run, or let a paused one continue."""
    cluster.node(target)
    with cluster.changing() as log:
        for old in log.of(target):
            _forget(log, old)
        return _start_again(cluster, log, target)


def stop(cluster: Cluster, target: str) -> bool:
    """Stop a node as an operator does. This is no fault. Returns False if it had to be killed."""
    cluster.node(target)
    with cluster.changing() as log:
        for old in log.of(target):
            _forget(log, old)
        log.tell(events.PROCESS_STOPPED(node=target))
        return cluster.end(target)


def heal(cluster: Cluster, fault_id: str, *, own_timer: bool = False) -> bool:
    """End a fault. Returns False if it is over already. `own_timer` says that its timer calls."""
    wiped = next((f for f in cluster.faults().faults if (f.id, f.kind) == (fault_id, "wipe")), None)
    gone = wiped is not None and _has_left(cluster, wiped.target)
    with cluster.changing() as log:
        fault = next((f for f in log.faults if f.id == fault_id), None)
        if fault is None:
            return False
        if own_timer:
            log.drop(fault)
        else:
            _forget(log, fault)
        if not gone:
            _start_again(cluster, log, fault.target)
    if gone:
        cluster.forget(fault.target)
    return True


def _has_left(cluster: Cluster, name: str) -> bool:
    """Whether a node that does not run was removed. On an empty disk it would start as a new one."""
    running = cluster.running()
    if running and name not in running:
        with suppress(KvError):
            return name in cluster.former([cluster.node(each).address for each in running])
    return False


def _start_again(cluster: Cluster, log: FaultLog, target: str) -> Process:
    """Start a node, or let a paused one continue, and record that."""
    held = cluster.process(target)
    cluster.remember_end(log, target)
    process = cluster.start(target)
    processes.send(process, signal.SIGCONT)
    started = events.PROCESS_RESTARTED if held is None else events.PROCESS_RESUMED
    log.tell(started(node=target))
    return process


def _apply(cluster: Cluster, target: str, kind: str, process: Process | None) -> None:
    match kind:
        case "kill":
            assert process is not None
            processes.kill(process)
        case "stop":
            cluster.end(target)
        case "wipe":
            if process is not None:
                processes.kill(process)
            _remove_data(cluster, target)
        case "pause":
            assert process is not None
            processes.send(process, signal.SIGSTOP)
            deadline = time.monotonic() + OBEYS_S
            while not processes.stopped(process):
                if not processes.alive(process) or time.monotonic() > deadline:
                    raise LaunchFailed(f"{target} did not stop")
                time.sleep(processes.POLL_S)
        case _:
            raise AssertionError(kind)


def _remove_data(cluster: Cluster, target: str) -> None:
    import shutil

    data = cluster.directory(target) / "data"
    if data.exists():
        shutil.rmtree(data)


def _forget(log: FaultLog, fault: Fault) -> None:
    """Remove a fault, and end the timer that would heal it."""
    if fault.timer is not None:
        processes.send(fault.timer, signal.SIGKILL)
    log.drop(fault)


# ---- the timer process ---------------------------------------------------------------------


def _timer(cluster: Cluster, fault: Fault, for_s: float) -> Process:
    command = [sys.executable, "-m", "kvctl.local.procfaults", cluster.name, fault.id, str(for_s)]
    return processes.spawn(
        [*command, str(home().absolute())], cluster.path, cluster.path / f"{fault.id}.timer"
    )


def main(argv: list[str]) -> None:
    """The timer process: sleep, then heal the fault if it is still recorded."""
    import os

    from kvctl.local.cluster import load

    name, fault_id, for_s, root = argv
    time.sleep(float(for_s))
    os.environ["KVCTL_HOME"] = root
    cluster = load(name)
    (cluster.path / f"{fault_id}.timer").unlink(missing_ok=True)
    heal(cluster, fault_id, own_timer=True)


if __name__ == "__main__":
    main(sys.argv[1:])
