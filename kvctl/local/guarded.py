"""A command that runs under a lease, in a process group of its own.

Promises: `run` returns only when that group is gone, and those that it has made in this session. Signals
and the terminal reach the command as if it had been started directly.
Never: ends the command by itself while kvctl works: the watchdog does.

    kvctl ── deadlines ──► watchdog ── SIGTERM, then SIGKILL ──► the command's group
      └───── the token, then signals ────────────────────────────►
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING

from kvctl.client.clocks import monotonic
from kvctl.client.errors import LaunchFailed
from kvctl.local import watchdog
from kvctl.local.foreground import Foreground
from kvctl.local.programs import exit_code
from kvctl.local.watchdog import TICK_S, processes_of, signal_groups
from kvnode.protocol import causes

if TYPE_CHECKING:
    from kvctl.client.lease import Lease

HELPER = (sys.executable, "-I", "-S", watchdog.__file__)
FORWARDED = (
    *(signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1),
    *(signal.SIGUSR2, signal.SIGWINCH, signal.SIGTSTP, signal.SIGCONT),
)
KILL_EARLY_S = 0.1
"""So long before the end of the lease comes SIGKILL, for the watchdog may get its turn late."""
LEFTOVERS_S = 1.0
"""After so long the user is told that the command has left processes behind."""
PR_SET_CHILD_SUBREAPER = 36


class Watchdog:
    """The process that ends a group in time. It has a session of its own, so no terminal stops it."""

    def __init__(self, group: int) -> None:
        self._process = subprocess.Popen(  # noqa: S603
            [*HELPER, "watch", str(group), str(os.getsid(0))],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,
        )
        assert self._process.stdin is not None and self._process.stdout is not None
        self._orders = self._process.stdin
        self._answers = self._process.stdout
        self._last_order = ""
        self.has_struck = False
        self.has_died = False

    def await_ready(self) -> None:
        """Raises `LaunchFailed` if it does not start."""
        if self._answers.read(1) != watchdog.READY:
            raise LaunchFailed("the watchdog of the lock did not start")
        os.set_blocking(self._answers.fileno(), False)
        os.set_blocking(self._orders.fileno(), False)

    def order(self, stop_at: float, kill_at: float, groups: set[int]) -> None:
        """Tell it the deadlines, and for which groups they are."""
        order = " ".join(map(str, (stop_at, kill_at, *groups)))
        if order != self._last_order:
            self._last_order = order
            with suppress(BrokenPipeError):  # `listen` finds out why
                self._orders.write(f"{order}\n".encode())

    def listen(self) -> None:
        """Learn whether it has begun to end the group, or has died without that."""
        answer = self._answers.read(1)
        self.has_struck |= answer == watchdog.STRIKES
        self.has_died = answer == b"" and not self.has_struck

    def close(self) -> None:
        """End it."""
        self._process.kill()
        self._process.wait()
        self._orders.close()
        self._answers.close()


class GuardedCommand:
    """A command whose process is ready before the lock is taken, and that begins with `run`."""

    def __init__(self, words: Sequence[str], note: Callable[[str], None]) -> None:
        self._note = note
        self._foreign_groups = {group for _, group in processes_of(os.getsid(0)).values()}
        """kvctl may have children in these, if a shell with jobs has replaced itself by it."""
        reader, writer = os.pipe()
        self._start = os.fdopen(writer, "wb", 0)
        os.set_inheritable(reader, True)
        try:
            # Descriptors that kvctl has inherited are the command's, too. Its own are not inheritable.
            self._process = subprocess.Popen(  # noqa: S603
                [*HELPER, "start", str(reader), *words], close_fds=False, process_group=0
            )
        finally:
            os.close(reader)
        self._group = self._process.pid
        self._groups = {self._group}
        """The command's group. Once that is gone, those that it has left behind."""
        self._watchdog = Watchdog(self._group)

    def await_watchdog(self) -> None:
        """Raises `LaunchFailed` if it does not start."""
        self._watchdog.await_ready()

    def run(self, lease: Lease) -> int:
        """Run the command, and return its exit code. If it was ended early, the lease is lost."""
        with _signals() as signals, _adopting(), closing(Foreground(self._group)) as terminal:
            self._guard(lease)
            terminal.offer()
            with suppress(BrokenPipeError):  # the process was ended while it waited
                self._start.write(b"%f %d\n" % (lease.stop_at, lease.token))
            note_at = float("inf")
            while self._reap(terminal):
                if self._process.returncode is not None and note_at == float("inf"):
                    note_at = monotonic() + LEFTOVERS_S
                if note_at and monotonic() > note_at:
                    self._note("the lock is held until the command's background processes end")
                    note_at = 0.0
                if select.select([signals], [], [], TICK_S)[0]:
                    self._forward(os.read(signals, 256), terminal)
                self._guard(lease)
        self._watchdog.listen()
        code = exit_code(self._process.wait())
        if self._watchdog.has_struck or (code == watchdog.TOO_LATE and monotonic() > lease.stop_at):
            lease.lose(causes.LEASE_ENDED(seconds=f"{lease.length_s:.1f}"))
        return code

    def _guard(self, lease: Lease) -> None:
        """Keep a watchdog alive, and up to date."""
        self._watchdog.listen()
        if self._watchdog.has_died:
            self._watchdog.close()
            self._watchdog = Watchdog(self._group)
            self._watchdog.await_ready()
        stop_at, kill_at = lease.stop_at, lease.ends_at - KILL_EARLY_S
        if lease.lost:  # the command gets the same time to stop, but from now on
            stop_at, kill_at = 0.0, kill_at - max(0.0, stop_at - monotonic())
        self._watchdog.order(stop_at, kill_at, self._groups)
        if monotonic() >= lease.ends_at:  # the watchdog is stopped, or died after its SIGTERM
            signal_groups(self._groups, signal.SIGKILL)

    def _forward(self, numbers: bytes, terminal: Foreground) -> None:
        for number in numbers:
            if number == signal.SIGCONT:
                terminal.offer()
            if number in FORWARDED:
                signal_groups(self._groups, number)

    def _reap(self, terminal: Foreground) -> bool:
        """Collect the processes of the command that have ended or stopped. False once none is left."""
        for group in self._groups:
            self._reap_group(group, terminal)
        self._groups = signal_groups(self._groups, 0)
        if self._group not in self._groups:
            processes = processes_of(os.getsid(0)).values()
            adopted = {group for parent, group in processes if parent == os.getpid()}
            self._groups |= adopted - self._foreign_groups
        return bool(self._groups)

    def _reap_group(self, group: int, terminal: Foreground) -> None:
        with suppress(ChildProcessError):
            while (found := os.waitpid(-group, os.WNOHANG | os.WUNTRACED))[0]:
                pid, status = found
                if os.WIFSTOPPED(status):
                    if group == self._group:
                        terminal.on_stopped(os.WSTOPSIG(status))
                elif pid == self._group:
                    self._process.returncode = os.waitstatus_to_exitcode(status)

    def kill(self) -> None:
        """End whatever is left of the command."""
        groups, self._groups = self._groups, set()
        if groups:
            signal_groups(watchdog.with_descendants(groups, os.getsid(0)), signal.SIGKILL)
        self._process.wait()

    def close(self) -> None:
        """End the command and the watchdog."""
        self.kill()
        self._start.close()
        self._watchdog.close()


@contextmanager
def _signals() -> Iterator[int]:
    """A descriptor with the number of each signal that comes. Ignored ones stay ignored."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    before = signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    heeded = [number for number in FORWARDED if signal.getsignal(number) != signal.SIG_IGN]
    handlers = {n: signal.signal(n, lambda *_: None) for n in (*heeded, signal.SIGCHLD)}
    try:
        yield reader
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        signal.set_wakeup_fd(before)
        os.close(reader)
        os.close(writer)


@contextmanager
def _adopting() -> Iterator[None]:
    """Adopt the command's orphans. In a container nobody else may reap them, and then their group stays."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        yield
    finally:
        if sys.platform == "linux":
            ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
