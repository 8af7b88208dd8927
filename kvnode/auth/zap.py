"""The handshake of a keyed node's own port: CURVE, and the answers to ZeroMQ's question whether a
public key may connect (ZAP, ZeroMQ RFC 27).

Promises: only a listed key completes a handshake, and each frame of its connection then carries that
key as its `User-Id`. Never: decides what a connection may do, or waits for the node's loop: it has a
thread of its own.
"""

from __future__ import annotations

import struct
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress

import zmq

from kvnode import config
from kvnode.auth.identities import Identities, key_text

ZAP_ENDPOINT = "inproc://zeromq.zap.01"
FAILED_HANDSHAKES = zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL | zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
"""The events for `ZapHandler.on_failed_handshake`."""
MONITOR_EVENT = struct.Struct("=hi")
"""Event and value (zmq_socket_monitor(3))."""
FAILURES: dict[int, str] = {
    zmq.PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH: "a connection came without a key",
    zmq.PROTOCOL_ERROR_ZMTP_CRYPTOGRAPHIC: "a connection came with a key for another cluster",
}
UNFINISHED = "unfinished"
"""The cause of a handshake whose caller has just left, as a health check does. It is no refusal."""
MALFORMED = "a connection sent an invalid handshake"


class ZapHandler:
    """Makes a socket a CURVE server, and admits the listed keys until its context ends."""

    def __init__(
        self, router: zmq.Socket[bytes], secret: bytes, identities: Callable[[], Identities]
    ) -> None:
        """To be made before `router` is bound. `identities` gives the list in force."""
        self._identities = identities
        self._refusals: deque[tuple[str, str]] = deque(maxlen=config.EVENTS_MAX)
        router.setsockopt(zmq.CURVE_SERVER, 1)
        router.setsockopt(zmq.CURVE_SECRETKEY, secret)
        router.setsockopt(zmq.ZAP_DOMAIN, b"kvnode")
        # Not by `context.socket`: `destroy` would close it from another thread than its own.
        requests: zmq.Socket[bytes] = zmq.Socket(router.context, zmq.REP)
        requests.setsockopt(zmq.LINGER, 0)
        requests.bind(ZAP_ENDPOINT)
        threading.Thread(target=self._run, args=(requests,), daemon=True).start()

    def on_failed_handshake(self, event: int, value: int) -> None:
        """Note an event of the socket's monitor. Any thread may call this."""
        left = event == zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
        self._refusals.append((UNFINISHED if left else "handshake", FAILURES.get(value, MALFORMED)))

    def take_refusals(self) -> Iterator[tuple[str, str]]:
        """Cause and text of the handshakes that failed since the last call."""
        while self._refusals:
            yield self._refusals.popleft()

    def _run(self, requests: zmq.Socket[bytes]) -> None:
        with requests, suppress(zmq.ContextTerminated):
            while True:
                requests.send_multipart(self._answer(requests.recv_multipart()))

    def _answer(self, request: list[bytes]) -> list[bytes]:
        version, number, _domain, host, _routing_id, mechanism, *credentials = request
        user = key_text(credentials[0]) if mechanism == b"CURVE" else ""
        if user in self._identities().by_key:
            return [version, number, b"200", b"", user.encode(), b""]
        where = host.decode("latin-1").removeprefix("::ffff:")
        self._refusals.append(("key", f"{where} came with the unlisted key {user}"))
        return [version, number, b"400", b"", b"", b""]
