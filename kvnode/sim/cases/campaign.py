"""A campaign: one case run in a simulated world, from the first operation to the verdict.

Promises: the same case gives the same verdict and the same trace in any process. A run fails if the
store does not heal, or breaks an assertion of its own. Never: judges: `judge/check.py` does.

    safety: operations and faults ──► mend all ──► liveness: converge ──► a read of all owners ──► judge
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from kvnode.config import Settings
from kvnode.protocol.authors import TO_BE_NAMED, Name
from kvnode.protocol.messages import Condition, Failed, Got, Put, Written
from kvnode.protocol.types import ALL, Record
from kvnode.sim.cases import calm, variations
from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.cases.case import (
    DYNAMODB,
    GROUPS,
    MIXED,
    REDIS,
    TRANSACTIONS,
    Case,
    Kind,
    PlannedOp,
)
from kvnode.sim.cases.groups import GroupClients
from kvnode.sim.cases.redis import RedisClients
from kvnode.sim.cases.registers import judge_registers, shown
from kvnode.sim.cases.reshaping import Operators, Watch
from kvnode.sim.cases.sides import PartitionSide, sides
from kvnode.sim.cases.tables import TableClients, in_force, short_limits
from kvnode.sim.cases.transactions import TransactionClients
from kvnode.sim.cases.variations import SHORT_BALLOTS
from kvnode.sim.judge.check import Judgement, Violation, judge
from kvnode.sim.judge.linear import ANY
from kvnode.sim.judge.story import Replicas
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, millis, tenths
from kvnode.sim.world.ground import Ground, NativeClients
from kvnode.sim.world.timeline import Tell
from kvnode.sim.world.world import World

Library = Callable[[World], NativeClients]
"""Makes the native clients of a world."""

UNNAMED = Name(TO_BE_NAMED, 0)
JUDGE = "judge"
"""Name of the client that reads everything in the end."""
ENDS_WITHIN_MS = 5_000
"""Time limit of the last reads of registers."""
PAGE_BYTES = (48, 64, 96, 128, 160)
"""So small that the pages of collections split and merge all the time."""
HEALS_WITHIN_MS = 60_000
"""Once all is mended the store must converge within this time, by its own means: nobody orders a
repair."""


class CaseReport(Struct, frozen=True, kw_only=True):
    """How a run of a case ended."""

    seed: int
    judgement: Judgement
    outcomes: dict[str, int]
    """Outcome -> how many operations had it."""
    faults: dict[str, int]
    """Kind -> how many faults of it were carried out."""
    changes: dict[str, int] = {}
    """Kind -> how many changes of the cluster's shape were committed."""
    pairs: dict[str, int] = {}
    """Of the mixed workload: a pair of features -> how often the two met on one key."""
    variations: dict[str, int] = {}
    """How often each of `variations.py` has happened."""
    sides: list[PartitionSide] = []
    """Both sides of each partition."""
    healed_ms: int | None = None
    """Time from the moment all was mended until all owners held the same; null if they never did.
    """
    trace_hash: str | None = None
    events: int | None = None
    sim_ms: int | None = None
    """These three are known of simulated runs only."""

    @property
    def passed(self) -> bool:
        """Whether every promise was kept."""
        return self.judgement.passed

    @property
    def claims(self) -> set[str]:
        """The claims that were broken."""
        return {violation.claim for violation in self.judgement.violations}


class Clients:
    """The clients of a case. Each asks for one thing after another."""

    def __init__(self, ground: Ground, case: Case) -> None:
        self._ground = ground
        self._case = case
        self._ends = START + tenths(case.lasts_ms)
        self._queues: dict[str, deque[PlannedOp]] = {}
        self._seen: dict[tuple[str, bytes], Call] = {}
        """Client and key -> the call in which the client last saw the key. It informs one write."""
        self._last: dict[tuple[str, bytes], Call] = {}
        """Client and key -> the client's last answered call, in mode `strong`."""
        self.outcomes: Counter[str] = Counter()
        for op in case.ops:
            self._queues.setdefault(op.client, deque()).append(op)
        for client in self._queues:
            self._next(client)

    @property
    def done(self) -> bool:
        """Whether every operation was asked for and is over."""
        return not any(self._queues.values()) and not self._ground.asking.waiting

    def stop(self) -> None:
        """Ask for nothing more."""
        self._ends = self._ground.timeline.now - 1

    def _next(self, client: str) -> None:
        if queue := self._queues[client]:
            timeline = self._ground.timeline
            timeline.at(max(timeline.now + 1, START + tenths(queue[0].at_ms)), self._act, client)

    def _act(self, client: str) -> None:
        queue = self._queues[client]
        if self._ground.timeline.now > self._ends:
            return queue.clear()  # it waited too often to ask for all that it wanted
        planned = queue.popleft()
        if isinstance(self._ground, World):
            variations.begin_habits(self._ground, client.encode(), planned)
        call = self._ask(planned)
        call.on_done = lambda call: self._told(planned, call)
        return None

    def _ask(self, op: PlannedOp) -> Call:
        ground, load = self._ground, self._case.load
        via, mode = self._node(op), op.mode
        if op.kind is Kind.SCAN:
            return ground.scan(via, limit=1 + op.via % 20, client=op.client)
        if op.kind is Kind.GET:
            return ground.get(
                op.key, via, mode=mode, r=op.count, client=op.client, timeout_ms=load.timeout_ms
            )
        value = (
            f"{op.client}-{op.number}".ljust(load.value_bytes, ".").encode()
            if op.kind is Kind.PUT
            else None
        )
        if mode == "strong":
            return self._compare_and_set(op, via, value)
        seen = self._seen.pop((op.client, op.key), None) if op.informed else None
        context = seen.context if seen is not None else None
        alone = op.keeps_siblings and context is None
        return ground.put(
            op.key,
            value,
            via,
            mode=mode,
            w=op.count,
            context=context,
            client=op.client,
            siblings=alone,
            timeout_ms=load.timeout_ms,
            name=UNNAMED,
        )

    def _compare_and_set(self, op: PlannedOp, via: str, value: bytes | None) -> Call:
        """A put or delete in mode `strong`. Its condition is judged by what its client was shown
        last.
        """
        condition, context = Condition.NONE, None
        expects: bytes | None = ANY
        last = self._last.get((op.client, op.key))
        there = shown(last) if last is not None else None
        if op.condition == "absent":
            condition, expects = Condition.ABSENT, None
        elif op.condition == "match" and there is not None:
            condition, context, expects = Condition.MATCH, last, there
        call = self._ground.put(
            op.key,
            value,
            via,
            mode="strong",
            condition=condition,
            context=context,
            client=op.client,
            timeout_ms=self._case.load.timeout_ms,
            name=UNNAMED,
        )
        call.expects = expects
        return call

    def _node(self, op: PlannedOp) -> str:
        """The node for an operation, mostly one that is up; empty if the library chooses it."""
        if self._case.routes(op):
            return ""
        ground = self._ground
        via, names = op.via, ground.names
        name = names[via % len(names)]
        return name if ground.serves(name) else names[via // 64 % len(names)]

    def _told(self, op: PlannedOp, call: Call) -> None:
        told = call.result
        kind = type(told).__name__.lower()
        self.outcomes[told.error.name.lower() if isinstance(told, Failed) else kind] += 1
        if isinstance(told, Got | Written) and op.mode == "strong":
            self._last[op.client, op.key] = call
        elif isinstance(told, Got | Written) and op.kind is not Kind.SCAN:
            self._seen[op.client, op.key] = call
        self._next(op.client)


def world_of(case: Case, library: Library, tell: Tell | None = None) -> World:
    """The world of a case. With one seed in four, its nodes begin with the oldest protocol."""
    # A pending entry needs 52 bytes, so with the usual pages each would have its own.
    page_bytes = PAGE_BYTES[case.seed % len(PAGE_BYTES)] * (4 if case.load.speaks == GROUPS else 1)
    usual = Settings(repair_interval_ms=case.repair_interval_ms)
    if case.short_deadlines:
        usual = replace(usual, write_deadline_ms=variations.SHORT_GRACE.write_deadline_ms)
    settings = variations.SHORT_GRACE if case.reaps else usual
    world = World(
        case.seed,
        nodes=case.nodes,
        n=case.n,
        settings=replace(
            settings, page_bytes=page_bytes, request_memory_bytes=case.request_memory_bytes
        ),
        tell=tell,
        upgrading=upgrades(case),
        placement=case.placement,
    )
    world.native = library(world)
    return world


def heal(world: World, case: Case, breaker: Breaker, operators: Operators) -> int:
    """Mend all faults, and wait until the cluster is whole. Returns after how many ms it converged."""
    operators.stop()
    breaker.mend()
    mended = world.now_ms
    # Partitions move to a lost disk only once the writes that it had confirmed are over. A node
    # that the mending has just started knows neither of its loss yet, nor of the change.
    takers = [node.node.shaping.taking for node in world.nodes.values() if node.up]
    waits = any(taker.wait_ms for taker in takers) and not world.shaped
    waits |= bool(case.changes) and any(fault.kind == "wipe" for fault in case.faults)
    world.converge(HEALS_WITHIN_MS + waits * world.settings.write_deadline_ms)
    healed_ms = int(world.now_ms - mended)
    if case.load.mode == "strong":
        world.run_until(lambda: world.voting, HEALS_WITHIN_MS)
    return healed_ms


def run(case: Case, library: Library, tell: Tell | None = None) -> CaseReport:
    """Run a case from its beginning to the verdict."""
    tables = short_limits(calm=case.calm) | SHORT_BALLOTS if case.load.speaks == DYNAMODB else {}
    with in_force(tables | variations.limits_of(case)):
        return _run(case, world_of(case, library, tell))


def _run(case: Case, world: World) -> CaseReport:
    clients = _clients(world, case)
    breaker = Breaker(world, case.faults)
    operators, watch = Operators(world, case.changes), Watch(world, lost=case.disks_lost)
    broken: list[Violation] = []
    last_reads: dict[bytes, Record] = {}
    healed_ms: int | None = None
    try:
        world.run(case.lasts_ms)
        world.run_until(lambda: clients.done, within_ms=HEALS_WITHIN_MS)
        healed_ms = heal(world, case, breaker, operators)
        if case.load.mode == "strong":
            if isinstance(clients, Clients):
                read_registers(world, case, broken)
            else:
                clients.read_all(JUDGE, broken)
    except AssertionError as error:
        broken.append(broken_by(error))
    final = world.final()  # before the reads, which would mend what they find
    if not broken and case.load.mode != "strong":
        for key in sorted(final.keys() | {op.key for op in case.ops}):
            call = _read_all(world, key)
            if isinstance(call.result, Got):
                last_reads[key] = call.record
    if case.load.mode != "strong":
        broken += watch.found
    if case.calm and isinstance(clients, Clients):
        broken += [*calm.failed_calls(world.clients.calls), *calm.stale_values(world.clients.calls)]
    elif case.calm:
        broken += calm.failed_commands(clients.outcomes)
    report = conclude(
        case,
        world.clients.calls if isinstance(clients, Clients) else (),
        Ending(final, last_reads, broken),
        clients.outcomes,
        breaker.counts,
    )
    if not isinstance(clients, Clients):
        judgement = clients.judgement()
        judgement.violations[:0] = broken
        report = replace(report, judgement=judgement, sides=[])
    return replace(
        report,
        changes=dict(sorted(operators.counts.items())),
        variations=variations.happened(world, case),
        healed_ms=healed_ms,
        trace_hash=world.trace_hash(),
        events=world.timeline.happened,
        sim_ms=int(millis(world.timeline.now - START)),
    )


def upgrades(case: Case) -> bool:
    """Whether some nodes speak the oldest member protocol, which has no consumer groups."""
    return case.seed % 8 in (1, 7) and case.load.speaks != GROUPS


def _clients(
    world: World, case: Case
) -> Clients | RedisClients | TransactionClients | TableClients | GroupClients:
    assert case.load.speaks != MIXED, "the mixed workload has a run of its own: `mixed/run.py`"
    if case.load.speaks == DYNAMODB:
        one_id = case.seed % 3 == 0 and not upgrades(case)
        return TableClients(world, case.ops, one_id=one_id, calm=case.calm)
    if case.load.speaks == GROUPS:
        return GroupClients(world, case)
    if case.load.speaks == TRANSACTIONS:
        return TransactionClients(world, case)
    return RedisClients(world, case) if case.load.speaks == REDIS else Clients(world, case)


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
                    Violation("heals", key, f"once all is mended {owner} says {call.result}")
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
        judge_registers(calls)
        if case.load.mode == "strong"
        else judge(
            [op for call in calls for op in call.ops()],
            ending.final,
            ending.last_reads,
            disks_lost=case.disks_lost,
            asked=len(asked),
            silent=sum(
                isinstance(c.result, Failed | None) and not isinstance(c.ask, Put) for c in asked
            ),
        )
    )
    judgement.violations[:0] = ending.broken
    return CaseReport(
        seed=case.seed,
        judgement=judgement,
        outcomes=dict(sorted(outcomes.items())),
        faults=dict(sorted(faults.items())),
        sides=sides(case, asked),
    )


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


def broken_by(error: AssertionError) -> Violation:
    """The claim that an assertion belongs to: one of the store's own, or the world's that waited in
    vain.
    """
    waited = "converged" in str(error) or "never" in str(error)
    return Violation("heals" if waited else "invariants_hold", b"", str(error) or _where(error))


def _where(error: AssertionError) -> str:
    at = error.__traceback__
    assert at is not None
    while at.tb_next is not None:
        at = at.tb_next
    return f"an assertion failed in {at.tb_frame.f_code.co_qualname}, line {at.tb_lineno}"
