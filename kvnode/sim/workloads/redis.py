"""Redis clients in a case: what they send, how they send it, and the verdict on their replies.

Promises: the verdict rests on the bytes that clients were sent. A client waits for as long as its
connection lasts, so a command that is never answered fails the run. Never: sends a command twice, or
searches for an order itself: `judge/search.py` does.

Commands that come evenly would hardly ever meet, so several clients go for one key at one moment.
Some keys last for the whole run. Others are new every second, because a register that nobody has
written yet takes other ways through a proposer. A key holds either numbers or texts.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise
from random import Random

from msgspec.structs import replace

from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.case import Case, Load, PlannedFault, PlannedOp, packet_op
from kvnode.sim.judge.check import NOTHING_WRITTEN, Judgement, Violation, combined
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.redis import Words, WrongClock
from kvnode.sim.judge.search import STEPS_MAX
from kvnode.sim.judge.transactions import Transaction, with_window
from kvnode.sim.workloads.base import ClosedLoop, RunContext, Workload
from kvnode.sim.workloads.features import Feature
from kvnode.sim.workloads.history import PacketSender, judge_history, unexplained
from kvnode.sim.workloads.shared.plan import database_of, with_shared_ops
from kvnode.sim.world.clock import START, tenths
from kvnode.sim.world.wires import GuestWire

SHARES = {"get": 28, "add": 40, "set": 6, "set nx": 9, "getdel": 8, "expire": 9}
"""Per cent of the commands. To add is INCR for a number and APPEND for a text."""
CROWDS = (1, 2, 3, 3)
"""How many clients go for a key at once."""
PIPELINES = (1, 1, 1, 1, 2, 4)
"""How many commands a client sends at once."""
KEYS_MAX = 20
"""Most keys that last. With more, their histories would be short."""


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
            ops.append(packet_op(rng, at_ms, f"c{client}", key, *commands))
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


def _shared_command(rng: Random, key: bytes, value: bytes) -> Words:
    return rng.choice(((b"INCR", key), (b"SET", key, value, b"NX"), (b"PEXPIRE", key, b"60")))


class RedisClients(Workload):
    """Each client keeps its connections, and sends a packet once its last one is answered."""

    name = "redis"
    chance = 0.3
    features = (Feature.COMMAND,)
    uses_database_0 = True

    @classmethod
    def plan(cls, case: Case) -> Case:
        return with_shared_ops(cls.with_ops(case, plan_commands), cls.name, _shared_command)

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._wires: dict[tuple[str, str], GuestWire] = {}
        """Client and node -> their connection."""
        self._packets = PacketSender(self.world)
        self.replies = self._packets.outcomes
        self.keys = sorted({op.key for op in self.ops})
        self._loop = ClosedLoop(self.world.timeline, self.ops, self.case.lasts_ms, self._act)

    @property
    def done(self) -> bool:
        return not self._packets.waiting.total() and self._loop.done

    def share(self, op: PlannedOp, node: NodeId) -> None:
        run, db = self.run, database_of(op.key)
        written = [stored_key(db, key) for name, key, *_ in op.commands if name != b"GET"]
        end = run.meetings.begin(Feature.COMMAND, written)
        run.packets.converse(f"c{op.number}", op.key, run.connect(node, db), op.commands, end)

    def check(self) -> None:
        """Read each key at each of its owners. They must answer."""
        for key in self.keys:
            for owner in self.world.owners(key):
                wire = self._wire("checker", owner)
                self.run.violations += self._packets.last_request(key, wire, (b"GET", key))

    def judgement(self) -> Judgement:
        case = self.case
        return judge_commands(self._packets.histories, case.faults, needs_writes=not case.mixed)

    def _act(self, op: PlannedOp) -> None:
        world, client = self.world, op.client
        go_on = partial(self._loop.go_on, client)
        # Mostly it goes to a member that works. Sometimes it goes to any node that listens.
        nodes: list[str] = [m.id for m in world.ring.members if world.serves(m.id)]
        if op.via % 8 == 0 or not nodes:
            nodes = [name for name, node in world.nodes.items() if node.up]
        if not nodes:
            return go_on()
        wire = self._wire(client, nodes[op.via // 8 % len(nodes)])
        return self._packets.converse(client, op.key, wire, op.commands, go_on)

    def _wire(self, client: str, node: str) -> GuestWire:
        wire = self._wires.get((client, node))
        if wire is None or not wire.open:
            wire = self._wires[client, node] = self.world.node(node).door.connect()
        return wire


def judge_commands(
    histories: Mapping[bytes, Sequence[Transaction]],
    faults: Sequence[PlannedFault] = (),
    most: int = STEPS_MAX,
    *,
    needs_writes: bool = True,
) -> Judgement:
    """The verdict on the commands of each key. The faults tell when clocks were wrong."""
    clocks = list(_wrong_clocks(faults))

    def violations(key: bytes) -> Iterator[Violation]:
        dated: dict[Transaction | None, Transaction] = {}
        for command in histories[key]:
            dated[command] = replace(
                with_window(command, clocks), follows=dated.get(command.follows)
            )
        if text := unexplained(list(dated.values()), most):
            yield Violation("linearizable", key, text)

    parts = [judge_history(key, histories[key], violations(key)) for key in sorted(histories)]
    fates = {t.fate for history in histories.values() for t in history if t.writes}
    if needs_writes and fates and Fate.OK not in fates:
        parts.append(Judgement(unjudged=[NOTHING_WRITTEN]))
    return combined(parts)


def _wrong_clocks(faults: Sequence[PlannedFault]) -> Iterator[WrongClock]:
    """When clocks were wrong. Skews of one node that overlap add up."""
    skews = [fault for fault in faults if fault.kind == "skew"]
    for node in sorted({node for fault in skews for node in fault.nodes}):
        own = [(f.at_ms, f.at_ms + f.lasts_ms, f.amount) for f in skews if node in f.nodes]
        for since, until in pairwise(sorted({at for skew in own for at in skew[:2]})):
            if ahead := sum(amount for begins, ends, amount in own if begins <= since < ends):
                yield WrongClock(START + tenths(since), START + tenths(until), tenths(ahead))
