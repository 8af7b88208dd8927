"""The reserve of file descriptors, which clients cannot take.

Promises: leaked connections to the protocol ports leave room for files, peers, metrics and `kvctl`. Those to
the native port leave half of that room (`gate.py`).
Never: counts descriptors. The kernel hands out the lowest free number, so the number of a new one tells
that at least so many are in use, by whatever thread or library.
"""

from __future__ import annotations

import errno
import os
import resource
import sys
from threading import Event

from kvnode import config
from kvnode.protocol import events
from kvnode.protocol.eventtype import Occurrence


class DescriptorLimit:
    """This process' limit of open files, and the part of it that clients may use."""

    def __init__(self) -> None:
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        self._files = sys.maxsize if files == resource.RLIM_INFINITY else files
        reserve = max(config.RESERVED_FILES_MIN, int(self._files * config.RESERVED_FILES_SHARE))
        self._ceiling = self._files - reserve
        self.native_ceiling = self._files - reserve // 2
        """The lowest descriptor that no connection to the native port may keep."""

    def admits(self, descriptor: int, clients: int) -> bool:
        """Whether a new connection may stay, beside so many others."""
        return descriptor < self._ceiling and clients < config.GUESTS_MAX

    def warning(self, descriptor: int, clients: int = 0) -> Occurrence | None:
        """What to log if a new connection is near a limit."""
        if descriptor >= self._ceiling * config.CONNECTIONS_WARNING_SHARE:
            return events.FILES_RUNNING_OUT(ceiling=self._ceiling, limit=self._files)
        if clients >= config.GUESTS_MAX * config.CONNECTIONS_WARNING_SHARE:
            return events.CLIENTS_NEAR_LIMIT(limit=config.GUESTS_MAX)
        return None

    def exhausted(self) -> Occurrence:
        """What to log while new connections to the native port wait."""
        return events.FILES_EXHAUSTED(limit=self._files)


def is_shortage(error: OSError) -> bool:
    """Whether an error says that descriptors or memory are lacking for now, and nothing about a file."""
    return error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


def can_open_files() -> bool:
    """Whether a few files could be opened now. Work that cannot be repeated after a failure asks first."""
    opened: list[int] = []
    try:
        while len(opened) < config.SPARE_FILES:
            opened.append(os.open(os.devnull, os.O_RDONLY))
    except OSError as error:
        return not is_shortage(error)
    finally:
        for descriptor in opened:
            os.close(descriptor)
    return True


def wait_for_files(stopping: Event | None = None) -> bool:
    """Block a background thread until it `can_open_files`. False if it is told to stop before."""
    stopping = stopping or Event()
    while not can_open_files():
        if stopping.wait(config.ACCEPT_PAUSE_MS / 1000):
            return False
    return True
