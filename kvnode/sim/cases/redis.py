"""Redis clients in a case: what they send, how they send it, and the verdict on their replies.

Promises: the verdict rests on the bytes that clients were sent. A client waits for as long as its
connection lasts, so a command that is never answered fails the run. Never: sends a command twice, or
searches for an order itself: `judge/orders.py` does.

Commands that come evenly would hardly ever meet, so several clients go for one key at one moment.
Some keys last for the whole run. Others are new every second, because a register that nobody has
written yet takes other ways through a proposer. A key holds either numbers or texts.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from random import Random

from msgspec.structs import replace

from kvnode.sim.cases.case import Case, Kind, Load, PlannedFault, PlannedOp
from kvnode.sim.judge.check import Judgement, Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import TooMuch
from kvnode.sim.judge.orders import STEPS_MAX, unexplained
from kvnode.sim.judge.redis import ErrorReply, RedisOp, Told, Words, WrongClock, window_of
from kvnode.sim.world.clock import START, millis, tenths
from kvnode.sim.world.door import GuestWire
from kvnode.sim.world.world import World

SHARES = {"get": 28, "add": 40, "set": 6, "set nx": 9, "getdel": 8, "expire": 9}
"""Per cent of the commands. To add is INCR for a number and APPEND for a text."""
CROWDS = (1, 2, 3, 3)
"""How many clients go for a key at once."""
PIPELINES = (1, 1, 1, 1, 2, 4)
"""How many commands a client sends at once."""
KEYS_MAX = 20
"""Most keys that last. With more, their histories would be short."""
TOLD_MAX = 12
"""Commands that the verdict lists of a broken history."""


def plan_commands(rng: Random, load: Load, lasts_ms: int) -> tuple[PlannedOp, ...]:
    """The packets of a run, ordered by time. The rate of the load counts commands."""
    ops: list[PlannedOp] = []
    sent = 0
    while (at_ms := sent * 1000 // load.rate) < lasts_ms:
        lasting = rng.randrange(4) > 0
        which = rng.randrange(min(load.keys, KEYS_MAX)) if lasting else at_ms // 1000
        key = (b"count", b"text")[which % 2] + (b"%d" if lasting else b"@%d") % which
        for client in rng.sample(range(load.clients), min(load.clients, rng.choice(CROWDS))):
            commands = tuple(_command(rng, key, sent + i) for i in range(rng.choice(PIPELINES)))
            sent += len(commands)
            ops.append(
                PlannedOp(
                    number=len(ops),
                    at_ms=at_ms,
                    client=f"c{client}",
                    kind=Kind.COMMANDS,
                    key=key,
                    commands=commands,
                    via=rng.getrandbits(30),
                )
            )
    return tuple(ops)


def _command(rng: Random, key: bytes, number: int) -> Words:
    """A command. What it writes, no other one does."""
    counts = key.startswith(b"count")
    value = b"%d000" % (number + 1) if counts else b"%04d;" % number
    commands: dict[str, Words] = {
        "get": (b"GET", key),
        "add": (b"INCR", key) if counts else (b"APPEND", key, value),
        "set": (b"SET", key, value),
        "set nx": (b"SET", key, value, b"NX"),
        "getdel": (b"GETDEL", key),
        "expire": (b"EXPIRE", key, rng.choice((b"1", b"1", b"4"))),
    }
    return commands[rng.choices(list(SHARES), list(SHARES.values()))[0]]


class RedisClients:
    """The Redis clients of a case. Each sends a packet once its last one is answered."""

    def __init__(self, world: World, case: Case) -> None:
        self._world = world
        self._case = case
        self._wires: dict[tuple[str, str], GuestWire] = {}
        """Client and node -> their connection."""
        self._queues: dict[str, deque[PlannedOp]] = {}
        self._waiting = 0
        self.history: list[RedisOp] = []
        self.outcomes: Counter[str] = Counter()
        for op in case.ops:
            self._queues.setdefault(op.client, deque()).append(op)
        for client in self._queues:
            self._next(client)

    @property
    def done(self) -> bool:
        """Whether every command was sent and is over."""
        return not self._waiting and not any(self._queues.values())

    def read_all(self, client: str, broken: list[Violation]) -> None:
        """Read each key at each of its owners in the end. They must answer."""
        for key in sorted({op.key for op in self._case.ops}):
            for owner in self._world.owners(key):
                self._send(client, owner, [(b"GET", key)], lambda: None)
                self._world.run_until(lambda: not self._waiting)
                if isinstance(told := self.history[-1].told, ErrorReply):
                    text = f"once all is mended {owner} says {told.text}"
                    broken.append(Violation("heals", key, text))

    def judgement(self) -> Judgement:
        """The verdict on all replies."""
        return judge_commands(self.history, self._case.faults)

    def _next(self, client: str) -> None:
        if queue := self._queues[client]:
            timeline = self._world.timeline
            timeline.at(max(timeline.now + 1, START + tenths(queue[0].at_ms)), self._act, client)

    def _act(self, client: str) -> None:
        world, queue = self._world, self._queues[client]
        if world.timeline.now > START + tenths(self._case.lasts_ms):
            return queue.clear()  # it waited too often to send all that it wanted
        op = queue.popleft()
        # Mostly it goes to a member that works. Sometimes it goes to any node that listens.
        nodes: list[str] = [m.id for m in world.ring.members if world.serves(m.id)]
        if op.via % 8 == 0 or not nodes:
            nodes = [name for name, node in world.nodes.items() if node.up]
        if not nodes:
            return self._next(client)
        node = nodes[op.via // 8 % len(nodes)]
        return self._send(client, node, op.commands, lambda: self._next(client))

    def _send(
        self, client: str, node: str, commands: Sequence[Words], then: Callable[[], None]
    ) -> None:
        timeline = self._world.timeline
        invoked, left = timeline.now, deque(commands)

        def hear(told: Told) -> None:
            words, now = left.popleft(), timeline.now
            op = RedisOp(client=client, words=words, told=told, invoked=invoked, ended=now)
            self.history.append(op)
            word = told.text.split()[0].lower() if isinstance(told, ErrorReply) else "answered"
            self.outcomes[word] += 1
            if not left:
                self._waiting -= 1
                then()

        wire = self._wires.get((client, node))
        if wire is None or not wire.open:
            wire = self._wires[client, node] = self._world.node(node).door.connect()
        self._waiting += 1
        wire.send(commands, hear)


def judge_commands(
    history: Sequence[RedisOp], faults: Sequence[PlannedFault] = (), most: int = STEPS_MAX
) -> Judgement:
    """The verdict on all that Redis clients were told. The faults tell when clocks were wrong."""
    clocks = list(_wrong_clocks(faults))
    by_key: dict[bytes, list[RedisOp]] = {}
    for op in history:
        dated = replace(op, ends=window_of(op, clocks)) if op.words[0] == b"EXPIRE" else op
        by_key.setdefault(op.words[1], []).append(dated)
    violations, unjudged, lengths = [], [], []
    for key, ops in sorted(by_key.items()):
        try:
            wrong = unexplained(ops, most)
        except TooMuch:
            unjudged.append(f"the history of {key!r}, {len(ops)} commands, takes too long to judge")
            continue
        lengths.append(len(ops))
        if wrong is not None:
            violations.append(Violation("linearizable", key, _told(ops, wrong)))
    writes = Counter(op.fate for op in history if op.writes)
    if writes and not writes[Fate.OK]:
        unjudged.append("no write was acknowledged: there was nothing to keep")
    return Judgement(
        violations=violations,
        unjudged=unjudged,
        operations=len(history),
        acknowledged=writes[Fate.OK],
        indeterminate=writes[Fate.UNKNOWN],
        failed=sum(op.fate is not Fate.OK for op in history) - writes[Fate.UNKNOWN],
        lost=0,
        stale_reads=0,
        max_siblings=0,
        linearizable=None if unjudged and not violations else not violations,
        registers=len(lengths),
        shortest=min(lengths, default=0),
    )


def _wrong_clocks(faults: Sequence[PlannedFault]) -> Iterator[WrongClock]:
    """When clocks were wrong. Skews of one node that overlap add up."""
    skews = [fault for fault in faults if fault.kind == "skew"]
    for node in sorted({node for fault in skews for node in fault.nodes}):
        own = [(f.at_ms, f.at_ms + f.lasts_ms, f.amount) for f in skews if node in f.nodes]
        for since, until in pairwise(sorted({at for skew in own for at in skew[:2]})):
            if ahead := sum(amount for begins, ends, amount in own if begins <= since < ends):
                yield WrongClock(START + tenths(since), START + tenths(until), tenths(ahead))


def _told(ops: Sequence[RedisOp], wrong: RedisOp) -> str:
    near = [op for op in ops if op.invoked <= wrong.ended and op is not wrong][-TOLD_MAX:]
    return f"no order explains {_line(wrong)}. Before and beside it: {' | '.join(map(_line, near))}"


def _line(op: RedisOp) -> str:
    told = op.told.text[:60] if isinstance(op.told, ErrorReply) else repr(op.told)
    when = f"{millis(op.invoked - START)}..{millis(op.ended - START)} ms"
    return f"{op.client} {b' '.join(op.words).decode()} -> {told} at {when}"
