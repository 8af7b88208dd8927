"""The operator who declares a cache, and changes its budget at random times.

Promises: a declaration counts as made once a majority of the members has acknowledged it.
Never: tells a node that was down, or has come since: that one has to learn it.
"""

from __future__ import annotations

from functools import partial
from math import inf

from kvnode import config
from kvnode.protocol.annotations import Annotate, Annotation
from kvnode.protocol.caches import MEMCACHED_DATABASE, budget_name
from kvnode.protocol.messages import Done, Message
from kvnode.protocol.ring import majority
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.reshaping import OPERATOR
from kvnode.sim.workloads.shared.plan import CACHE_DATABASE
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.world import World

AGAIN_MS = 400


class CacheOperator:
    """Does what `kvctl cache set` does, until it succeeds."""

    def __init__(self, world: World, *, memcached: bool) -> None:
        self._world = world
        self.memcached = memcached
        """Whether the cache is declared for the memcached ports."""
        self.budget = 0
        """The last one that was declared; 0 until the database is a cache."""
        self._version = 0
        self._made = 0
        """The last version that a majority has acknowledged."""
        self._leases_end_ms = inf
        self._missed: dict[NodeId, tuple[int, int]] = {}
        """Member that has acknowledged none -> its disk and its boot when the first was made."""

    @property
    def done(self) -> bool:
        """Whether the last declaration is made."""
        return self._made == self._version

    def must_know(self, node: NodeId) -> bool:
        """Whether the memcached port of a node has to serve the cache by now.

        A running member that was not reached has until the end of its lease (docs/memcached.md).
        """
        if self._world.now_ms > self._leases_end_ms:
            return True
        machine = self._world.node(node)
        return bool(self.budget) and self._missed.get(node) != (machine.disk.disk_id, machine.boot)

    @property
    def all_must_know(self) -> bool:
        """Whether each member has acknowledged the cache, or has got its disk since."""
        disks = [self._world.disk(node).disk_id == disk for node, (disk, _) in self._missed.items()]
        return bool(self.budget) and not any(disks)

    def declare(self, budget: int) -> None:
        """Set the budget. An earlier declaration that has not succeeded is given up."""
        self._version += 1
        self._attempt(self._version, budget)

    def _attempt(self, version: int, budget: int) -> None:
        if self.done or version != self._version:
            return
        world = self._world
        entries = [Annotation(version, budget_name(CACHE_DATABASE), budget)]
        if self.memcached:
            entries.append(Annotation(version, MEMCACHED_DATABASE, CACHE_DATABASE))
        members = [member.id for member in world.ring.members]
        silent = list(members)

        def on_reply(node: NodeId, reply: Message) -> None:
            if not isinstance(reply, Done):
                return
            silent.remove(node)
            self._missed.pop(node, None)
            if len(members) - len(silent) >= majority(len(members)) and version > self._made:
                self._on_made(version, budget, silent)

        for node in filter(world.serves, members):
            request = Annotate(world.clients.next_number(), tuple(entries))
            world.clients.question(OPERATOR, node, request, partial(on_reply, node))
        world.timeline.after(tenths(AGAIN_MS), self._attempt, version, budget)

    def _on_made(self, version: int, budget: int, silent: list[NodeId]) -> None:
        world = self._world
        if not self.budget:
            self._leases_end_ms = world.now_ms + config.DECLARATIONS_LEASE_MS
            self._missed = {n: (world.disk(n).disk_id, world.node(n).boot) for n in silent}
        world.happened["kvctl cache set"] += 1
        world.happened["lowered budgets"] += budget < self.budget
        self._made = version
        self.budget = budget
