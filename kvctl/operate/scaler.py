"""The autoscaler: it looks at the cluster, lets the policy decide, and carries out one change at a
time.

Promises: it acts under the autoscalers' lock, and commits only to the ring that it has judged. What it
must remember over a restart is in the cluster's annotations.
If a staged change cannot be committed, it is taken back. After a failure the cool-down
begins, so nothing is repeated at once. Never: decides. `facts/autoscale.py` does.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from msgspec import Struct
from msgspec.structs import replace

from kvctl.client.blocking import Client
from kvctl.client.errors import Conflict, Invalid, KvError, LaunchFailed
from kvctl.client.space import space_problems
from kvctl.facts.annotations import annotations_of
from kvctl.facts.autoscale import (
    Decision,
    Do,
    Limits,
    LoadMeter,
    Observation,
    decide,
    goal_name,
    growth_goals,
)
from kvctl.facts.health import reports_of
from kvctl.facts.racks import busiest
from kvctl.facts.replacement import decide_replacement
from kvctl.facts.replicacount import positions
from kvctl.operate.annotations import ScalingLock
from kvctl.operate.launchers import Launcher
from kvctl.operate.look import look
from kvctl.operate.staging import intent, keep_staged, mark, note, of_others
from kvnode.protocol.requests import ChangeKind, ClusterReport, Plan
from kvnode.protocol.types import NodeId

COMMIT_S = 15.0
"""How long the members may take to choose a plan."""
SHOWS_UP_S = 120.0
"""How long a new node may take until the cluster knows it."""
LOOK_S = 0.5
CHANGES = {Do.GROW: ChangeKind.JOIN, Do.SHRINK: ChangeKind.LEAVE, Do.REPLACE: ChangeKind.REPLACE}


class Turn(Struct, frozen=True):
    """The result of one look."""

    decision: Decision
    members: int
    bytes: int
    ops_per_s: float | None
    plan: str | None = None
    """The plan that was committed, if one was."""
    retired: tuple[str, ...] = ()
    """Nodes that had left the cluster, and were ended."""
    problem: str = ""
    """Why the decision could not be carried out. Empty if it was."""


class Scaler:
    """The autoscaler of one cluster."""

    def __init__(
        self,
        connect: Callable[[], Client],
        limits: Limits,
        launcher: Launcher | None,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        """Without a launcher it only says what it would do."""
        self._connect = connect
        self._limits = limits
        self._launcher = launcher
        self._clock = clock
        self._sleep = sleep
        self._meter = LoadMeter()
        self._lock = ScalingLock()
        self._changed_s = float("-inf")
        self._retry_s = float("-inf")
        """After a failure, nothing is done before this time."""
        self._epoch = 0
        self._alive: set[NodeId] = set()
        """The nodes that answered when they were last seen as members, and are not retired."""

    def turn(self) -> Turn:
        """Look once, and make a change if the policy asks for one."""
        try:
            with self._connect() as client:
                return self._look(client)
        except KvError as error:
            decision = Decision(Do.WAIT, "unreachable", error.message)
            return Turn(decision, 0, 0, None, problem=error.message)

    def _look(self, client: Client) -> Turn:
        cluster = look(client)
        plan = client.admin.plan()
        foreign = of_others(cluster, plan.changes)
        seen = self._meter.read(cluster, foreign, self._clock(), regroup=plan.changes_placement)
        if seen.moving or 0 < self._epoch < cluster.ring.epoch:
            # The cool-down begins when the last move is done, whoever began it.
            self._changed_s = seen.now_s
        self._epoch = max(self._epoch, cluster.ring.epoch)
        decision = self._decide(cluster, seen)
        left = self._departed(cluster, seen)
        if self._launcher is None or seen.now_s < self._retry_s:
            return _turn(decision, seen)
        try:
            _drop_reached_goals(client, cluster, seen)
            abandoned = plan.staged > seen.staged
            if not (left or abandoned) and decision.do in (Do.WAIT, Do.REST):
                return _turn(decision, seen, retired=tuple(self._launcher.retire(cluster, ())))
            try:
                return self._act(client, cluster, seen, decision, left)
            finally:
                self._lock.release(client, cluster)
        except KvError as error:
            self._changed_s = self._clock()
            self._retry_s = self._changed_s + self._limits.cooldown_s
            return _turn(decision, seen, problem=error.message)

    def _decide(self, cluster: ClusterReport, seen: Observation) -> Decision:
        after_s = self._limits.replace_after_s
        if after_s is not None and (decision := decide_replacement(cluster, after_s, seen.staged)):
            return decision
        return decide(seen, self._limits, self._changed_s)

    def _departed(self, cluster: ClusterReport, seen: Observation) -> list[NodeId]:
        """The nodes that have handed over their data and can be ended now. Not those that were replaced."""
        ring, noted = cluster.ring, annotations_of(cluster)
        self._alive -= set(seen.members)
        self._alive |= {report.id for report in reports_of(cluster)} - set(ring.lost)
        if seen.odd or not seen.agreed or len(seen.members) < self._limits.least:
            return []
        gone = ring.former - {outsider.member.id for outsider in cluster.outside}
        return [
            node
            for node in sorted(gone)
            if node in self._alive or intent(ChangeKind.LEAVE, node) in noted
            if intent(ChangeKind.REPLACE, node) not in noted
        ]

    def _confirm(self, client: Client, judged: ClusterReport) -> ClusterReport:
        """Take or renew the lock, and look again. Raises `Conflict` if the ring has changed."""
        self._lock.acquire(client, judged)
        cluster = look(client)
        if cluster.ring != judged.ring:
            raise Conflict("the members have changed meanwhile")
        return cluster

    def _act(
        self,
        client: Client,
        cluster: ClusterReport,
        seen: Observation,
        decision: Decision,
        left: list[NodeId],
    ) -> Turn:
        cluster = self._confirm(client, cluster)
        staged = client.admin.plan().changes
        keep_staged(client, staged, of_others(cluster, staged))
        if decision.do in CHANGES:
            return _turn(decision, seen, plan=self._change(client, cluster, seen, decision))
        if decision.do == Do.CANCEL:
            client.admin.clear_staged()  # or the cancelled change would count as staged again
            client.admin.cancel(COMMIT_S)
            return _turn(decision, seen)
        return self._retire(client, cluster, left, _turn(decision, seen))

    def _retire(
        self, client: Client, cluster: ClusterReport, left: list[NodeId], turn: Turn
    ) -> Turn:
        assert self._launcher is not None
        try:
            turn = replace(turn, retired=tuple(self._launcher.retire(cluster, left)))
        except Invalid as error:  # another attempt would end alike
            turn = replace(turn, problem=error.message)
        self._alive -= set(left)
        note(client, cluster, {intent(ChangeKind.LEAVE, node): 0 for node in left})
        return turn

    def _change(
        self, client: Client, cluster: ClusterReport, seen: Observation, decision: Decision
    ) -> str:
        """Get a node if one is needed, and commit the change. Returns the id of the plan."""
        kind, new = CHANGES[decision.do], ""
        if kind != ChangeKind.LEAVE:
            new = self._new_node(client, cluster, decision.node)
            cluster = self._confirm(client, cluster)
        if kind == ChangeKind.REPLACE:
            again = self._decide(cluster, seen)
            if (again.do, again.node) != (Do.REPLACE, decision.node):
                raise Conflict(f"{decision.node} is no longer to be replaced; {new} keeps waiting")
        node = decision.node or new
        mark(client, cluster, kind, [node])
        try:
            client.admin.stage(kind, node, new if kind == ChangeKind.REPLACE else "")
            plan = client.admin.plan()
            _check_plan(plan, cluster, kind, node)
            if kind == ChangeKind.JOIN:
                note(client, cluster, growth_goals(seen, decision.loads, plan.ring))
            client.admin.commit(plan, COMMIT_S, ignore_space=True)  # checked above
        except KvError:
            staged = client.admin.plan().changes
            keep_staged(client, staged, [c for c in staged if (c.kind, c.node) != (kind, node)])
            raise
        self._changed_s = self._clock()
        return plan.id

    def _new_node(self, client: Client, cluster: ClusterReport, replaced: NodeId | None) -> str:
        """A waiting node, or one from the launcher. Raises `LaunchFailed`."""
        assert self._launcher is not None
        ring = cluster.ring
        old = ring.member(replaced) if replaced else None
        rack = old.rack if old else busiest(ring.members, ring.n)[0]
        if node := candidate(cluster, rack):
            return node
        self._launcher.grow(cluster, rack)
        node = self._shows_up(client, rack)
        if not node and self._launcher.grow_again(self._confirm(client, cluster), rack):
            node = self._shows_up(client, rack)
        if not node:
            text = f"no node showed up within {SHOWS_UP_S:.0f} s of the launch"
            raise LaunchFailed(text, "kvctl node ls")
        return node

    def _shows_up(self, client: Client, rack: str) -> str:
        deadline = self._clock() + SHOWS_UP_S
        while not (node := candidate(look(client), rack)) and self._clock() < deadline:
            self._sleep(LOOK_S)
        return node


def _drop_reached_goals(client: Client, cluster: ClusterReport, seen: Observation) -> None:
    if not (seen.odd or seen.moving):
        reached = [load for load in seen.goals if seen.helped(load)]
        note(client, cluster, {goal_name(load, len(seen.members)): 0 for load in reached})


def _check_plan(plan: Plan, cluster: ClusterReport, kind: ChangeKind, node: str) -> None:
    if plan.epoch != cluster.ring.epoch:
        raise Conflict("the members have changed meanwhile")
    changes = [(change.kind, change.node) for change in plan.changes]
    if plan.problem or plan.changes_placement or changes != [(kind, node)]:
        raise LaunchFailed(plan.problem or "someone else has staged a change as well")
    if problems := space_problems(plan, cluster):
        raise LaunchFailed("; ".join(problems))


def candidate(cluster: ClusterReport, rack: str = "") -> str:
    """A node outside the cluster that is up, empty, and was never a member. Empty if there is none.

    One in this rack goes first, and then the lowest number.
    """
    ring, numbered = cluster.ring, positions(cluster)
    nodes = [o.member for o in cluster.outside if o.report is not None and not o.report.live_rows]
    nodes = [node for node in nodes if not ring.was_removed(node) and ring.member(node.id) is None]
    nodes.sort(key=lambda node: (node.rack != rack, numbered.get(node.id, 0)))
    return nodes[0].id if nodes else ""


def _turn(
    decision: Decision,
    seen: Observation,
    plan: str | None = None,
    retired: tuple[str, ...] = (),
    problem: str = "",
) -> Turn:
    return Turn(
        decision=decision,
        members=len(seen.members),
        bytes=seen.bytes,
        ops_per_s=seen.ops_per_s,
        plan=plan,
        retired=retired,
        problem=problem,
    )
