"""The checks that admit a request, in their order.

Promises: a check that takes a request has answered it, holds it or has sent it on, and no later check sees
it. A refused request has left no trace. Never: runs in good times: callers test a few flags first.

Checks have two stages. A request arrives once, and then gets its stored keys (`databases.py`). But each of
its gets and puts begins by itself, and does so again if the mode or the owners of its key change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Any

from kvnode.core.admission.cachewrites import cache_refusal
from kvnode.core.admission.diskfull import disk_problem, has_other_owner
from kvnode.core.admission.overload import Overload
from kvnode.core.admission.stopping import Stopping
from kvnode.core.admission.undeclared import HeldRequests
from kvnode.core.registers.round import refuse
from kvnode.core.state.local import Local
from kvnode.protocol.messages import Get, Put
from kvnode.protocol.requests import in_strong
from kvnode.protocol.types import STRONG, Address

Check = Callable[[Address, Any], bool]
"""Whether it takes this request of this sender."""
OnPut = Callable[[Address, Put], None]


class Stage(Enum):
    """When a check is made."""

    ARRIVAL = auto()
    BEGIN = auto()


class Admission:
    """The checks of one node."""

    def __init__(
        self,
        local: Local,
        overload: Overload,
        *,
        begin: Callable[[Address, Any], None],
        forward: OnPut,
    ) -> None:
        """`begin` acts on a put as if it had just been sent. `forward` hands it to another owner."""
        self._local = local
        self._begin = begin
        self._forward = forward
        self.overload = overload
        self.held = HeldRequests(local)
        self.stopping: Stopping | None = None
        """Set by the driver once this node is to stop."""
        checks: list[tuple[Stage, Check]] = [
            (Stage.ARRIVAL, self._stopping_takes),
            (Stage.ARRIVAL, self.held.takes),
            (Stage.BEGIN, self._overload_takes),
            (Stage.BEGIN, self._cache_takes),
            (Stage.BEGIN, self._full_disk_takes),
        ]
        self._on_arrival = [check for stage, check in checks if stage is Stage.ARRIVAL]
        self._on_begin = [check for stage, check in checks if stage is Stage.BEGIN]

    def arrived(self, sender: Address, messages: Sequence[Any]) -> list[Any]:
        """Those of these messages that no check takes."""
        return [
            each for each in messages if not any(takes(sender, each) for takes in self._on_arrival)
        ]

    def takes(self, sender: Address, request: Get | Put) -> bool:
        """Whether a check takes a get or a put that is about to begin."""
        for takes in self._on_begin:  # noqa: SIM110 -- every write of a cluster with a cache comes here
            if takes(sender, request):
                return True
        return False

    def _stopping_takes(self, sender: Address, message: object) -> bool:
        return self.stopping is not None and self.stopping.takes(sender, message)

    def _overload_takes(self, sender: Address, request: Get | Put) -> bool:
        return self.overload.pressed and not self.overload.admits(sender, request)

    def _cache_takes(self, sender: Address, put: Get | Put) -> bool:
        """An owner refuses a write of a cache, or begins it anew in mode `strong`."""
        local = self._local
        if type(put) is not Put or not local.caches.has(put.key) or not self._owns(put):
            return False
        if put.mode != STRONG and put.follow and not put.force:
            self._begin(sender, in_strong(put))
            return True
        refusal = cache_refusal(local, put)
        if refusal is not None:
            refuse(local, sender, put, refusal)
        return refusal is not None

    def _full_disk_takes(self, sender: Address, put: Get | Put) -> bool:
        """An owner passes a write on to one with room, or refuses it."""
        local = self._local
        if not (local.store.fullness or local.peers.full):
            return False
        if type(put) is not Put or not self._owns(put):
            return False
        if local.store.fullness and has_other_owner(local, put):
            self._forward(sender, put)
            return True
        if why := disk_problem(local, put):
            refuse(local, sender, put, why)
        return bool(why)

    def _owns(self, put: Put) -> bool:
        routes = self._local.routes
        return routes.asked[routes.partition(put.key)] is not None
