"""What failed handshakes mean to the side that dialled.

Promises: a refused key is told apart from a node that is down. Never: touches a socket.
"""

from __future__ import annotations

from collections import Counter

import zmq

FAILED = (
    zmq.EVENT_HANDSHAKE_FAILED_AUTH
    | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    | zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
)
"""Events of a socket's monitor."""
HANGUPS = 3
"""A node says nothing to a key for another cluster, and hangs up. One that restarts does so, too,
but not this often in a row."""


class Refusals(dict[str, str]):
    """Address -> what the node there does, as the end of a sentence. Empty in good times."""

    def __init__(self, *, keyed: bool) -> None:
        """`keyed`: this side has a key."""
        self._keyed = keyed
        self._failures: Counter[str] = Counter()
        """Address -> how many handshakes in a row have failed."""

    def succeeded(self, address: str) -> None:
        """A handshake has succeeded."""
        self.pop(address, None)
        del self._failures[address]

    def failed(self, address: str, event: int, value: int) -> None:
        """A monitor has told one of the events of `FAILED`."""
        self._failures[address] += 1
        if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH:
            self[address] = "does not list this key: it is unknown there, or revoked"
        elif value == zmq.PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH:
            self[address] = (
                "does not use authentication, but a key was given"
                if self._keyed
                else "needs a key file for authentication, and none was given"
            )
        elif self._keyed and self._failures[address] >= HANGUPS:
            self.setdefault(
                address, "closes the connection for this key: it may be a key for another cluster"
            )
