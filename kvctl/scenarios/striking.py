"""The striker: does the faults of a case to a real cluster, each at its time, and ends them.

Promises: a fault counts only when a node or a process was seen to obey. If a node restarts or wakes
up, its inner faults are set again for the rest of their time. `mend` undoes everything. A node that
ends without a reason is noticed. Never: waits for a node: it asks, and asks again later.

    PROCESS      a signal; in the end the node is started, or continues
    PROCEDURES   what the command does, in a thread of its own, one after the other
    all others   SetFault to each node it concerns, until it is acknowledged or over
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from kvctl.client import session as wire
from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.facts.faults import in_force
from kvctl.local.cluster import Cluster
from kvctl.local.ends import ended_by_fault
from kvctl.operate import damage, lostwrites
from kvctl.operate.nodefaults import heal
from kvctl.scenarios.live import LiveGround
from kvctl.scenarios.machines import Machines
from kvnode.protocol.faultkinds import BITROT, LOSE_WRITES, RESTART, STOP
from kvnode.protocol.faults import FaultList, HealFault, SetFault
from kvnode.protocol.requests import ClientRequest, Hello, Welcome
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.case import BAD_DISKS, INSIDE, PROCESS, TEST_KEYS_DB, PlannedFault
from kvnode.sim.world.clock import START, tenths

ANSWERS_S = 0.5
"""How long a node may take to answer before it is asked again."""
AGAIN_MS = 50
"""How long after a failed attempt the next one is made."""
WATCH_MS = 200
"""How often the striker looks whether the processes run."""
PROCEDURE_S = 5.0
"""How long a node may take for a request of a procedure."""


def _rot(client: Client, cluster: Cluster, node: str, fault: PlannedFault) -> None:
    damage.rot_table(client, damage.table_of(cluster, node), node, fault.part, PROCEDURE_S)


def _lose_writes(client: Client, cluster: Cluster, node: str, fault: PlannedFault) -> None:
    database = client.database(TEST_KEYS_DB)
    lostwrites.lose_writes(database, lostwrites.plan_loss(database, node))


PROCEDURES: dict[str, Callable[[Client, Cluster, str, PlannedFault], None]] = {
    BITROT: _rot,
    LOSE_WRITES: _lose_writes,
}
"""The kinds that take several requests. Each raises `KvError` if it finds nothing to break."""


class Striker:
    """The faults of one run."""

    def __init__(
        self, ground: LiveGround, machines: Machines, faults: Sequence[PlannedFault]
    ) -> None:
        self._ground = ground
        self._machines = machines
        self._timeline = ground.timeline
        self._session = ground.client.admin.pump().session
        self._over = False
        self._active: dict[int, PlannedFault] = {}
        self._set_on: dict[int, set[str]] = {}
        """For each fault inside nodes, the nodes that have it."""
        self._mark = f"s{secrets.randbits(32):08x}"
        self._worker = ThreadPoolExecutor(1, "striker")
        self._procedures: list[tuple[PlannedFault, Future[bool]]] = []
        self.counts: Counter[str] = Counter()
        """How often each kind of fault was done."""
        self.ended: dict[str, str] = {}
        """The nodes that ended without a reason, each with the last lines that it wrote."""
        for place, fault in enumerate(faults):
            self._timeline.at(START + tenths(fault.at_ms), self._begin, place, fault)
        self._watch()

    # ---- faults ----------------------------------------------------------------------------

    def _begin(self, place: int, fault: PlannedFault) -> None:
        if self._over:
            return
        if fault.kind in PROCEDURES:
            self._procedures.append((fault, self._worker.submit(self._perform, fault)))
            return
        self._active[place] = fault
        if fault.kind in PROCESS:
            if not self._strike(fault):
                del self._active[place]
                return
            self.counts[fault.kind] += 1
        else:
            self._set_on[place] = set()
            order = fault.as_order(self._id(place))
            for name in self._ground.names:
                if order.concerns(NodeId(name)):
                    self._set(place, name)
        self._timeline.after(tenths(fault.lasts_ms), self._end, place)

    def _perform(self, fault: PlannedFault) -> bool:
        """Runs in the worker's thread. Returns whether any node was struck."""
        cluster, struck = self._machines.cluster, False
        for name in fault.nodes:
            with suppress(KvError), cluster.client() as client:
                PROCEDURES[fault.kind](client, cluster, name, fault)
                struck = True
        return struck

    def _strike(self, fault: PlannedFault) -> bool:
        struck, kind = False, STOP if fault.kind == RESTART else fault.kind
        for name in fault.nodes:
            done = self._machines.strike(name, kind, fault.lasts_ms / 1000)
            if done or fault.kind == "wipe":
                self._ground.serving.discard(name)
            struck |= done
        return struck

    def _end(self, place: int) -> None:
        if self._over:
            return
        fault = self._active.pop(place)
        if fault.kind in (*PROCESS, *BAD_DISKS):
            for name in fault.nodes:
                self._rise(name)

    def _rise(self, name: str) -> None:
        """Have a node run, unless another fault keeps it down."""
        if any(name in fault.nodes and fault.kind in PROCESS for fault in self._active.values()):
            return
        if self._machines.rise(name):
            self._greet(name)
        else:
            self._timeline.after(tenths(AGAIN_MS), self._rise, name)

    # ---- orders to nodes -------------------------------------------------------------------

    def _id(self, place: int) -> str:
        return f"{self._mark}-{place}"

    def _left_ms(self, place: int) -> int:
        fault = self._active.get(place)
        if fault is None:
            return 0
        return (START + tenths(fault.at_ms + fault.lasts_ms) - self._ground.now()) // 10

    def _set(self, place: int, name: str) -> None:
        """Set a fault in a node. Ask again until the node acknowledges it, or the fault is over."""
        left_ms, address = self._left_ms(place), self._ground.addresses[name]
        if left_ms <= 0 or name in self._set_on[place]:
            return None
        if name in self._ground.serving and self._session.knows_time(address):
            order = self._active[place].as_order(self._id(place))
            ask = SetFault(self._session.next_rid(), order, left_ms)
            return self._order(name, ask, partial(self._was_set, place, name))
        if name in self._ground.serving:
            self._session.ask_time(address)
        return self._timeline.after(tenths(AGAIN_MS), self._set, place, name)

    def _was_set(self, place: int, name: str, call: wire.Call) -> None:
        if isinstance(call.outcome, FaultList):
            self._obeyed(place, name)
        else:
            self._timeline.after(tenths(AGAIN_MS), self._set, place, name)

    def _obeyed(self, place: int, name: str) -> None:
        fault = self._active.get(place)
        if fault is not None:
            was = self._works(place, fault)
            self._set_on[place].add(name)
            self.counts[fault.kind] += self._works(place, fault) and not was

    def _works(self, place: int, fault: PlannedFault) -> bool:
        return in_force(fault.as_order("x"), self._set_on[place])

    def _greet(self, name: str) -> None:
        """Ask a node that was started whether it serves, and then set its faults again."""
        self._order(name, Hello(self._session.next_rid()), partial(self._greeted, name))

    def _greeted(self, name: str, call: wire.Call) -> None:
        if not isinstance(call.outcome, Welcome):
            if self._machines.running(name):
                self._timeline.after(tenths(AGAIN_MS), self._greet, name)
            elif self._on_purpose(name):
                # It had not ended yet, perhaps because of a full disk, when it was to be started.
                self._timeline.after(tenths(AGAIN_MS), self._rise, name)
            return
        self._ground.serving.add(name)
        for place, fault in self._active.items():
            if fault.kind in INSIDE and fault.as_order("x").concerns(NodeId(name)):
                self._set_on[place].discard(name)
                self._set(place, name)

    def _order(self, name: str, ask: ClientRequest, told: object) -> None:
        deadline = self._session.now + ANSWERS_S
        call = wire.Call(ask, deadline, self._ground.addresses[name], notify=told)  # type: ignore[arg-type]
        self._session.start(call)

    # ---- the processes ---------------------------------------------------------------------

    def _watch(self) -> None:
        """Notice nodes that have ended."""
        for name in list(self._ground.serving):
            if not self._machines.running(name):
                self._ground.serving.discard(name)
                self._on_purpose(name)
        if not self._over:
            self._timeline.after(tenths(WATCH_MS), self._watch)

    def _on_purpose(self, name: str) -> bool:
        """Whether a fault ended this node, which has ended. If not, note that."""
        words = self._machines.cluster.last_words(name)
        held = any(name in fault.nodes and fault.kind in PROCESS for fault in self._active.values())
        injected = ended_by_fault(self._machines.cluster, name)
        if injected:
            # The node may have ended before its answer to the order left.
            for place, fault in self._active.items():
                if fault.kind in BAD_DISKS and name in fault.nodes:
                    self._obeyed(place, name)
        if held or injected:
            return True
        self.ended[name] = words
        return False

    # ---- the end of it ---------------------------------------------------------------------

    def mend(self, within_s: float) -> str:
        """Undo everything, and wait until every node serves.

        Returns why they do not, as a sentence. Empty if they do.
        """
        self._over = True
        for place in self._inside():
            for name in self._ground.serving:
                self._order(name, HealFault(self._session.next_rid(), self._id(place)), _ignore)
        self._active.clear()
        for name in self._ground.names:
            self._ground.serving.discard(name)
            self._rise(name)
        if self._ground.run_until(
            lambda: len(self._ground.serving) == len(self._ground.names), within_s
        ):
            return self._finish_procedures(within_s)
        self._worker.shutdown(cancel_futures=True)
        silent = [name for name in self._ground.names if name not in self._ground.serving]
        words = "; ".join(self._machines.cluster.last_words(name) for name in silent)
        return f"{', '.join(silent)} did not serve within {within_s:g} s: {words}"

    def _finish_procedures(self, within_s: float) -> str:
        """Wait for the worker, and scrub again: a node may have gone down before its scrub."""
        self._worker.shutdown()
        done = [fault for fault, future in self._procedures if future.result()]
        self.counts.update(fault.kind for fault in done)
        rotted = {name for fault in done if fault.kind == BITROT for name in fault.nodes}
        try:
            if rotted:
                damage.scrub(self._ground.client, rotted, PROCEDURE_S, within_s)
        except KvError as error:
            return error.message
        return ""

    def abandon(self) -> None:
        """Undo at once what can be undone, because the run was broken off."""
        self._over = True
        self._worker.shutdown(wait=False, cancel_futures=True)
        self._machines.mend()
        with suppress(KvError):
            for place in self._inside():
                heal(self._ground.client, self._id(place), ANSWERS_S)

    def _inside(self) -> list[int]:
        return [place for place, fault in self._active.items() if fault.kind in INSIDE]


def _ignore(_: wire.Call) -> None:
    """Do nothing with the answer: nodes end their faults by themselves, too."""
