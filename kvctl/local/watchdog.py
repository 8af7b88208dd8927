"""The two small processes of `kvctl lock`. They need only the standard library, so they start quickly.

Promises: a command never begins after its time, and its process group is gone by its deadline, whatever
becomes of kvctl. Never: talks to the cluster.

    watchdog.py watch GROUP          stdin has lines "STOP_AT KILL_AT". It answers READY, and STRIKES
                                     before it sends SIGTERM. The end of stdin means "stop now"
    watchdog.py start FD COMMAND...  FD has one line "STOP_AT TOKEN". Then it becomes the command

The second one exists so that the watchdog knows the group before the command can run.
"""

from __future__ import annotations

import os
import select
import signal
import sys
import time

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


def watch(group: int) -> None:
    """End the group when its deadline comes, or kvctl goes."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    _answer(READY)
    kill_at = _await_stop()
    _answer(STRIKES)
    signal_group(group, signal.SIGTERM)
    signal_group(group, signal.SIGCONT)
    while (left_s := kill_at - time.clock_gettime(CLOCK)) > 0:
        time.sleep(min(left_s, TICK_S))
        if not signal_group(group, 0):
            return
    signal_group(group, signal.SIGKILL)


def _await_stop() -> float:
    """Follow the deadlines until it is time to stop. Returns when to kill."""
    stop_at: float | None = None
    kill_at = 0.0
    while True:
        left_s = None if stop_at is None else stop_at - time.clock_gettime(CLOCK)
        wait_s = None if left_s is None else min(max(left_s, 0), TICK_S)
        if select.select([0], [], [], wait_s)[0]:
            lines = os.read(0, 1 << 20).splitlines()  # all of the pipe, so only whole lines
            if not lines:
                return kill_at
            stop_at, kill_at = map(float, lines[-1].split())
        elif left_s is not None and left_s <= 0:
            return kill_at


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
        watch(int(sys.argv[2]))
    else:
        sys.exit(start(int(sys.argv[2]), sys.argv[3:]))
