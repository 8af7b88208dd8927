"""A clean stop: which requests a stopping node refuses, and for how long it goes on.

Promises: a refused request has left no trace, so its client or its forwarder asks another node.
Never: refuses a vote, a replica's write, or a step of a command that has begun.

    a native client's request    refused, except `Hello`
    a forwarded get or put       refused
    a forwarded transaction      handed back
    a protocol port's request    served: its desk begins no new command (`fronts/common/desk.py`)

See docs/internals/clients.md "A clean stop".
"""

from __future__ import annotations

from typing import Any

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Failed, Get, Hello, Put
from kvnode.protocol.transactions import ForwardedOutcome, ForwardTransaction
from kvnode.protocol.types import Address


class Stopping:
    """The state of a node that was told to stop."""

    def __init__(self, local: Local, door_prefix: bytes) -> None:
        """`door_prefix` begins the name of every client of a protocol port."""
        self._local = local
        self._door_prefix = door_prefix
        self._began = local.now

    @property
    def owes_votes(self) -> bool:
        """Whether peers that stop at the same moment may still need this node for their commands."""
        local = self._local
        return bool(local.routes.others) and local.now < self._began + config.STOP_VOTES_MS

    @property
    def runs_out_of_time(self) -> bool:
        """Whether the node may have to exit before it has answered all its clients."""
        return self._local.now >= self._began + config.STOP_NOTICES_MS

    def takes(self, sender: Address, message: object) -> bool:
        """Refuse a message if it is a new request."""
        if type(message) is ForwardTransaction and sender in self._local.routes.known:
            self._local.outbox.send(sender, ForwardedOutcome(message.rid))
            return True
        is_new = self._is_new_request(sender, message)
        if is_new:
            refuse_unbegun(self._local, sender, message, causes.STOPPING())
        return is_new

    def _is_new_request(self, sender: Address, message: object) -> bool:
        if isinstance(sender, str):
            forwarded = isinstance(message, Get | Put) and message.forwarded
            return forwarded and sender in self._local.routes.known  # others get no answer
        if sender.startswith(self._door_prefix):
            return False
        return hasattr(message, "rid") and not isinstance(message, Hello)


def refuse_unbegun(local: Local, sender: Address, request: Any, failure: Failure) -> None:
    """Refuse a request on its arrival, so that its sender asks another node."""
    # A client remembers its earlier attempts, and asks no other node after `maybe_applied`.
    # A forwarder relies on the owner to tell of them.
    attempted = isinstance(request, Put) and request.forwarded and request.retry
    refusal = Failed.of(failure, request.rid, local.routes.epoch, maybe_applied=attempted)
    local.outbox.send(sender, refusal)
