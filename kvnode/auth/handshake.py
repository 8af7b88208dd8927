"""What the failure of a handshake means to the side that dialled.

Promises: a refused key is told apart from a node that is down. Never: touches a socket.

After `HANDSHAKE_FAILED_AUTH` and `HANDSHAKE_FAILED_PROTOCOL`, ZeroMQ never dials that endpoint
again. The owner of the socket must.
"""

from __future__ import annotations

import zmq

FINAL = zmq.EVENT_HANDSHAKE_FAILED_AUTH | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
FAILED = FINAL | zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
"""Events of a socket's monitor."""
HANGUPS = 3
"""A node says nothing to a key for another cluster, and hangs up. One that restarts does so, too,
but not this often in a row."""


def refusal_of(event: int, value: int, *, keyed: bool, failures: int) -> str:
    """What the other side does, to follow its address in a sentence; empty if that is not known.

    `keyed`: this side has a key. `failures`: how many handshakes in a row have failed.
    """
    if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH:
        return "does not list this key: it is unknown there, or revoked"
    if event & FINAL and value == zmq.PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH:
        return "uses no keys, and a key was given" if keyed else "needs a key, and none was given"
    if keyed and failures >= HANGUPS:
        return "hangs up on this key: it may be a key for another cluster"
    return ""
