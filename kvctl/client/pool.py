"""The connections of one `Client`: a pump for each thread that has a request under way.

Promises: threads share a client, and none waits for another one. A forked process connects anew.
What breaks off a request, such as Ctrl-C, costs its connection and not the client.
Never: costs a request more than taking a pump from a list and putting it back.

    take() ─► the pump that was used last ─► with pump: one request, or many ─► back to the list
         └──► a new one, if other threads have them all

One thread therefore has one pump, and its requests follow each other on the same connections.
"""

from __future__ import annotations

import os
import threading
from random import SystemRandom
from types import TracebackType
from typing import TYPE_CHECKING
from weakref import WeakSet

import zmq

from kvctl.client.clocks import monotonic
from kvctl.client.errors import KvError, Misused, Unavailable
from kvctl.client.pump import Pump
from kvnode.protocol import causes
from kvnode.protocol.authors import Author

if TYPE_CHECKING:
    from kvnode.auth.keyfile import CurveKey

POOLS: WeakSet[Pool] = WeakSet()
"""Every pool of this process, for the moment when it forks."""


def shared_author(*, ordered: bool) -> Author:
    """An author as whom several threads may write."""
    return Author(SystemRandom(), ordered=ordered, lock=threading.Lock())


class Lent(Pump):
    """A pump that goes back to its pool at the end of a `with`."""

    def __init__(self, pool: Pool, addresses: tuple[str, ...], author: Author) -> None:
        super().__init__(addresses, author, pool.cluster_id, pool.key, pool.rack)
        self._idle = pool.idle
        self._pool = pool

    def __enter__(self) -> Lent:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if kind is None or issubclass(kind, KvError):
            self._idle.append(self)
            if self._pool.closed:
                self._pool.close()
            return
        # It may have struck in the middle of a turn, and nobody knows what has been sent.
        self.links.close()
        if isinstance(error, zmq.ZMQError):
            raise Unavailable.of(causes.NO_SOCKET(problem=error.strerror)) from error


class Pool:
    """The pumps of one client. All write as one author, so that each write covers the earlier ones
    of the same key, whichever thread made them.
    """

    clock = staticmethod(monotonic)
    """The clock of its sessions, by which the deadlines of calls go."""

    def __init__(
        self,
        addresses: tuple[str, ...],
        *,
        ordered: bool = True,
        key: CurveKey | None = None,
        rack: str = "",
    ) -> None:
        """`ordered=False` makes each write stand alone; see `Author`."""
        self.addresses = addresses
        self.key = key
        self.rack = rack
        self.closed = False
        self.cluster_id = 0
        """The cluster that the first pump reached. Later ones accept no other."""
        self.idle: list[Lent] = []
        """The pumps that no thread uses, the one that was used last at the end."""
        self._ordered = ordered
        self._author: Author = shared_author(ordered=ordered)
        POOLS.add(self)

    def take(self, within_s: float) -> Lent:
        """A connected pump that no other thread uses. Raises `Misused` or `NoEndpoint`."""
        try:
            idle = self.idle.pop()
        except IndexError:
            idle = None  # and out of this clause, so that no error of `_connect` names this one
        return idle or self._connect(within_s)

    def _connect(self, within_s: float) -> Lent:
        if self.closed:
            raise Misused("this client is closed", "make a new one")
        pump = Lent(self, self.addresses, self._author)
        try:
            pump.connect(within_s)
        except BaseException:
            pump.links.close()
            raise
        self.cluster_id = pump.ring.cluster_id
        return pump

    def write_as(self, author: Author) -> None:
        """Name all further writes as those of this author."""
        self._author = author
        for pump in self.idle:
            pump.session.author = author

    def close(self) -> None:
        """Close the connections. Those in use are closed as their requests end."""
        self.closed = True
        while self.idle:
            self.idle.pop().links.close()

    def forget_parent(self) -> None:
        """Begin anew in a forked process: the connections and the author are the parent's."""
        self.idle = []
        self._author = shared_author(ordered=self._ordered)


def _forked() -> None:
    for pool in tuple(POOLS):
        pool.forget_parent()


os.register_at_fork(after_in_child=_forked)
