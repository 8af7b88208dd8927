"""The two small processes of `kvctl lock`. They need only the standard library, so they start quickly.

Promises: a command never begins after its time, and its process groups are gone by its deadline,
whatever becomes of kvctl. Never: talks to the cluster, or ends a process of another session: a daemon.

    watchdog.py watch GROUP SESSION  stdin has lines "STOP_AT KILL_AT GROUP...". It answers READY, and
                                     STRIKES before it sends SIGTERM. The end of stdin means "stop now"
    watchdog.py start FD COMMAND...  FD has one line "STOP_AT TOKEN". Then it becomes the command

The second one exists so that the watchdog knows the group before the command can run.
"""

from __future__ import annotations

import os
import select
import signal
import sys
import time
from contextlib import suppress

READY, STRIKES = b"r", b"s"
TICK_S = 0.05
"""No wait is longer, because a timeout does not count the time in which the machine is suspended."""
TOKEN_VARIABLE = "KVCTL_LOCK_TOKEN"  # noqa: S105 -- it is a name
TOO_LATE = 125
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""That of `kvctl/client/clocks.py`. All processes of a machine share it."""


def signal_group(group: int, number: int) -> bool:
    """Send a signal to a process group. False if it has no process left."""
    try:
        os.killpg(group, number)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True


def signal_groups(groups: set[int], number: int) -> set[int]:
    """Send a signal to process groups. Returns those that have a process left."""
    return {group for group in groups if signal_group(group, number)}


def processes_of(session: int) -> dict[int, tuple[int, int]]:
    """The parent and the group of each process of a session. Only Linux lists them."""
    processes = {}
    for name in filter(str.isdecimal, os.listdir("/proc") if sys.platform == "linux" else ()):
        with suppress(OSError):  # it has ended
            if os.getsid(int(name)) == session:
                with open(f"/proc/{name}/stat", "rb") as stat:
                    _, parent, group, *_ = stat.read().rpartition(b")")[2].split()
                processes[int(name)] = int(parent), int(group)
    return processes


def with_descendants(groups: set[int], session: int) -> set[int]:
    """These groups, and those that their descendants have made, as `timeout` does in a script."""
    processes = processes_of(session)
    while True:
        members = {pid for pid, (_, group) in processes.items() if group in groups}
        below = {group for parent, group in processes.values() if parent in members}
        if below <= groups:
            return groups
        groups = groups | below


def watch(group: int, session: int) -> None:
    """End the command's groups when their deadline comes, or kvctl goes."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    _answer(READY)
    kill_at, groups = _await_stop({group})
    _answer(STRIKES)
    groups = with_descendants(groups, session)
    signal_groups(groups, signal.SIGTERM)
    signal_groups(groups, signal.SIGCONT)
    while groups and (left_s := kill_at - time.clock_gettime(CLOCK)) > 0:
        time.sleep(min(left_s, TICK_S))
        groups = signal_groups(with_descendants(groups, session), 0)
    signal_groups(groups, signal.SIGKILL)


def _await_stop(groups: set[int]) -> tuple[float, set[int]]:
    """Follow the deadlines until it is time to stop. Returns when to kill, and which groups."""
    stop_at: float | None = None
    kill_at = 0.0
    while True:
        left_s = None if stop_at is None else stop_at - time.clock_gettime(CLOCK)
        wait_s = None if left_s is None else min(max(left_s, 0), TICK_S)
        if select.select([0], [], [], wait_s)[0]:
            lines = os.read(0, 1 << 20).splitlines()  # all of the pipe, so only whole lines
            if not lines:
                return kill_at, groups
            words = lines[-1].split()
            stop_at, kill_at = map(float, words[:2])
            groups = set(map(int, words[2:]))
        elif left_s is not None and left_s <= 0:
            return kill_at, groups


def _answer(byte: bytes) -> bool:
    try:
        os.write(1, byte)
    except BrokenPipeError:
        return False
    return True


def start(orders: int, words: list[str]) -> int:
    """Become the command once the lock is held. Returns an exit code if that does not happen."""
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and a command would too
        signal.signal(number, signal.SIG_DFL)
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    order = os.read(orders, 256).split()
    os.close(orders)
    if not order or time.clock_gettime(CLOCK) >= float(order[0]):
        return TOO_LATE
    os.environ[TOKEN_VARIABLE] = order[1].decode()
    try:
        os.execvp(words[0], words)  # noqa: S606 -- the user has named it
    except OSError as error:
        sys.stderr.write(f"kvctl: {words[0]} cannot be started: {error.strerror}\n")
        return 127 if isinstance(error, FileNotFoundError) else 126


if __name__ == "__main__":
    if sys.argv[1] == "watch":
        watch(int(sys.argv[2]), int(sys.argv[3]))
    else:
        sys.exit(start(int(sys.argv[2]), sys.argv[3:]))
