"""The autoscaler: it looks at the cluster, lets the policy decide, and carries out one change at a
time.

Promises: if a staged change cannot be committed, it is taken back. After a failure the cool-down
begins, so nothing is repeated at once. Never: decides. `facts/autoscale.py` does.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from msgspec import Struct

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError, LaunchFailed
from kvctl.client.space import space_problems
from kvctl.facts.autoscale import Decision, Do, Limits, LoadMeter, Observation, decide
from kvctl.operate.launchers import Launcher
from kvnode.protocol.requests import ChangeKind, ClusterReport

COMMIT_S = 15.0
"""How long the members may take to choose a plan."""
SHOWS_UP_S = 120.0
"""How long a new node may take until the cluster knows it."""
LOOK_S = 0.2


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
    ) -> None:
        """Without a launcher it only says what it would do."""
        self._connect = connect
        self._limits = limits
        self._launcher = launcher
        self._clock = clock
        self._meter = LoadMeter()
        self._changed_s = float("-inf")

    def turn(self) -> Turn:
        """Look once, and make a change if the policy asks for one."""
        try:
            with self._connect() as client:
                return self._look(client)
        except KvError as error:
            decision = Decision(Do.WAIT, "unreachable", error.message)
            return Turn(decision, 0, 0, None, problem=error.message)

    def _look(self, client: Client) -> Turn:
        told = client.admin.status()
        seen = self._meter.read(told, client.admin.plan().changes, self._clock())
        if seen.moving:
            # The cool-down begins when the last move is done.
            self._changed_s = seen.now_s
        decision = decide(seen, self._limits, self._changed_s)
        if self._launcher is None:
            return _turn(decision, seen)
        try:
            retired = tuple(self._launcher.retire(told))
            plan = self._act(client, told, decision, self._launcher)
        except KvError as error:
            self._changed_s = self._clock()
            return _turn(decision, seen, problem=error.message)
        return _turn(decision, seen, plan=plan, retired=retired)

    def _act(
        self, client: Client, cluster: ClusterReport, decision: Decision, launcher: Launcher
    ) -> str | None:
        """Carry out a decision, and return the plan that was committed."""
        if decision.do == Do.GROW:
            node = candidate(cluster)
            if not node:
                launcher.grow(cluster)
                node = self._shows_up(client)
            return self._commit(client, ChangeKind.JOIN, node)
        if decision.do == Do.SHRINK and decision.node is not None:
            return self._commit(client, ChangeKind.LEAVE, decision.node)
        return None

    def _shows_up(self, client: Client) -> str:
        """Wait until the new node is known and empty. Raises `LaunchFailed`."""
        deadline = self._clock() + SHOWS_UP_S
        while not (node := candidate(client.admin.status())):
            if self._clock() > deadline:
                raise LaunchFailed(
                    f"no node showed up within {SHOWS_UP_S:.0f} s of the launch", "kvctl node ls"
                )
            time.sleep(LOOK_S)
        return node

    def _commit(self, client: Client, kind: ChangeKind, node: str) -> str:
        client.admin.stage(kind, node)
        try:
            plan = client.admin.plan()
            if plan.problem or [change.node for change in plan.changes] != [node]:
                raise LaunchFailed(plan.problem or "someone else has staged a change as well")
            if problems := space_problems(plan, client.admin.status()):
                raise LaunchFailed("; ".join(problems))
            client.admin.commit(plan, COMMIT_S, ignore_space=True)  # checked above
        except KvError:
            client.admin.clear_staged()
            raise
        self._changed_s = self._clock()
        return plan.id


def candidate(cluster: ClusterReport) -> str:
    """A node outside the cluster that is up, empty, and was never a member.

    Empty if there is none.
    """
    return next(
        (
            o.member.id
            for o in cluster.outside
            if o.report is not None
            and not o.report.keys
            and not cluster.ring.was_removed(o.member)
            and cluster.ring.member(o.member.id) is None
        ),
        "",
    )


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
