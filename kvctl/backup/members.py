"""The members of a cluster as a backup asks them: each directly, and all at once.

Promises: `MemberAccess` is all that `create.py` and `restore.py` know of the world, so they run on
simulated nodes, too.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Collection
from typing import TYPE_CHECKING, Protocol

from kvctl.client.call import Outcome
from kvctl.client.errors import Indeterminate, KvError, Unavailable
from kvctl.operate.look import look
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.types import NodeId

if TYPE_CHECKING:
    from kvctl.client.admin.cluster import Make
    from kvctl.client.blocking import Client

BURST_S = 0.1
"""How much time in which less than the rate was sent may be made up for."""


class MemberAccess(Protocol):
    """A cluster, with the clock and the random numbers of whoever asks it."""

    def look(self) -> ClusterReport:
        """The ring, and a report of each member that answers."""
        ...

    def ask(self, make: Make, nodes: Collection[NodeId], seconds: float) -> dict[NodeId, Outcome]:
        """Send each of these nodes its request, and wait for all outcomes."""
        ...

    def now(self) -> float:
        """Seconds of a steady clock."""
        ...

    def sleep(self, seconds: float) -> None:
        """Let time pass."""
        ...

    def draw(self, bits: int) -> int:
        """A random number that is not 0."""
        ...


class LiveMembers:
    """The members that a client reaches."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def look(self) -> ClusterReport:
        return look(self._client)

    def ask(self, make: Make, nodes: Collection[NodeId], seconds: float) -> dict[NodeId, Outcome]:
        outcomes = self._client.admin.ask_each(make, nodes, seconds)
        return {node: outcomes.get(node) or Unavailable("it has left") for node in nodes}

    def now(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def draw(self, bits: int) -> int:
        return secrets.randbits(bits) or 1


def is_silence(outcome: Outcome) -> bool:
    """Whether a node did not answer, as opposed to a refusal."""
    return isinstance(outcome, Unavailable | Indeterminate)


def reason(outcome: Outcome) -> str:
    """Why a node did not do what was asked."""
    if is_silence(outcome):
        return "it does not answer"
    return outcome.message if isinstance(outcome, KvError) else "it sent an invalid reply"


def reasons(failures: dict[NodeId, str]) -> str:
    """Several nodes' reasons in one sentence, equal ones together."""
    nodes: dict[str, list[str]] = {}
    for node, why in sorted(failures.items()):
        nodes.setdefault(why, []).append(node)
    return "; ".join(f"{', '.join(names)}: {why}" for why, names in nodes.items())


class RateLimit:
    """Keeps a stream of bytes to a rate, by pauses."""

    def __init__(self, members: MemberAccess, bytes_per_s: int) -> None:
        """`bytes_per_s` is 0 for no limit."""
        self._members = members
        self._rate = bytes_per_s
        self._due = members.now()

    def pause(self, sent: int) -> float:
        """How many seconds to wait after so many more bytes."""
        if not self._rate:
            return 0.0
        now = self._members.now()
        self._due = max(self._due, now - BURST_S) + sent / self._rate
        return max(0.0, self._due - now)
