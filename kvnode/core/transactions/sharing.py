"""Pipelines that come in one turn share a commit by a record, although they have no key in common.

Promises: nodes whose failure takes the majority from a key of one pipeline take it from a key of each.
Never: lets a shared batch wait for a lock or a large collection. If its first attempt has no effect, each
pipeline runs alone.

See docs/internals/commit-queue.md "Shared commits".
"""

from __future__ import annotations

from functools import reduce
from itertools import combinations
from operator import or_

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.state.routes import Routes
from kvnode.core.transactions.oneround import Stager
from kvnode.core.transactions.pending import Pending
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId


class Outages:
    """The smallest sets of members whose failure takes the majority from some partition of a ring."""

    def __init__(self, routes: Routes) -> None:
        self.routes = routes
        bits: dict[tuple[NodeId, ...], int] = {}
        masks = {}
        for owners in dict.fromkeys(routes.owners):
            failing = combinations(sorted(owners), len(owners) - majority(len(owners)) + 1)
            masks[owners] = sum([bits.setdefault(nodes, 1 << len(bits)) for nodes in failing])
        self._masks = [masks[owners] for owners in routes.owners]
        """Partition -> a bit for each set that takes its majority."""
        self._all = sum(bits.values())

    def all_affect(self, keys: list[bytes]) -> bool:
        """Whether each set takes the majority from one of these keys."""
        return (
            reduce(or_, map(self._masks.__getitem__, self.routes.partitions(keys)), 0) == self._all
        )


class SharedCommits:
    """Which pipelines of one node share a commit."""

    def __init__(self, local: Local, stage: Stager) -> None:
        self._local = local
        self._stage = stage
        self._paused_until: Millis = 0
        self._outages: Outages | None = None

    def suits(self, pending: Pending) -> bool:
        """Whether a pipeline whose keys are free may share a commit."""
        local, routes, keys = self._local, self._local.routes, pending.keys
        if local.now < self._paused_until or local.peers.avoided:
            return False
        if pending.must_lock or pending.has_scripts or 2 * len(keys) > config.SHARED_KEYS_MAX:
            return False
        if self._outages is None or self._outages.routes is not routes:
            self._outages = Outages(routes)
        if not self._outages.all_affect(keys):
            return False
        return local.paged_keys.hinted.isdisjoint(keys) and self._stage.takes(keys)

    def combined(self, batches: list[list[Pending]]) -> list[list[Pending]]:
        """The same transactions in fewer batches."""
        result: list[list[Pending]] = []
        shared: list[Pending] = []
        keys = weight = 0
        for members in batches:
            first = members[0]
            if len(members) > 1 or not first.shares_commit:
                for each in members:
                    each.shares_commit = False
                result.append(members)
                continue
            keys, weight = keys + len(first.keys), weight + first.weight
            if not shared or keys > config.SHARED_KEYS_MAX or weight > config.BATCH_WEIGHT_MAX:
                shared, keys, weight = [], len(first.keys), first.weight
                result.append(shared)
            shared.append(first)
        for members in result:
            if len(members) == 1:
                members[0].shares_commit = False
        return result

    def on_failed(self, members: list[Pending]) -> None:
        """A shared batch has had no effect. The next ones would probably meet the same conflicts."""
        self._local.counters["shared_commits_split"] += 1
        self._paused_until = self._local.now + config.SHARING_PAUSE_MS
        for each in members:
            each.shares_commit = False
