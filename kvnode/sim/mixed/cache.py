"""The cache of the mixed workload: a database so small that most of its values are evicted.

Promises: no two writes have one value, and some exceed `max_pair_bytes`. Never: takes part in a seed
whose nodes speak an older protocol.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from kvnode.protocol import causes
from kvnode.protocol.limits import PAIR_SETTING
from kvnode.protocol.redis.databases import split_key, stored_key
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.campaign import HEALS_WITHIN_MS, upgrades
from kvnode.sim.cases.case import Case
from kvnode.sim.judge.caches import CacheCall, revivals
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.redis import ErrorReply, Words
from kvnode.sim.mixed.clients import MixedClients, serves_memcached
from kvnode.sim.mixed.declarations import CacheOperator
from kvnode.sim.mixed.listeners import STEP_MS, fate_of, node_for
from kvnode.sim.mixed.plan import CACHE_DATABASE
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.costs import SCALE
from kvnode.sim.world.door import GuestWire
from kvnode.sim.world.world import World

LIMITS = {"CACHE_GRACE_MS": 500, "CACHE_SCAN_ROWS": 5, "CACHE_REFUSE_SHARE": 3}
LARGE_BUDGET = 2_000_000
BUDGETS = 24_000, 24_000, 40_000, 100_000
VALUE_BYTES = 10, 3_000, 5_000, 11_000
KEYS = [b"page%d" % number for number in range(14)]
STOCK_KEYS, STOCK_BYTES = 100, 9_900
"""The further keys of a seed that charges for bytes. Each value stands for the largest of a real cache."""
COMMAND_EACH_MS, RESIZE_EACH_MS = 100, 3_000
MEMCACHED = b"SET", b"MGET", b"DEL", b"FLUSHDB"


def cache_bytes(world: World, node: str, db: int) -> int:
    """What the registers of a database take on a disk."""
    rows = world.disk(node).kept_registers.items()
    return sum(len(key) + len(register) for key, register in rows if split_key(key)[0] == db)


class CacheClients:
    """The Redis and memcached clients that use the cache in the first act, and its operator."""

    def __init__(self, world: World, case: Case, clients: MixedClients) -> None:
        self._world = world
        self._clients = clients
        self._rng = rng = derive(case.seed, "cache")
        self._operator = CacheOperator(world, memcached=serves_memcached(case))
        self._calls: dict[bytes, list[CacheCall]] = {}
        prefix = rng.choice((b"stock", b"{stock}"))
        stock = [b"%b%d" % (prefix, number) for number in range(STOCK_KEYS)] if case.charges else []
        self._keys = KEYS + stock
        self._may_fail = not case.calm or bool(case.size_limits)
        self._shrunk = SCALE if case.charges else 1
        """Clients keep their real sizes where a byte stands for many: they would overload the nodes."""
        self._values = 0
        self._open = 0
        if upgrades(case):
            world.charge_turns(charged=case.charges)
            return
        declared_ms = rng.choice((0, rng.randrange(case.lasts_ms // 4)))
        first_budget = LARGE_BUDGET if case.charges else rng.choice(BUDGETS)
        self._after(declared_ms, self._operator.declare, first_budget)
        for _ in range(1 + case.lasts_ms // RESIZE_EACH_MS):
            at_ms = rng.uniform(case.lasts_ms / 4, case.lasts_ms)
            self._after(at_ms, self._operator.declare, rng.choice(BUDGETS))
        for _ in range(case.lasts_ms // COMMAND_EACH_MS):
            self._after(rng.uniform(0, case.lasts_ms), self._act)
        if case.charges:
            self._after(0, self._stock, stock)

    def _after(self, ms: float, act: Callable[..., None], *args: object) -> None:
        def begin() -> None:
            self._open -= 1
            act(*args)

        self._open += 1
        self._world.timeline.after(tenths(ms), begin)

    @property
    def done(self) -> bool:
        """Whether every command is over."""
        return not self._open

    def _stock(self, keys: list[bytes]) -> None:
        """Write what a cache gathers over a long time. Turns take time once that is done."""
        world, waiting = self._world, set(keys)

        def on_stored(key: bytes) -> None:
            waiting.remove(key)
            if not waiting:
                world.timeline.after(tenths(STEP_MS), world.charge_turns)

        for key in keys:
            value = self._value(STOCK_BYTES)
            node = node_for(world, self._rng.randrange(60))
            if node is not None:
                wire = self._clients.connect(node, CACHE_DATABASE)
                self._send(wire, (b"SET", key, value), {key: value}, partial(on_stored, key))

    def _act(self) -> None:
        if node := node_for(self._world, self._rng.randrange(60)):
            if self._has_memcached(node) and self._rng.randrange(2):
                self._memcached(node, self._rng.choices(MEMCACHED, (12, 8, 2, 1))[0])
            else:
                self._redis(node)

    def visit(self, node: NodeId) -> None:
        """Send commands of both protocols to this node."""
        if self._operator.budget:
            self._redis(node)
        if self._has_memcached(node):
            self._memcached(node, self._rng.choice(MEMCACHED))

    def _has_memcached(self, node: NodeId) -> bool:
        return self._operator.memcached and self._operator.must_know(node)

    def _redis(self, node: NodeId) -> None:
        first, second = self._rng.sample(KEYS, 2)
        wire, value = self._clients.connect(node, CACHE_DATABASE), self._value()
        match self._rng.choices(("set", "mset", "delete", "read"), (9, 3, 1, 6))[0]:
            case "set":
                self._send(wire, (b"SET", first, value), {first: value})
            case "mset":
                writes = {first: value, second: value}
                self._send(wire, (b"MSET", first, value, second, value), writes)
            case "delete":
                self._send(wire, (b"DEL", first), {first: None})
            case _:
                self._send(wire, (b"MGET", *self._rng.sample(KEYS, 5)), {})

    def _memcached(self, node: NodeId, command: bytes) -> None:
        key, value = self._rng.choice(KEYS), self._value()
        wire = self._world.node(node).door.connect_memcached()
        self._world.happened["memcached commands"] += 1
        match command:
            case b"SET":
                self._send(wire, (command, key, value), {key: value})
            case b"DEL":
                self._send(wire, (command, key), {key: None})
            case b"FLUSHDB":
                self._send(wire, (command,), dict.fromkeys(self._keys))
            case _:
                self._send(wire, (command, key), {})

    def _value(self, size: int = 0) -> bytes:
        """A new value. It may exceed `max_pair_bytes` once every owner has to take that."""
        self._values += 1
        sizes = VALUE_BYTES if self._operator.all_must_know else VALUE_BYTES[:-1]
        return (b"v%d" % self._values).ljust(size or self._rng.choice(sizes) // self._shrunk, b".")

    def _send(
        self,
        wire: GuestWire,
        words: Words,
        writes: Mapping[bytes, bytes | None],
        then: Callable[[], None] = lambda: None,
    ) -> None:
        timeline = self._world.timeline
        invoked = timeline.now

        def on_reply(reply: Any) -> None:
            self._open -= 1
            too_large = isinstance(reply, ErrorReply) and PAIR_SETTING in reply.text
            assert not too_large, f"a node takes the cache for another database: {reply.text}"
            fate = fate_of(
                reply,
                may_fail=self._may_fail or any(cause.appears_in(reply) for cause in causes.NO_ROOM),
            )
            values = dict(zip(words[1:], reply, strict=True)) if isinstance(reply, list) else writes
            for key, value in values.items():
                call = CacheCall(bool(writes), value, fate, invoked, timeline.now)
                self._calls.setdefault(key, []).append(call)
            then()

        self._open += 1
        wire.send([words], on_reply)

    def conclude(self, outcomes: Counter[str]) -> list[Violation]:
        """All is mended. Reads every key, and returns what is wrong with the history or the size."""
        world = self._world
        if not self._calls:
            return []
        found = self.check_budget()
        wire = self._clients.connect(world.ring.members[0].id, CACHE_DATABASE)
        self._send(wire, (b"MGET", *self._keys), {})
        world.run_until(lambda: self.done)
        for key, calls in self._calls.items():
            found += [Violation("nothing_revived", key, text) for text in revivals(calls)]
            if any(stored_key(0, key) in node.disk.kept_registers for node in world.nodes.values()):
                found.append(Violation("declarations_hold", key, "it was written to database 0"))
        for name in ("evicted", "cache_rows_discarded"):
            nodes = world.nodes.values()
            outcomes[name] = sum(n.earlier_counters[name] + n.local.counters[name] for n in nodes)
        return found

    def check_budget(self) -> list[Violation]:
        """Wait until the cache is within its last budget on each member."""
        world = self._world
        world.run_until(lambda: self._operator.done)
        patience = world.now_ms + HEALS_WITHIN_MS
        for member in world.ring.members:
            while (used := cache_bytes(world, member.id, CACHE_DATABASE)) > self._operator.budget:
                if world.now_ms > patience:
                    text = f"{member.id} keeps {used} bytes"
                    return [Violation("cache_within_budget", b"cache", text)]
                world.run(STEP_MS)
        return []
