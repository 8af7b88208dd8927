"""A client that reads through every node, member or not, while the cluster holds part of a backup.

Promises: a read that begins after the first block, and is served before any node has ended the restore,
is a violation. The history cannot show that: it may order such a read before the restore.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import msgspec

from kvnode.core.operations.restore import RESTORE
from kvnode.protocol.backup.restores import RestoreProgress
from kvnode.protocol.messages import Get, Got, Message
from kvnode.protocol.redis.databases import split_key
from kvnode.protocol.types import DEFAULT, EVENTUAL, QUORUM, STRONG, NodeId
from kvnode.sim.judge.check import Violation
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.world import World

CLIENT = b"restore-reader"
EVERY_MS, TIMEOUT_MS = 100, 1_000
READS = (1, EVENTUAL), (DEFAULT, EVENTUAL), (DEFAULT, QUORUM), (DEFAULT, STRONG)


class RestoreReader:
    """The reader of one restore."""

    def __init__(self, world: World, keys: Sequence[bytes]) -> None:
        self._world = world
        self._keys = keys
        self._rng = derive(world.seed, "restore reader")
        self._loading = False
        self._ended = False
        self._violations: list[Violation] = []
        self._read()

    def conclude(self) -> list[Violation]:
        """Stop reading. Returns the first read that was served, if any was."""
        self._ended = True
        return self._violations[:1]

    def _is_partial(self) -> bool:
        for machine in self._world.nodes.values():
            if fact := machine.disk.fact(RESTORE):
                progress = msgspec.msgpack.decode(fact, type=RestoreProgress)
                self._loading |= progress.loading
                self._ended |= progress.loading and progress.finished
        return self._loading and not self._ended

    def _read(self) -> None:
        world = self._world
        if self._is_partial():
            for node in filter(world.serves, world.nodes):
                db, key = split_key(self._rng.choice(self._keys))
                r, mode = self._rng.choice(READS)
                get = Get(world.clients.next_number(), key, r, mode, TIMEOUT_MS, db=db)
                world.clients.question(CLIENT, node, get, partial(self._on_reply, node, get))
        if not self._ended:
            world.timeline.after(tenths(EVERY_MS), self._read)

    def _on_reply(self, node: NodeId, get: Get, reply: Message) -> None:
        if isinstance(reply, Got) and self._is_partial():
            text = f"{node} has served {get} during the restore"
            self._violations.append(Violation("restore_is_atomic", get.key, text))
