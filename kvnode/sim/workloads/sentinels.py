"""Clients of the Sentinel port, and the check of what it names (`judge/naming.py`).

Promises: in a run with this workload all nodes have the port, or in one seed of four only some. Each
port has a subscriber, and one client counts at whichever node it is sent to. Never: joins `--clients any`:
the port changes the heartbeats, and with them all that a seed does.

    switches_are_published   the last `+switch-master` that a subscriber has got names the present node
    counts_once              the count lies between the increments that were acknowledged, and all
"""

from __future__ import annotations

from collections import Counter
from functools import partial
from itertools import permutations
from typing import Any

from kvnode import config
from kvnode.protocol.liveness import Fitness
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.case import SENTINEL
from kvnode.sim.judge.check import Judgement, Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.naming import SETTLES_MS, ClusterState, NamingChecker
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.workloads.base import RunContext, Workload, fate_of
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.disk import SimDisk
from kvnode.sim.world.machine import SimNode
from kvnode.sim.world.wires import GuestWire
from kvnode.sim.world.world import World

LOOKS_EACH_MS, COUNTS_EACH_MS = 50, 250
KEY = b"sentinel:count"


def has_port(seed: int, node: NodeId) -> bool:
    """Whether a node of this seed has the Sentinel port."""
    return bool(seed % 4) or derive(seed, f"sentinel port {node}").random() < 0.6


def state_of(world: World) -> ClusterState:
    """The truth about the members of the newest ring."""
    members = [member.id for member in world.ring.members]
    running = {name: world.node(name) for name in members if world.serves(name)}
    pairs = list(permutations(running, 2))
    links = frozenset(
        (a, b) for a, b in pairs if not (world.network.is_cut(a, b) or world.network.is_cut(b, a))
    )
    ports = frozenset(name for name, machine in running.items() if machine.naming is not None)
    may_be_bridged = len(links) < len(pairs) and len(ports) < len(running)
    slow = {name for name, machine in running.items() if machine.disk.commit != SimDisk.COMMIT}
    same_ring = all(machine.local.routes.members == tuple(members) for machine in running.values())
    return ClusterState(
        members=len(members),
        running={name: (m.boot, m.disk.disk_id, _fitness(m)) for name, m in running.items()},
        ports=ports,
        links=links,
        hampered=frozenset(slow | {a for a, b in pairs if (a, b) not in links}),
        is_clear=same_ring and not (may_be_bridged or world.network.weather),
    )


def _fitness(machine: SimNode) -> Fitness:
    local = machine.local
    if local.standing.refusal or machine.is_stopping:
        return Fitness.UNFIT
    is_last_resort = machine.disk.fullness or machine.name in local.routes.leaving
    return Fitness.LAST_RESORT if is_last_resort else Fitness.FIT


def names_in(world: World) -> dict[NodeId, NodeId | None]:
    """Whom each running member with the port names. One that resumes says nothing before its first turn."""
    machines = [world.node(member.id) for member in world.ring.members if world.serves(member.id)]
    return {
        machine.name: named.node if (named := machine.naming.named) else None
        for machine in machines
        if machine.naming is not None and world.now_ms - machine.local.now < config.FRONT_TIMEOUT_MS
    }


class SentinelClients(Workload):
    """Looks at the names twenty times a second, until the cluster has healed."""

    name = SENTINEL
    chance = 0.0
    uses_database_0 = True

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._checker = NamingChecker()
        self._found: dict[str, Violation] = {}
        """The first violation of each claim."""
        self._first_names: dict[NodeId, NodeId] = {}
        self._subscribers: dict[NodeId, GuestWire] = {}
        self._announced: dict[GuestWire, NodeId] = {}
        """Subscriber -> the node that it takes for the named one."""
        self._fates: Counter[Fate] = Counter()
        self._wire: GuestWire | None = None
        self._is_over = False
        self._look()
        for at_ms in range(SETTLES_MS // 2, self.case.lasts_ms, COUNTS_EACH_MS):
            self.after(at_ms, self._count)

    def _look(self) -> None:
        if self._is_over:
            return
        world, names, judged = self.world, names_in(self.world), self._checker.judged
        found = list(self._checker.observe(world.now_ms, state_of(world), names))
        for node, named in names.items():
            if self.case.calm and self._first_names.get(node, named) != named:
                text = f"in a calm run {node} names {self._first_names[node]}, and then {named}"
                found.append(Violation("name_is_kept", node.encode(), text))
            if named is None:
                continue
            self._first_names.setdefault(node, named)
            announced = self._announced[self._subscriber_at(node, named)]
            if self._checker.judged > judged and announced != named:
                text = f"{node} names {named}, and its subscriber was last told of {announced}"
                found.append(Violation("switches_are_published", node.encode(), text))
        for violation in found:
            if self._found.setdefault(violation.claim, violation) is violation:
                self.run.violations.append(violation)
        world.timeline.after(tenths(LOOKS_EACH_MS), self._look)

    def _subscriber_at(self, node: NodeId, named: NodeId) -> GuestWire:
        wire = self._subscribers.get(node)
        if wire is None or not wire.open:
            wire = self._subscribers[node] = self.world.node(node).door.connect_sentinel()
            self._announced[wire] = named
            commands = [self._question, (b"PSUBSCRIBE", b"+switch-*")]
            wire.send(commands, partial(self._on_first_address, wire), whole=True)
            wire.on_message = partial(self._on_message, wire)
        return wire

    @property
    def _question(self) -> tuple[bytes, ...]:
        return b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", self.world.settings.sentinel_master.encode()

    def _on_first_address(self, wire: GuestWire, reply: object) -> None:
        if isinstance(reply, list) and reply[0] != b"psubscribe":
            self._announced[wire] = NodeId(reply[0].decode())

    def _on_message(self, wire: GuestWire, message: list[bytes] | ErrorReply) -> None:
        if isinstance(message, list):
            self._announced[wire] = NodeId(message[-1].split()[3].decode())
            self.world.happened["switches of the named node"] += 1

    # ---- a client that asks again only when its connection breaks --------------------------

    def _count(self) -> None:
        if self._wire is not None and self._wire.open:
            self.pending += 1
            self._wire.send([(b"INCR", KEY)], self._on_counted)
        elif sentinels := list(names_in(self.world)):
            wire = self.world.node(self.rng.choice(sentinels)).door.connect_sentinel()
            wire.send([self._question], partial(self._on_address, wire))

    def _on_address(self, asked: GuestWire, reply: Any) -> None:
        if asked.open:
            asked.leave()
        if isinstance(reply, list) and (machine := self.world.node(reply[0].decode())).up:
            self._wire = machine.door.connect()

    def _on_counted(self, reply: object) -> None:
        self.pending -= 1
        self._fates[fate_of(reply, may_fail=not self.case.calm)] += 1
        if not isinstance(reply, ErrorReply):
            self.replies["answered"] += 1

    def settle(self) -> None:
        judged = self._checker.judged
        if not self.world.poll(lambda: self._checker.judged > judged, LOOKS_EACH_MS):
            self.fail("names_agree", b"", "the cluster has healed, and its state does not settle")
        self._is_over = True

    def judgement(self) -> Judgement:
        fates = self._fates
        return Judgement(
            operations=fates.total(),
            acknowledged=fates[Fate.OK],
            indeterminate=fates[Fate.UNKNOWN],
            failed=fates[Fate.FAILED],
        )

    def check(self) -> None:
        count = self.request(0, (b"GET", KEY))
        if isinstance(count, ErrorReply) or self.run.was_flushed(0):
            return
        if not 0 <= int(count or 0) - self._fates[Fate.OK] <= self._fates[Fate.UNKNOWN]:
            self.fail("counts_once", KEY, f"the count is {count} after {self._fates}")
