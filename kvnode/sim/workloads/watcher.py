"""A watch, on keys that all other features use.

Promises: it reads a key only if a node has named it, or a request has failed. So a missed notice leaves
it stale. Never: sets a timer for a time to live: values that have expired are not compared.
"""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from kvnode import config
from kvnode.protocol.messages import Get, Got, Message
from kvnode.protocol.notifications import KeysChanged, WatchKeys
from kvnode.protocol.redis.databases import split_key, stored_key
from kvnode.protocol.requests import WHOLE_OR_DESCRIBED
from kvnode.protocol.types import DEFAULT, EVENTUAL, NodeId, expired
from kvnode.sim.cases.case import SHARED
from kvnode.sim.judge.check import Violation
from kvnode.sim.workloads.base import STEP_MS, RunContext, Workload, node_for
from kvnode.sim.workloads.features import Feature
from kvnode.sim.workloads.listeners import AGAIN_MS, SETTLES_MS
from kvnode.sim.workloads.packets import keys_of
from kvnode.sim.workloads.shared.clients import TIMEOUT_MS
from kvnode.sim.workloads.shared.plan import database_of
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import derive, tenths

WAIT_MS = 2_000
PAUSES_MS = (0, 30, 150)
"""How long the client of a seed takes before it asks again."""


class WatchClients(Workload):
    """Watches on a group of shared keys or on one key of it, and on a key of other workloads."""

    name = "watch"
    chance = 0.6
    features = (Feature.WATCH,)
    joins_restore = True

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        others = [split_key(each.watched_key) for each in run.workloads if each.watched_key]
        self._watchers = [Watcher(run, db, key, [key]) for db, key in others]
        self._watch_group(self.case.restore_stage_ms)

    def restart(self) -> None:
        self._watchers = []
        if self.case.seed % 3 == 1:
            self._watch_group(config.FOREVER_MS)

    def _watch_group(self, until_ms: int) -> None:
        rng = derive(self.case.seed, self.name)
        if groups := [op.key for op in self.case.ops_of(SHARED) if op.at_ms < until_ms]:
            group = rng.choice(groups)
            key = rng.choice(keys_of(group))
            name, keys = rng.choice(((group + b":", keys_of(group)), (key, [key])))
            self._watchers.append(Watcher(self.run, database_of(group), name, keys))

    def settle(self) -> None:
        for watcher in self._watchers:
            self.run.violations += watcher.conclude()


class Watcher:
    """One client that watches one key, or the prefix of several."""

    def __init__(self, run: RunContext, db: int, name: bytes, keys: list[bytes]) -> None:
        self._run = run
        self._world = run.world
        self._end = run.meetings.begin(Feature.WATCH, [stored_key(db, key) for key in keys])
        self._db, self._name, self._keys = db, name, keys
        self._node = NodeId("")
        self._cursor = 0
        self._rid: int | None = None
        self._seen: dict[bytes, Call] = {}
        self._ended = False
        self._ask()

    def _ask(self) -> None:
        world = self._world
        if self._ended:
            return
        if not self._cursor:
            self._node = node_for(world, world.seed) or world.ring.members[0].id
        self._rid = rid = world.clients.next_number()
        prefix = self._keys != [self._name]
        request = WatchKeys(rid, self._name, prefix, self._cursor, WAIT_MS, self._db)
        world.clients.question(b"watcher", self._node, request, partial(self._on_reply, rid))
        world.timeline.after(tenths(WAIT_MS + AGAIN_MS), self._on_reply, rid, None)

    def _on_reply(self, rid: int, reply: Message | None) -> None:
        if rid != self._rid or self._ended:
            return
        self._rid = None
        if isinstance(reply, KeysChanged):
            self._cursor = reply.cursor
            self._read([key for key in self._keys if reply.everything or key in reply.keys])
        else:
            self._cursor = 0
            self._read(self._keys)

    def _get(self, node: NodeId, key: bytes) -> Call:
        request = Get(0, key, DEFAULT, EVENTUAL, TIMEOUT_MS, follow=True, db=self._db)
        return self._run.call(node, replace(request, detail=WHOLE_OR_DESCRIBED))

    def _read(self, keys: list[bytes]) -> None:
        """Read these keys one by one, and then ask for more. Without a cursor the client polls."""
        world = self._world
        if not keys or self._ended:
            pause = PAUSES_MS[world.seed % len(PAUSES_MS)] if self._cursor else 3 * AGAIN_MS
            world.timeline.after(tenths(pause), self._ask)
            return

        def on_done(call: Call) -> None:
            if isinstance(call.result, Got):
                self._seen[keys[0]] = call
                return self._read(keys[1:])
            self._cursor = 0
            return self._read([])

        self._get(self._node, keys[0]).on_done = on_done

    def conclude(self) -> list[Violation]:
        """All is mended and nobody writes. Returns the keys of which the watch stays stale."""
        for _ in range(SETTLES_MS // STEP_MS):
            if not (stale := [found for key in self._keys if (found := self._stale(key))]):
                break
            self._world.run(STEP_MS)
        self._ended = True
        self._end()
        return stale

    def _stale(self, key: bytes) -> Violation | None:
        read = self._world.wait(self._get(self._world.ring.members[0].id, key))
        latest, seen = self._values(read), self._values(self._seen.get(key))
        if seen is not None and seen == latest:
            return None
        # While the size limits were tiny, the watch got a description in place of a collection.
        has_limits = self._run.case.size_limits
        if has_limits and seen and latest and _dots(self._seen[key]) == _dots(read):
            return None
        return Violation("watch_ends_fresh", key, f"a watch shows {seen}, and a read {latest}")

    def _values(self, call: Call | None) -> set[bytes] | None:
        if call is None or not isinstance(call.result, Got):
            return None
        wall = self._world.wall_ms
        return {v.value for v in call.record if v.value is not None and not expired(v, wall)}


def _dots(call: Call) -> set[tuple[int, int]]:
    return {(version.actor, version.time) for version in call.record}
