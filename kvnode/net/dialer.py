"""The dialer: keeps one ZeroMQ DEALER connected to an address.

Promises: once the network lets packets through again, a connection stands within about a second,
however long it did not. A name is resolved again while it leads nowhere, or to the wrong node. Of
two trusted keys of the cluster, each is tried in turn.
Never: blocks, or hands a name to ZeroMQ.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

import zmq

from kvnode import config
from kvnode.net.resolver import Resolver

if TYPE_CHECKING:
    from kvnode.auth.keyfile import CurveKey


def tune(socket: zmq.Socket[bytes]) -> None:
    """Set the options that sockets of nodes and clients share."""
    socket.setsockopt(zmq.LINGER, 0)
    socket.setsockopt(zmq.SNDHWM, config.SEND_HWM)
    socket.setsockopt(zmq.RCVHWM, config.RECEIVE_HWM)
    socket.setsockopt(zmq.MAXMSGSIZE, config.FRAME_BYTES_MAX)
    socket.setsockopt(zmq.HANDSHAKE_IVL, config.HANDSHAKE_MS)
    # TCP itself notices a dead connection. ZeroMQ's heartbeats are off: libzmq 4.3 aborts the
    # process if it must answer one on a connection that broke while nobody read from it
    # (zeromq/libzmq#4841).
    socket.setsockopt(zmq.TCP_KEEPALIVE, 1)
    socket.setsockopt(zmq.TCP_KEEPALIVE_IDLE, config.KEEPALIVE_S)
    socket.setsockopt(zmq.TCP_KEEPALIVE_INTVL, config.KEEPALIVE_S)
    socket.setsockopt(zmq.TCP_KEEPALIVE_CNT, config.KEEPALIVES)
    socket.setsockopt(zmq.TCP_MAXRT, config.KEEPALIVES * config.KEEPALIVE_S * 1000)


def new_dealer(context: zmq.Context[zmq.Socket[bytes]]) -> zmq.Socket[bytes]:
    """A socket for a `Dialer`. While it is not connected it refuses messages at once."""
    socket = context.socket(zmq.DEALER)
    tune(socket)
    socket.setsockopt(zmq.IMMEDIATE, 1)
    socket.setsockopt(zmq.RECONNECT_IVL, config.REDIAL_MS)
    socket.setsockopt(zmq.RECONNECT_IVL_MAX, config.REDIAL_MS_MAX)
    socket.setsockopt(zmq.CONNECT_TIMEOUT, config.CONNECT_MS)
    return socket


class Dialer:
    """Where one socket dials. Times are seconds of a steady clock."""

    def __init__(
        self, socket: zmq.Socket[bytes], resolver: Resolver, now: float, key: CurveKey | None = None
    ) -> None:
        """Begin to dial."""
        self.key = key
        self._server = key.cluster if key else None
        """The key of the cluster that the node is expected to answer with."""
        self._other_key_until = 0.0
        self.socket = socket
        self.resolver = resolver
        self._number = ""
        """What is being dialled; empty until the name is resolved."""
        self._since = now
        """When the dialling began, or the right node was last seen to be connected."""
        self.failing(now)

    @property
    def outdated(self) -> bool:
        """Whether it dials none of the numbers that the name has now."""
        return self._number not in self.resolver.numbers

    def connected(self, now: float) -> None:
        """The connection stands, and nothing says that it leads to the wrong node."""
        self._since = now
        self.resolver.succeeded()

    def failing(self, now: float) -> bool:
        """There is no connection, or it leads to the wrong node. Returns True if the name has moved
        to another number, which is dialled now.

        ZeroMQ redials by itself, but only the same number, and never after a handshake has failed.
        So after a while the socket dials anew, the next number if the name has several.
        """
        self.resolver.refresh(now)
        numbers = self.resolver.numbers
        if numbers and self._number not in numbers:
            self._dial(numbers[0], now)
            return True
        if numbers and now - self._since >= config.DIAL_ANEW_S:
            self._dial(numbers[(numbers.index(self._number) + 1) % len(numbers)], now)
        elif now - self._since >= config.OTHER_KEY_S:
            self._try_other_key(now)
        return False

    def handshake_failed(self, event: int, now: float) -> bool:
        """A monitor has told this event. A node that answers with the other trusted key hangs up.
        Returns False if the event may be of an attempt that was given up already.
        """
        if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH:
            return True
        stale = self.tries_other_key(now)
        self._try_other_key(now)
        return not stale

    def _try_other_key(self, now: float) -> None:
        key = self.key
        if key and key.other_cluster and self._number and not self.tries_other_key(now):
            self._server = key.other_cluster if self._server == key.cluster else key.cluster
            self._other_key_until = now + config.OTHER_KEY_S
            self._dial(self._number, self._since)

    def tries_other_key(self, now: float) -> bool:
        """Whether it has just turned to the other key, so that failures may be those of the first."""
        return now < self._other_key_until

    def rekey(self, key: CurveKey, now: float) -> None:
        """Use this key. The connection is made anew unless the key would have made the same."""
        old, self.key = self.key, key
        if self._server not in key.trusted:
            self._server = key.cluster
        elif old is not None and old.secret == key.secret:
            return
        if self._number:
            self._dial(self._number, now)

    def _dial(self, number: str, now: float) -> None:
        if self._number:
            with suppress(zmq.ZMQError):  # ZeroMQ has given it up already
                self.socket.disconnect(f"tcp://{self._number}")
        self._number, self._since = number, now
        if self.key is not None:
            self.key.present_on(self.socket, self._server)
        self.socket.setsockopt(zmq.IPV6, number.startswith("["))
        self.socket.connect(f"tcp://{number}")
