"""Keys that change their mode: clients that name none, conversions, and the verdict on both.

Promises: each answer says in which mode it was given, and is judged by the promises of that mode.
Never: judges all that mode `eventual` promises: the case of `campaign.py` does.

    linearizable    all answers in mode `strong`, to whatever request, fit into one order
    no_lost_write   a value that was acknowledged in mode `eventual` is there in the end, unless a write
                    in that mode may have come after it, or a conversion has read it
    strays_named    a scan for strays names exactly the strong keys that have such values
    mode_followed   where nothing breaks, a key that was strong once is served in that mode ever after,
                    and no get finds nothing in the middle of a conversion
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from copy import copy
from random import Random

from msgspec.structs import replace

from kvnode.config import SCAN_PAGE_MAX
from kvnode.protocol.messages import Condition, Failed, Get, Got, Put, Scan, Scanned, Written
from kvnode.protocol.types import ALL, DEFAULT, EVENTUAL, MODES, QUORUM, STRONG
from kvnode.sim.cases.case import Case, Kind, Load, PlannedOp
from kvnode.sim.cases.registers import judge_registers, shown
from kvnode.sim.judge.check import Judgement, Violation
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, tenths
from kvnode.sim.world.world import World

BURST = 12
"""Operations on one key, within `BURST_MS`."""
BURST_MS = (60, 400, 2_000)
CONVERT = "convert"
LASTING = b"lasting"
"""How the keys begin that nobody deletes."""
TIMEOUT_MS = 2_000


def plan_modes(rng: Random, load: Load, lasts_ms: int) -> tuple[PlannedOp, ...]:
    """The operations of a run, ordered by time. Their mode is for a key that has none yet."""
    planned = []
    for begins in range(0, lasts_ms, max(1, BURST * 1000 // load.rate)):
        key, takes_ms = rng.choice((LASTING, b"key")) + b"%d" % begins, rng.choice(BURST_MS)
        weights = (6, 5, 0 if key.startswith(LASTING) else 2)
        planned += [
            PlannedOp(
                number=0,
                at_ms=begins + rng.randrange(takes_ms),
                client=f"c{rng.randrange(load.clients)}",
                kind=rng.choices((Kind.GET, Kind.PUT, Kind.DELETE), weights)[0],
                key=key,
                mode=rng.choice(("eventual", "eventual", "strong")),
                condition="" if rng.randrange(BURST) else CONVERT,
                via=rng.getrandbits(30),
            )
            for _ in range(BURST)
        ]
    in_time = sorted((op for op in planned if op.at_ms < lasts_ms), key=lambda op: op.at_ms)
    return tuple(replace(op, number=number) for number, op in enumerate(in_time))


class ModeClients:
    """The clients of a case: native ones, and those of front doors, which begin in mode `strong`."""

    def __init__(self, world: World, case: Case) -> None:
        self._world = world
        self._calm = not (case.faults or case.changes)
        self._planned = len(case.ops)
        self._calls: dict[bytes, list[Call]] = {}
        """Key -> the requests about it."""
        self._left: dict[bytes, list[bytes]] = {}
        """Key -> its values of mode `eventual` in the end."""
        self.outcomes: Counter[str] = Counter()
        for op in case.ops:
            world.timeline.at(START + tenths(op.at_ms), self._act, op)

    @property
    def done(self) -> bool:
        """Whether every operation was asked for and is over."""
        return not self._planned and not self._world.clients.waiting

    def _act(self, op: PlannedOp) -> None:
        self._planned -= 1
        members = [m.id for m in self._world.ring.members if self._world.serves(m.id)]
        if not members:
            return
        node, mode = members[op.via % len(members)], MODES[op.mode]
        value = b"v%d" % op.number if op.kind is Kind.PUT else None
        put = Put(0, op.key, value, DEFAULT, mode, TIMEOUT_MS, follow=True)
        if op.condition == CONVERT:
            self._convert(op.key, node)
        elif op.kind is Kind.GET:
            self._ask(node, Get(0, op.key, DEFAULT, mode, TIMEOUT_MS, follow=True))
        elif mode == STRONG:
            self._ask(node, put)
        else:
            name = self._world.name(op.key, op.client)
            self._ask(node, replace(put, author=name.author, number=name.number))

    def _ask(self, node: str, ask: Get | Put, then: Callable[[Call], object] = id) -> Call:
        """Send a request. `then` is called if it succeeds."""

        def on_done(call: Call) -> None:
            told = call.result
            self.outcomes[_mode_of(call) or "failed"] += 1
            if isinstance(told, Got | Written):
                then(call)

        clients = self._world.clients
        ask = replace(ask, rid=clients.next_number())
        call = clients.call(b"c%d" % (ask.rid % 8), self._world.node(node).name, ask)
        call.on_done = on_done
        self._calls.setdefault(ask.key, []).append(call)
        return call

    def _convert(self, key: bytes, node: str) -> None:
        """The steps of `kvctl convert --keep eventual`."""

        def read(versions: Call) -> None:
            if versions.values:
                get = Get(0, key, DEFAULT, STRONG, TIMEOUT_MS)
                self._ask(node, get, lambda register: write(versions, register))

        def write(versions: Call, register: Call) -> None:
            seen, gone = register.context.token, versions.context.token
            value = b"%b@%d" % (versions.values[-1], register.ask.rid)  # no two writes are equal
            put = Put(0, key, value, DEFAULT, STRONG, TIMEOUT_MS, seen, Condition.MATCH, force=True)
            delete = Put(0, key, None, ALL, QUORUM, TIMEOUT_MS, gone, force=True)
            self._ask(node, put, lambda _: self._ask(node, delete)).expects = shown(register)

        self._ask(node, _versions_get(key), read)

    def read_all(self, client: str, broken: list[Violation]) -> None:
        """Read both sides of each key in the end, and scan for strays. All of it must be answered."""
        world, strays = self._world, []
        for key in list(self._calls):
            owner = world.owners(key)[0]
            plain = Get(0, key, DEFAULT, EVENTUAL, TIMEOUT_MS, follow=True)
            reads = [world.wait(self._ask(owner, ask)) for ask in (_versions_get(key), plain)]
            if not all(isinstance(read.result, Got) for read in reads):
                text = f"once all is mended {owner} says {[read.result for read in reads]}"
                broken.append(Violation("heals", key, text))
                return
            self._left[key] = reads[0].values
            self._calls[key].remove(reads[0])
            strays += [key] * (bool(reads[0].values) and _mode_of(reads[1]) == "strong")
        scan = Scan(
            world.clients.next_number(), b"", b"", SCAN_PAGE_MAX, 1, TIMEOUT_MS, strays=True
        )
        page = world.ask(world.ring.members[0].id, scan)
        self.outcomes["strays"] = len(strays)
        if not isinstance(page, Scanned) or (list(page.strays) != sorted(strays) and not page.more):
            broken.append(Violation("strays_named", b"", f"{sorted(strays)} have some: {page}"))

    def judgement(self) -> Judgement:
        """The verdict on all that was answered."""
        every = [call for calls in self._calls.values() for call in calls]
        judged = judge_registers([twin for call in every if (twin := _as_strong(call))])
        for key, left in self._left.items():
            calls = self._calls[key]
            judged.violations.extend(Violation("no_lost_write", key, t) for t in _lost(calls, left))
            if self._calm:
                judged.violations.extend(Violation("mode_followed", key, t) for t in _astray(calls))
        acknowledged = sum(isinstance(call.result, Written) for call in every)
        unjudged = [why for why in judged.unjudged if "acknowledged" not in why or not acknowledged]
        verdict = (
            None if unjudged else not any(v.claim == "linearizable" for v in judged.violations)
        )
        return replace(
            judged,
            operations=len(every),
            acknowledged=acknowledged,
            indeterminate=sum(isinstance(c.ask, Put) and _unsure(c) for c in every),
            unjudged=unjudged,
            linearizable=verdict,
        )


def _versions_get(key: bytes) -> Get:
    return Get(0, key, ALL, QUORUM, TIMEOUT_MS, force=True)


def _mode_of(call: Call) -> str:
    """The mode in which a request was answered; empty if it was not."""
    told, ask = call.result, call.ask
    if not isinstance(told, Got | Written) or isinstance(ask, Scan):
        return ""
    return "strong" if told.register or (ask.mode == STRONG and not ask.follow) else "eventual"


def _unsure(call: Call) -> bool:
    told = call.result
    return told is None or (isinstance(told, Failed) and told.maybe_applied)


def _as_strong(call: Call) -> Call | None:
    """A call as the checker of registers takes it; None if it cannot have touched the register."""
    ask = call.ask
    if isinstance(ask, Scan) or not (ask.follow or ask.mode == STRONG):
        return None
    twin = copy(call)
    twin.ask = replace(ask, mode=STRONG)
    if _mode_of(call) == "strong" or (isinstance(ask, Put) and _unsure(call)):
        return twin
    if isinstance(ask, Put) and ask.author and _mode_of(call) == "eventual":
        twin.result = None  # a node that forwarded it may have asked two owners
        return twin
    return None


def _lost(calls: Sequence[Call], left: list[bytes]) -> Iterator[str]:
    """The values that were acknowledged in mode `eventual`, and are gone without a reason."""
    writes = [
        call
        for call in calls
        if isinstance(call.ask, Put) and call.ask.follow
        if _mode_of(call) == "eventual" or _unsure(call)
    ]
    read = {v for c in calls if isinstance(c.result, Got) and _forces(c) for v in c.values}
    for call in writes:
        value = shown(call)
        if _unsure(call) or value is None or value in left or value in read:
            continue
        others = (other for other in writes if other is not call)
        if not any(_unsure(other) or (other.replied or 0) >= call.invoked for other in others):
            yield f"{value!r} was acknowledged in mode eventual, and is gone; there are {left}"


def _forces(call: Call) -> bool:
    return not isinstance(call.ask, Scan) and call.ask.force


def _astray(calls: Sequence[Call]) -> Iterator[str]:
    """The requests that were not served as their key's mode says, although nothing was broken."""
    for call in calls:
        ask = call.ask
        if isinstance(ask, Scan) or not ask.follow or not ask.key.startswith(LASTING):
            continue
        before = [c for c in calls if isinstance(c.result, Written) and c.replied < call.invoked]  # type: ignore[operator]
        if _mode_of(call) != "strong" and any(_mode_of(c) == "strong" for c in before):
            yield f"the key is strong, and {ask} ended with {call.result}"
        elif before and isinstance(call.result, Got) and not call.values:
            yield f"the key has a value, and {ask} found none"
