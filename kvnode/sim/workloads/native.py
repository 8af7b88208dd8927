"""Native clients: gets, puts, deletes and scans through the client library, on simulated or real nodes.

On keys of their own they are checked for all that their mode promises (`judge/check.py`,
`cases/registers.py`). On shared keys they read a key, and write it with the context of that read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from random import Random
from typing import ClassVar, NamedTuple

from msgspec.structs import replace

from kvnode.protocol.authors import TO_BE_NAMED, Name
from kvnode.protocol.messages import Condition, Failed, Get, Got, Put, Scan, Written
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.types import ALL, DEFAULT, MODES, STRONG, NodeId, Record
from kvnode.sim.cases import calm, variations
from kvnode.sim.cases.breaker import LOST_PREFIX
from kvnode.sim.cases.case import NATIVE, RANDOM_NODE, Case, Kind, Load, PlannedOp, plan
from kvnode.sim.cases.registers import judge_registers, shown
from kvnode.sim.cases.report import CaseReport
from kvnode.sim.cases.reshaping import Watch
from kvnode.sim.cases.sides import sides
from kvnode.sim.judge.check import Judgement, Violation, judge
from kvnode.sim.judge.story import Replicas
from kvnode.sim.workloads.base import ClosedLoop, RunContext, Workload
from kvnode.sim.workloads.features import Feature
from kvnode.sim.workloads.shared.clients import TIMEOUT_MS
from kvnode.sim.workloads.shared.plan import database_of, with_shared_ops
from kvnode.sim.world.clients import Call
from kvnode.sim.world.ground import Ground
from kvnode.sim.world.world import World

UNNAMED = Name(TO_BE_NAMED, 0)
JUDGE = "judge"
"""Name of the client that reads everything in the end."""
ENDS_WITHIN_MS = 5_000
"""Time limit of the last reads of registers."""


class Clients(ClosedLoop):
    """The native clients of a case."""

    def __init__(self, ground: Ground, case: Case, prefix: bytes = b"") -> None:
        """`prefix` is that of their scans."""
        super().__init__(ground.timeline, case.ops, case.lasts_ms, self._perform)
        self._prefix = prefix
        self._ground = ground
        self._case = case
        self._seen: dict[tuple[str, bytes], Call] = {}
        """Client and key -> the call in which the client last saw the key."""
        self.outcomes: Counter[str] = Counter()

    def _perform(self, op: PlannedOp) -> None:
        if isinstance(self._ground, World):
            variations.begin_habits(self._ground, op.client.encode(), op)
        self._ask(op).on_done = partial(self._told, op)

    def _ask(self, op: PlannedOp) -> Call:
        ground, load = self._ground, self._case.load
        via, mode = self._node(op), op.mode
        if op.kind is Kind.SCAN:
            return ground.scan(via, prefix=self._prefix, limit=1 + op.via % 20, client=op.client)
        if op.kind is Kind.GET:
            return ground.get(
                op.key, via, mode=mode, r=op.count, client=op.client, timeout_ms=load.timeout_ms
            )
        value = (
            f"{op.client}-{op.number}".ljust(load.value_bytes, ".").encode()
            if op.kind is Kind.PUT
            else None
        )
        # In mode `strong` a condition expects what the client saw last. A context informs one write.
        condition, seen = Condition.NONE, None
        last = self._seen.get((op.client, op.key))
        if mode != "strong" and op.informed:
            seen = self._seen.pop((op.client, op.key), None)
        elif op.condition == "absent":
            condition = Condition.ABSENT
        elif op.condition == "match" and last and shown(last) is not None:
            condition, seen = Condition.MATCH, last
        call = ground.put(
            op.key,
            value,
            via,
            mode=mode,
            w=op.count,
            condition=condition,
            context=seen,
            client=op.client,
            siblings=op.keeps_siblings and seen is None,
            timeout_ms=load.timeout_ms,
            name=UNNAMED,
        )
        if condition:
            call.expects = shown(seen) if seen else None
        return call

    def _node(self, op: PlannedOp) -> str:
        """The node for an operation; empty if the library chooses it."""
        if self._case.routes(op):
            return ""
        ground = self._ground
        via, names = op.via, ground.names
        name = names[via % len(names)]
        if self._case.load.via == RANDOM_NODE or ground.serves(name):
            return name
        return names[via // 64 % len(names)]

    def _told(self, op: PlannedOp, call: Call) -> None:
        told = call.result
        kind = type(told).__name__.lower()
        self.outcomes[told.error.name.lower() if isinstance(told, Failed) else kind] += 1
        if isinstance(told, Got | Written):
            self._seen[op.client, op.key] = call
        self.go_on(op.client)


def read_registers(ground: Ground, case: Case, broken: list[Violation]) -> None:
    """Have each owner read each register in the end. It must answer, and its answer becomes part of
    the history.
    """
    for key in sorted({op.key for op in case.ops}):
        for owner in ground.owners(key):
            call = ground.get(key, owner, mode="strong", timeout_ms=ENDS_WITHIN_MS, client=JUDGE)
            ground.wait(call)
            if not isinstance(call.result, Got):
                broken.append(
                    Violation(
                        "heals", key, f"after the faults have ended, {owner} answers {call.result}"
                    )
                )


class Ending(NamedTuple):
    """What was found once the cluster was quiet."""

    final: Mapping[bytes, Replicas]
    last_reads: Mapping[bytes, Record]
    broken: list[Violation]
    """Violations on the way there."""


def conclude(
    case: Case, calls: Sequence[Call], ending: Ending, outcomes: Counter[str], faults: Counter[str]
) -> CaseReport:
    """The verdict on a run, simulated or not."""
    asked = [call for call in calls if call.client != JUDGE.encode()]
    judgement = (
        judge_registers(calls, needs_writes=not case.mixed)
        if case.load.mode == "strong"
        else judge(
            [op for call in calls for op in call.ops()],
            ending.final,
            ending.last_reads,
            disks_lost=case.disks_lost,
            needs_writes=not case.mixed,
            asked=len(asked),
            silent=sum(
                isinstance(c.result, Failed | None) and not isinstance(c.ask, Put) for c in asked
            ),
        )
    )
    judgement.violations[:0] = ending.broken
    gets = [call for call in asked if isinstance(call.result, Got)]
    puts = [call for call in asked if isinstance(call.result, Written)]
    judgement = replace(judgement, reads=len(gets), get_ms=_mean_ms(gets), put_ms=_mean_ms(puts))
    return CaseReport(
        seed=case.seed,
        judgement=judgement,
        outcomes=dict(sorted(outcomes.items())),
        faults=dict(sorted(faults.items())),
        sides=sides(case, asked),
    )


def _mean_ms(calls: Sequence[Call]) -> float | None:
    waits = [call.replied - call.invoked for call in calls if call.replied is not None]
    return round(sum(waits) / len(waits) / 10, 1) if waits else None


class NativeWorkload(Workload):
    """Alone they use the mode of the case, and beside others one of `modes`."""

    name = NATIVE
    chance = 0.3
    features = (Feature.CONTEXT,)
    uses_database_0 = True
    modes: ClassVar[tuple[str, ...]] = ("eventual", "quorum")

    @classmethod
    def plan(cls, case: Case) -> Case:
        def draw(rng: Random, load: Load, lasts_ms: int) -> tuple[PlannedOp, ...]:
            ops = plan(rng, replace(load, mode=rng.choice(cls.modes)), lasts_ms)
            prefix = cls.name.encode()
            return tuple(
                replace(op, key=prefix + op.key, client=cls.name + op.client) for op in ops
            )

        case = cls.with_ops(case, draw if case.mixed else plan)
        return with_shared_ops(case, cls.name, lambda _, *pair: (b"SET", *pair), cls.modes[0])

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._prefix = b""
        if self.case.mixed:
            self._prefix = self.name.encode()
            load = replace(self.case.load, mode=self.modes[0], value_bytes=0, timeout_ms=TIMEOUT_MS)
            self.case = replace(self.case, ops=tuple(self.ops), load=load)
        self.keys = sorted({op.key for op in self.ops})
        self._clients = Clients(self.world, self.case, self._prefix)
        self._ending: Ending | None = None
        self._copies: Watch | None = None
        if self.case.load.mode != "strong":
            self._copies = Watch(self.world, lost=self.case.disks_lost, prefix=self._prefix)

    @property
    def done(self) -> bool:
        return self._clients.done

    def share(self, op: PlannedOp, node: NodeId) -> None:
        (_, key, *values), db, mode = op.commands[0], database_of(op.key), MODES[op.mode]

        def send(request: Get | Put, then: Callable[[Call], None]) -> Call:
            via = NodeId("") if self.case.routes(op) else node
            call = self.run.call(via, request, b"%b%d" % (self._prefix, op.number))
            call.on_done = then
            self.run.records[op.key].calls.append(call)
            return call

        def write(read: Call) -> None:
            if not (values and isinstance(read.result, Got)):
                return
            end = self.run.meetings.begin(self.features[0], [stored_key(db, key)])
            put = Put(0, key, values[0], DEFAULT, mode, TIMEOUT_MS, author=TO_BE_NAMED, db=db)
            if read.values:
                put = replace(put, context=read.context.token)
            if mode == STRONG:
                put = replace(put, condition=Condition.MATCH if read.values else Condition.ABSENT)
            call = send(replace(put, follow=mode != STRONG), end)
            if put.condition == Condition.ABSENT or (read.values and read.result.register):
                call.expects = shown(read)

        send(Get(0, key, DEFAULT, mode, TIMEOUT_MS, follow=True, db=db), write)

    def _on_disks(self) -> Ending:
        final = self.world.final()
        own = [k for k in final if k.startswith(self._prefix) and not k.startswith(LOST_PREFIX)]
        return Ending({key: final[key] for key in own}, {}, [])

    def settle(self) -> None:
        self._ending = self._on_disks()  # before the reads, which would repair what they find

    def check(self) -> None:
        if self._copies is None:
            read_registers(self.world, self.case, self.run.violations)
            return
        assert self._ending is not None
        calls = {
            key: _read_all(self.world, key) for key in sorted({*self._ending.final, *self.keys})
        }
        reads = {key: call.record for key, call in calls.items() if isinstance(call.result, Got)}
        self._ending = self._ending._replace(last_reads=reads)
        self._copies.stopped = True

    def judgement(self) -> Judgement:
        calls = [
            call
            for call in self.world.clients.calls
            if (call.ask.prefix if isinstance(call.ask, Scan) else call.ask.key).startswith(
                self._prefix
            )
        ]
        ending = self._ending or self._on_disks()
        if self._copies:
            ending.broken.extend(self._copies.found)
        if self.case.calm:
            ending.broken.extend((*calm.failed_calls(calls), *calm.stale_values(calls)))
        self.run.outcomes.update(self._clients.outcomes)
        return conclude(self.case, calls, ending, Counter(), Counter()).judgement


class RegisterWorkload(NativeWorkload):
    """Native clients in mode `strong`, whose writes have conditions."""

    name = "registers"
    features = (Feature.CONDITION,)
    modes = ("strong",)


def _read_all(world: World, key: bytes) -> Call:
    """Read a key from all its owners. An owner that has just returned is avoided for a moment, so
    this is repeated until all answer.
    """
    end = world.now_ms + 2 * world.settings.avoid_ms
    while True:
        call = world.wait(world.get(key, world.owners(key)[0], r=ALL, client=JUDGE))
        if isinstance(call.result, Got) or world.now_ms > end:
            return call
        world.run(100)
