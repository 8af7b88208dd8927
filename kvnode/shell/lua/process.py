"""The Lua process as its node sees it: jobs go out and results come in, on one socket.

Promises: every job gets one result. A script that ends the process fails alone: the others are run
again by a new one, which is safe because a job writes nothing. Never: waits for the process.

The process is started by the first job. Before each step it notes in shared memory which one that is.
"""

from __future__ import annotations

import mmap
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from struct import Struct

import msgspec

from kvnode import config
from kvnode.core.functions import Problem
from kvnode.core.functions.content import refused_read
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
from kvnode.core.functions.packing import pack_reply
from kvnode.protocol import causes, events
from kvnode.protocol.eventtype import Occurrence

PROGRESS = Struct("?QQ")
"""Whether a step is under way, the id of its job, and its number."""
READ_BYTES = 256 * 1024
IN, OUT = 1, 2
"""ZeroMQ's POLLIN and POLLOUT."""
INHERITED = ("PYTHONHOME", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH")
"""What Python may need to start. Nothing else of the node's environment is passed on."""

OVER_TIME = refused_read(causes.SCRIPT_OVER_TIME(seconds=config.SCRIPT_CPU_S))
CRASHED = refused_read(causes.SCRIPT_CRASHED())
TOO_BIG = refused_read(causes.SCRIPT_INPUT_TOO_LARGE())
OUT_OF_MEMORY = 12
"""The exit status of a process that has reached `SCRIPT_PROCESS_BYTES`."""

_LENGTH = Struct(">Q")
_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(ScriptResult)


def framed(message: ScriptJob | ScriptResult) -> bytes:
    """A message behind its length."""
    packed = _encode(message)
    return _LENGTH.pack(len(packed)) + packed


def take_frames(unread: bytearray) -> list[bytearray]:
    """Remove the complete messages from what was read, and return them."""
    frames, at, size = [], 0, len(unread)
    while at + 8 <= size and (end := at + 8 + _LENGTH.unpack_from(unread, at)[0]) <= size:
        frames.append(unread[at + 8 : end])
        at = end
    del unread[:at]
    return frames


def _with_stopped_scripts(job: ScriptJob, work_us: tuple[int, ...]) -> tuple[int, ...]:
    """Add the time of scripts that were stopped. The process that measured it has ended."""
    places = [place for place, steps in enumerate(job.transactions) for _ in steps]
    stopped = [places[step] for step, problem in job.failed.items() if problem is OVER_TIME]
    limit_us = int(config.SCRIPT_CPU_S * 1e6)
    return tuple(own + stopped.count(place) * limit_us for place, own in enumerate(work_us))


def _shared_memory() -> int:
    """A descriptor of zeros that two processes can map. Raises `OSError`."""
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("lua")
    else:
        descriptor, path = tempfile.mkstemp()
        os.unlink(path)
    os.ftruncate(descriptor, PROGRESS.size)
    return descriptor


class LuaChild:
    """One process. Raises `OSError` if it cannot be started."""

    def __init__(self) -> None:
        self.socket, theirs = socket.socketpair()
        self.socket.setblocking(False)
        self.unsent, self.unread = bytearray(), bytearray()
        environment = {name: os.environ[name] for name in INHERITED if name in os.environ}
        with theirs, open(_shared_memory(), "rb") as shared:
            self.progress = mmap.mmap(shared.fileno(), PROGRESS.size)
            descriptors = theirs.fileno(), shared.fileno()
            self.process = subprocess.Popen(  # noqa: S603 -- this Python, and a module of ours
                [sys.executable, "-P", "-m", "kvnode.shell.lua.child", *map(str, descriptors)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                pass_fds=descriptors,
                env=environment | {"PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))},
                start_new_session=True,
            )

    def end(self) -> int:
        """Close everything. Returns the exit status of the process."""
        self.socket.close()
        self.progress.close()
        self.process.kill()
        return self.process.wait()


class LuaProcess:
    """The Lua process of a node, and the jobs that it owes."""

    def __init__(self) -> None:
        self._child: LuaChild | None = None
        self._open: dict[int, ScriptJob] = {}
        """The jobs without a result, by their ids."""
        self._refused: list[ScriptResult] = []
        self._idle_deaths = 0
        """How many processes in a row have ended outside any step."""
        self.polled: list[tuple[int, int]] = []
        """The descriptor to wait for, with its events; empty without a process."""
        self.warnings: list[Occurrence] = []
        """For the node's events. The loop takes them out."""

    def exchange(self, jobs: list[ScriptJob], *, readable: bool) -> list[ScriptResult]:
        """Hand over new jobs, and return the results that there are."""
        results = self._receive(self._child) if readable and self._child else []
        for job in jobs:
            job.until = time.monotonic() + config.SCRIPT_WAIT_S
            self._open[job.rid] = job
        if self._child is not None:
            self._child.unsent += b"".join(map(framed, jobs))
        elif self._open:
            self._start()
        self.polled = [] if self._child is None else [self._flush(self._child)]
        if self._refused:
            results, self._refused = results + self._refused, []
        return results

    def _start(self) -> None:
        try:
            self._child = LuaChild()
        except OSError as error:
            problem = Problem.of(causes.LUA_NOT_STARTED(problem=error.strerror))
            self._refuse(problem, list(self._open))
        else:
            self._child.unsent += b"".join(map(framed, self._open.values()))

    def _flush(self, child: LuaChild) -> tuple[int, int]:
        try:
            sent = child.socket.send(child.unsent) if child.unsent else 0
        except BlockingIOError:
            sent = 0
        except OSError:
            sent = len(child.unsent)  # it has ended, as the next read will show
        del child.unsent[:sent]
        return child.socket.fileno(), IN | OUT if child.unsent else IN

    def _receive(self, child: LuaChild) -> list[ScriptResult]:
        try:
            data = child.socket.recv(READ_BYTES)
        except BlockingIOError:
            return []
        except OSError:
            data = b""
        child.unread += data
        try:
            results = list(map(_decoder.decode, take_frames(child.unread)))
        except msgspec.MsgspecError:
            data, results = b"", []
        for result in results:
            job = self._open.pop(result.rid, None)
            if job is not None and job.failed:
                result.work_us = _with_stopped_scripts(job, result.work_us)
            self._idle_deaths = 0
        if not data:
            self._bury(child)
        return results

    def _bury(self, child: LuaChild) -> None:
        """The process has ended: the step that it was at fails."""
        running, rid, step = PROGRESS.unpack_from(child.progress)
        status, self._child = child.end(), None
        if running and rid in self._open:
            if status == -signal.SIGPROF:
                self._open[rid].failed[step] = OVER_TIME
                self.warnings.append(events.SCRIPT_TIMED_OUT(seconds=config.SCRIPT_CPU_S))
            else:
                self._open[rid].failed[step] = CRASHED
                self.warnings.append(events.SCRIPT_CRASHED())
        elif self._open and status == OUT_OF_MEMORY:
            self._refuse(TOO_BIG, [max(self._open, key=lambda rid: len(framed(self._open[rid])))])
        elif self._open:
            self._idle_deaths += 1
            if self._idle_deaths > 1:
                ended = f"python -m kvnode.shell.lua.child ends with {status}"
                problem = Problem.of(causes.LUA_NOT_STARTED(problem=ended))
                self._refuse(problem, list(self._open))

    def _refuse(self, problem: Problem, rids: list[int]) -> None:
        """Answer open jobs with an error."""
        for rid in rids:
            replies = [pack_reply(problem)] * len(self._open.pop(rid).transactions)
            self._refused.append(ScriptResult(rid, replies, {}, exceeded=problem is TOO_BIG))

    def close(self) -> None:
        """End the process, if there is one."""
        if self._child is not None:
            self._child.end()
            self._child, self.polled = None, []
