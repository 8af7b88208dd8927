"""Free ports on loopback, reserved for the nodes that will listen on them.

Promises: while a reservation lasts, the system gives its ports to nobody else: neither to a process
that asks for any free port, nor to a connection as its local port. (A node that starts first
connects to others that do not listen yet.) Never: keeps a port from a node: ZeroMQ sets
SO_REUSEADDR, and so can listen on a port that is only reserved. Only Linux allows that: on other
systems the ports are found free, and not held.
"""

from __future__ import annotations

import socket
import sys
from types import TracebackType
from typing import Self

from kvctl.client.errors import KvError

HOST = "127.0.0.1"
TRIES = 10_000
"""A closed connection holds its port for a minute. After thousands of them, few runs of ports are free."""


class Reservation:
    """A number of ports, reserved until `close`."""

    def __init__(self, count: int, *, in_a_row: bool = False, beside: tuple[int, ...] = ()) -> None:
        """Reserve `count` ports; with `in_a_row` they follow each other.

        `beside` holds distances: of each port, the ports so far above it are reserved, too.
        Raises `KvError` if there are none.
        """
        why: Exception | None = None
        for _ in range(TRIES):
            self._held: list[socket.socket] = []
            try:
                first = self._hold(0)
                for i in range(1, count):
                    self._hold(first + i if in_a_row else 0)
                self.ports = [_port(held) for held in self._held]
                """The `count` ports that were asked for, all different."""
                for port in self.ports:
                    for distance in beside:
                        self._hold(port + distance)
            except (OSError, OverflowError) as error:
                why = error
                self.close()
            else:
                if sys.platform != "linux":
                    self.close()
                return
        raise KvError(f"no {count} ports {'in a row ' * in_a_row}are free: {why}")

    def _hold(self, port: int) -> int:
        held = socket.socket()
        self._held.append(held)
        held.bind((HOST, port))
        # Only now: a socket that is bound with this option shares a port that somebody else has.
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return _port(held)

    def close(self) -> None:
        """End the reservation."""
        for held in self._held:
            held.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def _port(held: socket.socket) -> int:
    return int(held.getsockname()[1])
