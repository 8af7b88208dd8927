"""The cache of the mixed workload: a database so small that most of its values are evicted.

Promises: no two writes have one value, and some exceed `max_pair_bytes`. Never: takes part in a seed
whose nodes speak an older protocol.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from kvnode.protocol.annotations import Annotate, Annotation
from kvnode.protocol.caches import budget_name
from kvnode.protocol.redis.databases import split_key
from kvnode.sim.cases.campaign import HEALS_WITHIN_MS, upgrades
from kvnode.sim.cases.case import Case
from kvnode.sim.judge.caches import CacheCall, revivals
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import ErrorReply, Words
from kvnode.sim.mixed.clients import MixedClients
from kvnode.sim.mixed.listeners import STEP_MS, fate_of, node_for
from kvnode.sim.mixed.plan import CACHE_DATABASE
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.world import World

LIMITS = {"CACHE_GRACE_MS": 500, "CACHE_SCAN_ROWS": 5, "CACHE_REFUSE_SHARE": 3}
BUDGET_BYTES = 24_000
VALUE_BYTES = 10, 3_000, 5_000, 11_000
KEYS = [b"page%d" % number for number in range(14)]
COMMAND_EACH_MS = 100


def cache_bytes(world: World, node: str, db: int) -> int:
    """What the registers of a database take on a disk."""
    rows = world.disk(node).kept_registers.items()
    return sum(len(key) + len(register) for key, register in rows if split_key(key)[0] == db)


class CacheClients:
    """The clients that use the cache in the first act."""

    def __init__(self, world: World, case: Case, clients: MixedClients) -> None:
        self._world = world
        self._clients = clients
        self._rng = derive(case.seed, "cache")
        self._calls: dict[bytes, list[CacheCall]] = {}
        self._values = 0
        self._open = 0
        if upgrades(case):
            return
        declaration = Annotation(1, budget_name(CACHE_DATABASE), BUDGET_BYTES)
        for member in world.ring.members:
            world.order(member.id, Annotate(world.clients.next_number(), (declaration,)))
        for _ in range(case.lasts_ms // COMMAND_EACH_MS):
            self._open += 1
            world.timeline.after(tenths(self._rng.uniform(0, case.lasts_ms)), self._act)

    @property
    def done(self) -> bool:
        """Whether every command is over."""
        return not self._open

    def _act(self) -> None:
        first, second = self._rng.sample(KEYS, 2)
        match self._rng.choices(("set", "mset", "delete", "read"), (9, 3, 1, 6))[0]:
            case "set":
                value = self._value()
                self._send((b"SET", first, value), {first: value})
            case "mset":
                value = self._value()
                self._send((b"MSET", first, value, second, value), {first: value, second: value})
            case "delete":
                self._send((b"DEL", first), {first: None})
            case _:
                self._send((b"MGET", *self._rng.sample(KEYS, 5)), {})

    def _value(self) -> bytes:
        self._values += 1
        return (b"v%d" % self._values).ljust(self._rng.choice(VALUE_BYTES), b".")

    def _send(self, words: Words, writes: dict[bytes, bytes | None]) -> None:
        timeline = self._world.timeline
        invoked = timeline.now

        def on_reply(reply: Any) -> None:
            self._open -= 1
            # A node on a new disk may not have heard of the cache yet.
            too_large = isinstance(reply, ErrorReply) and "max_pair_bytes" in reply.text
            fate = Fate.FAILED if too_large else fate_of(reply)
            values = dict(zip(words[1:], reply, strict=True)) if isinstance(reply, list) else writes
            for key, value in values.items():
                call = CacheCall(bool(writes), value, fate, invoked, timeline.now)
                self._calls.setdefault(key, []).append(call)

        if node := node_for(self._world, self._rng.randrange(60)):
            self._clients.connect(node, CACHE_DATABASE).send([words], on_reply)
        else:
            self._open -= 1

    def conclude(self, outcomes: Counter[str]) -> list[Violation]:
        """All is mended. Reads every key, and returns what is wrong with the history or the size."""
        world = self._world
        if not self._calls:
            return []
        found = self.check_budget()
        self._open += 1
        self._send((b"MGET", *KEYS), {})
        world.run_until(lambda: self.done)
        for key, calls in self._calls.items():
            found += [Violation("nothing_revived", key, text) for text in revivals(calls)]
        for name in ("evicted", "cache_rows_discarded"):
            nodes = world.nodes.values()
            outcomes[name] = sum(n.earlier_counters[name] + n.local.counters[name] for n in nodes)
        return found

    def check_budget(self) -> list[Violation]:
        """Wait until the cache is within its budget on each member that knows of it."""
        world = self._world
        patience = world.now_ms + HEALS_WITHIN_MS
        for name in [m.id for m in world.ring.members if world.node(m.id).local.caches.budgets]:
            while (used := cache_bytes(world, name, CACHE_DATABASE)) > BUDGET_BYTES:
                if world.now_ms > patience:
                    return [
                        Violation("cache_within_budget", b"cache", f"{name} keeps {used} bytes")
                    ]
                world.run(STEP_MS)
        return []
