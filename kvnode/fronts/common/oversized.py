"""Writes that a node has refused for their size, counted by the prefixes of their keys.

Promises: an operator learns of refusals that a library keeps from its application. However many there
are, they take little memory and few lines of the log. Never: keeps a whole key, which may be a secret.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import is_too_large
from kvnode.fronts.common.asking import Run
from kvnode.protocol import causes, events
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.redis.databases import client_key
from kvnode.protocol.reports import OversizedView
from kvnode.protocol.requests import Failed
from kvnode.protocol.transactions import SCRIPT
from kvnode.protocol.types import WallMillis

_PREFIX = re.compile(rb"[:/|.]*[^:/|.]+[:/|.]")
BARE_BYTES = 4
"""The prefix of a key without a separator."""


def prefix_of(key: bytes) -> bytes:
    """The beginning of a key, up to the first separator behind a word."""
    found = _PREFIX.match(key, 0, config.OVERSIZED_PREFIX_BYTES)
    return found[0] if found else key[:BARE_BYTES]


class Oversized:
    """The refusals of one node."""

    def __init__(self) -> None:
        self.total = 0
        """Since the boot."""
        self.wall: WallMillis = 0
        """The time, which the shell sets in each turn."""
        self.warnings: list[Occurrence] = []
        """For the node's events. The loop takes them out."""
        self._prefixes: dict[bytes, OversizedView] = {}
        """The one that came last is the last. Invariant: at most `OVERSIZED_PREFIXES_MAX`."""
        self._logged: dict[bytes, WallMillis] = {}
        """When a prefix was logged. Invariant: as many at most."""

    def note(self, key: bytes) -> None:
        """A write of this key, as its client names it, was too large."""
        prefix, most = prefix_of(key), config.OVERSIZED_PREFIXES_MAX
        view = self._prefixes.pop(prefix, None) or OversizedView(prefix, 0, 0)
        self._prefixes[prefix] = view = replace(view, count=view.count + 1, last_ms=self.wall)
        self.total += 1
        if len(self._prefixes) > most:
            del self._prefixes[next(iter(self._prefixes))]
        since = self.wall - config.OVERSIZED_LOG_MS
        self._logged = {each: at for each, at in self._logged.items() if at > since}
        if prefix not in self._logged and len(self._logged) < most:
            self._logged[prefix] = self.wall
            self.warnings.append(events.WRITE_TOO_LARGE(prefix=repr(prefix)[1:], count=view.count))

    def note_replies(self, runs: Sequence[Run], replies: Reply) -> None:
        """Note those of some runs that were refused. `replies` has one for each, or is one for all.
        What scripts were refused, the Lua process tells.
        """
        if type(replies) is not tuple:
            if _refuses(replies) and all(run.function != SCRIPT for run in runs):
                self.note(client_key(max(runs, key=lambda run: sum(map(len, run.args))).key))
            return
        for run, reply in zip(runs, replies, strict=False):
            if _refuses(reply) and run.function != SCRIPT:
                self.note(client_key(run.key))

    def views(self) -> tuple[OversizedView, ...]:
        """The prefixes with a refusal of late."""
        since = self.wall - config.OVERSIZED_LATELY_MS
        return tuple(view for view in self._prefixes.values() if view.last_ms > since)


class OversizedNative:
    """The refusals that native clients have got from one node. Its replies name no keys."""

    def __init__(self) -> None:
        self.total = 0
        """Since the boot."""
        self._last_ms: WallMillis = 0

    def note(self, reply: Failed, wall: WallMillis) -> None:
        """A native client gets an error of any kind."""
        if reply.cause == causes.PAIR_TOO_LARGE or reply.cause in causes.RESULT_TOO_LARGE:
            self.total += 1
            self._last_ms = wall

    def views(self, wall: WallMillis) -> tuple[OversizedView, ...]:
        """All under the empty prefix, if there was one of late."""
        if self.total and self._last_ms > wall - config.OVERSIZED_LATELY_MS:
            return (OversizedView(b"", self.total, self._last_ms),)
        return ()


def _refuses(reply: Reply) -> bool:
    return type(reply) is Problem and (is_too_large(reply) or reply.cause == causes.PAIR_TOO_LARGE)
