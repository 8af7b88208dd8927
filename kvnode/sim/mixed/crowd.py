"""Hundreds of Redis clients at once, on nodes with a tiny budget of memory and with slow scripts.

Promises: they ask for no more scripts than one node can run in the time that a command may wait.

    crowd_is_served   a reply is right or a clear refusal, and without faults it is right and in time
    counts_once       each script has counted once if it was answered, and at most once if nobody knows
    work_is_useful    without faults, most evaluations of a slow script are committed
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial
from typing import Any

from kvnode import config
from kvnode.sim.cases.campaign import upgrades
from kvnode.sim.cases.case import Case
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import Words
from kvnode.sim.mixed.clients import MixedClients
from kvnode.sim.mixed.listeners import fate_of, node_for
from kvnode.sim.mixed.plan import SIZES_DATABASE
from kvnode.sim.world.clock import Tenths, derive, tenths
from kvnode.sim.world.lua import SimLua
from kvnode.sim.world.world import World

VALUES = [b"crowd:%d" % number for number in range(4)]
LIST, COUNTERS = b"crowd:list", (b"crowd:a", b"crowd:b")
COUNT = b"redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])"
VALUE_BYTES = 3_000
BACKLOG_MS, WORKER_ROUNDS = 5_000, 2
OTHER_SCRIPT_MS = 20
"""The most that a script of another client takes. With the backlog, a hundred of them fit a command's wait."""


class Crowd:
    """The crowd of one run; nobody, in most cases."""

    def __init__(self, world: World, case: Case, clients: MixedClients, lua: SimLua) -> None:
        self._world = world
        self._case = case
        self._clients = clients
        self._rng = rng = derive(case.seed, "crowd")
        self._calm = case.calm and not upgrades(case)  # older members forward nothing
        self._open = 0
        self._evaluations = 0
        self._counts: list[int] = []
        self._fates = Counter[Fate]()
        self._problems: list[str] = []
        self._last_counts: Any = None
        if not case.crowd:
            return
        lua.script_takes = self._charge
        self._send_after(0, (b"MSET", *[word for key in VALUES for word in (key, self._value())]))
        self._send_after(0, (b"RPUSH", LIST, self._value(), self._value()))
        begins = rng.randrange(case.lasts_ms // 2)
        workers = min(case.crowd // 2, BACKLOG_MS // max(1, case.script_ms))
        for _ in range(workers):
            self._send_after(
                begins + rng.randrange(50), (b"EVAL", COUNT, b"2", *COUNTERS), WORKER_ROUNDS
            )
        for _ in range(case.crowd - workers):
            self._send_after(begins + rng.randrange(50), self._large_request())

    @property
    def done(self) -> bool:
        """Whether every command is over."""
        return not self._open

    def _charge(self, source: bytes) -> Tenths:
        self._evaluations += source == COUNT
        self._world.happened["slow scripts"] += bool(self._case.script_ms)
        ms = self._case.script_ms
        return tenths(ms if source == COUNT else min(ms, OTHER_SCRIPT_MS))

    def _value(self) -> bytes:
        return self._rng.randbytes(1) * VALUE_BYTES

    def _large_request(self) -> Words:
        a, b, c = self._rng.sample(VALUES, 3)
        choices: list[Words] = [
            (b"MGET", a, b, c),
            (b"GET", a),
            (b"LRANGE", LIST, b"0", b"-1"),
            (b"SET", a, self._value()),
            (b"COPY", a, b, b"REPLACE"),
        ]
        return self._rng.choices(choices, (8, 8, 8, 1, 1))[0]

    def _send_after(self, ms: int, words: Words, rounds: int = 1) -> None:
        self._open += 1
        self._world.timeline.after(tenths(ms), self._send, words, rounds)

    def _send(self, words: Words, rounds: int) -> None:
        node = node_for(self._world, self._rng.randrange(60))
        if node is None:
            self._open -= 1
            return
        on_reply = partial(self._on_reply, words, rounds, self._world.now_ms)
        self._clients.connect(node, SIZES_DATABASE).send([words], on_reply)

    def _on_reply(self, words: Words, rounds: int, sent_ms: float, reply: Any) -> None:
        self._open -= 1
        name, fate, waited_ms = words[0], fate_of(reply), self._world.now_ms - sent_ms
        if self._calm and (fate is not Fate.OK or waited_ms > config.QUEUE_MS_MAX):
            self._problems.append(f"{name!r} got {str(reply)[:120]} after {waited_ms:.0f} ms")
        if words[1:] == COUNTERS:
            self._last_counts = reply
        elif name == b"EVAL":
            self._fates[fate] += 1
            if fate is Fate.OK:
                self._counts.append(reply)
        elif fate is Fate.OK and name in (b"GET", b"MGET", b"LRANGE"):
            values = filter(None, [reply] if name == b"GET" else reply)
            if any(value != value[:1] * VALUE_BYTES for value in values):
                self._problems.append(f"{name!r} got a value that nobody wrote")
        if rounds > 1:
            self._send_after(0, words, rounds - 1)

    def conclude(self) -> Iterator[Violation]:
        """All is mended. Yields what is wrong."""
        if not self._case.crowd:
            return
        self._send_after(0, (b"MGET", *COUNTERS))
        self._world.run_until(lambda: self.done)
        assert isinstance(self._last_counts, list), (
            f"the counters are not read: {self._last_counts}"
        )
        first, second = (int(count or 0) for count in self._last_counts)
        made, unknown = self._fates[Fate.OK], self._fates[Fate.UNKNOWN]
        if not len(set(self._counts)) == made <= first == second <= made + unknown:
            text = f"{made} scripts were answered, {unknown} may have run, and the counts are {first}, {second}"
            yield Violation("counts_once", b"crowd", text)
        if self._calm and self._case.script_ms and self._evaluations > 2 * made:
            yield Violation(
                "work_is_useful", b"crowd", f"{self._evaluations} runs for {made} commits"
            )
        for text in self._problems[:1]:
            yield Violation("crowd_is_served", b"crowd", text)
