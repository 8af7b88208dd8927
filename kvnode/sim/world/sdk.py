"""A DynamoDB client of a simulated cluster. It speaks HTTP to the doors, and retries as the AWS SDKs do.

Promises: all attempts at a call have one invocation id, and each goes to the next node. An attempt that
has timed out may still be carried out. Never: repeats a call after any other error than SDKs would.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import msgspec
from msgspec import Struct

from kvnode.protocol.dynamodb import errors
from kvnode.sim.world.clock import Tenths, tenths
from kvnode.sim.world.world import World

SILENCE = "Silence"
"""In place of an error: the connection has ended, or the attempt has timed out."""
IN_DOUBT = (SILENCE, errors.INTERNAL)
RETRIED = (*IN_DOUBT, *errors.TRANSIENT, "TransactionInProgressException")
BACKOFF_MS = 25


class SdkCall(Struct):
    """One call, with all its attempts."""

    operation: str
    parameters: dict[str, Any]
    invocation: int
    invoked: Tenths
    ended: Tenths = 0
    errors: list[str] = []
    """That of each attempt so far; empty for success."""
    reply: dict[str, Any] = {}
    signed_s: list[int] = []
    """When each attempt was signed."""

    @property
    def error(self) -> str:
        """What the application is told."""
        return self.errors[-1]


class SimSdk:
    """The calls of one application."""

    def __init__(
        self, world: World, *, attempts: int, timeout_ms: int, one_id: bool = False
    ) -> None:
        """`one_id`: all calls share their invocation id, as when a test mocks `uuid4`."""
        self._one_id = one_id
        self._world, self._attempts, self._timeout_ms = world, attempts, timeout_ms
        self.waiting = 0

    def call(
        self,
        operation: str,
        parameters: dict[str, Any],
        via: int = 0,
        then: Callable[[SdkCall], object] = bool,
        first: str = "",
    ) -> SdkCall:
        """Begin a call at the member with this number, or at the node `first`. `then` is told of its end."""
        world = self._world
        invocation = 0 if self._one_id else world.clients.next_number()
        call = SdkCall(operation, parameters, invocation, world.timeline.now)
        self.waiting += 1
        self._attempt(call, via, then, first)
        return call

    def _attempt(
        self, call: SdkCall, via: int, then: Callable[[SdkCall], object], at: str = ""
    ) -> None:
        world, number = self._world, len(call.errors)

        def hear(body: object) -> None:
            if len(call.errors) > number:
                return
            call.reply = msgspec.json.decode(body) if type(body) is bytes else {"__type": SILENCE}
            call.errors.append(call.reply.get("__type", "").rpartition("#")[2])
            if call.error in RETRIED and number + 1 < self._attempts:
                world.timeline.after(
                    tenths(BACKOFF_MS << number), self._attempt, call, via + 1, then
                )
            else:
                self.waiting, call.ended = self.waiting - 1, world.timeline.now
                then(call)

        call.signed_s.append(world.wall_ms // 1_000)
        node = world.node(at or world.ring.members[via % len(world.ring.members)].id)
        world.timeline.after(tenths(self._timeout_ms if node.up else 1), hear, None)
        if node.up:
            node.door.connect_http().post(http_request(call, number + 1, world.wall_ms), hear)


def http_request(call: SdkCall, attempt: int, wall_ms: int) -> bytes:
    """The bytes of one attempt."""
    body = msgspec.json.encode(call.parameters)
    lines = (
        "POST / HTTP/1.1",
        f"X-Amz-Target: DynamoDB_20120810.{call.operation}",
        time.strftime("X-Amz-Date: %Y%m%dT%H%M%SZ", time.gmtime(wall_ms // 1_000)),
        f"amz-sdk-invocation-id: {call.invocation}",
        f"amz-sdk-request: attempt={attempt}",
        f"Content-Length: {len(body)}\r\n\r\n",
    )
    return "\r\n".join(lines).encode() + body
