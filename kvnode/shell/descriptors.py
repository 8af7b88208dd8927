"""The reserve of file descriptors, which clients of the protocol ports cannot take.

Promises: leaked connections to those ports leave room for files, peers, metrics and `kvctl`.
Never: counts descriptors. The kernel hands out the lowest free number, so the number of a new one tells
that at least so many are in use, by whatever thread or library.
"""

from __future__ import annotations

import resource
import sys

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
