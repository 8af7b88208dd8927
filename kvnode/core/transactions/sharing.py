"""Pipelines that come in one turn share a commit by a record, although they have no key in common.

Promises: each of them uses every member, so none depends on a node that it would not need alone. Never:
lets a shared batch wait for a lock. If its first attempt has no effect, each pipeline runs alone.

See docs/internals/commit-queue.md "Shared commits".
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.transactions.oneround import Stager
from kvnode.core.transactions.pending import Pending
from kvnode.protocol.types import Millis


class SharedCommits:
    """Which pipelines of one node share a commit."""

    def __init__(self, local: Local, stage: Stager) -> None:
        self._local = local
        self._stage = stage
        self._paused_until: Millis = 0

    def suits(self, pending: Pending) -> bool:
        """Whether a pipeline whose keys are free may share a commit."""
        local, routes, keys = self._local, self._local.routes, pending.keys
        if local.now < self._paused_until or local.peers.avoided:
            return False
        if pending.must_lock or pending.has_scripts or 2 * len(keys) > config.SHARED_KEYS_MAX:
            return False
        owners = {owner for each in routes.partitions(keys) for owner in routes.owners[each]}
        if len(owners) < len(routes.members):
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
        return result

    def on_failed(self, members: list[Pending]) -> None:
        """A shared batch has had no effect. The next ones would probably meet the same conflicts."""
        self._local.counters["shared_commits_split"] += 1
        self._paused_until = self._local.now + config.SHARING_PAUSE_MS
        for each in members:
            each.shares_commit = False
