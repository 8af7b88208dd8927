"""The budget for background work: shares the time that clients leave among a node's tasks.

Promises: together the tasks get at least `minimum_percent` of the time, however busy the node is; each task
that keeps asking gets a part, by its weight. Never: holds anything back without clients; lifts a throttle.

Time is given out in slices, one for each slow tick. A task in the loop asks `admits` before each step,
and works at full speed during its slices. A task on a thread asks for its `share`, and rests accordingly.
So the pace follows the hardware. See Dynamo §6.5, and docs/internals/healing.md "Background work".
"""

from __future__ import annotations

from enum import IntEnum, unique

from msgspec import Struct

from kvnode import config
from kvnode.protocol.types import Millis


@unique
class Background(IntEnum):
    """A kind of background work. Its value is its weight: lost redundancy goes first."""

    REFILL = 128
    HINTS = 64
    REPAIR = 48
    MOVE = 32
    TABLES = 16
    SCRUB = 4
    CLEANUP = 2


class Demand(Struct, gc=False):
    """A task that has asked for time lately."""

    credit: float = 1.0
    """The slices that it has earned. It begins with one, so that occasional work never waits."""
    running: bool = False
    """Whether it has the present slice."""
    on_thread: bool = False
    silent_slices: int = 0


class Budget:
    """The background work of one node."""

    def __init__(self, minimum_percent: int) -> None:
        self.minimum_percent = minimum_percent
        self.busy_us = 0
        """The time that the loop has spent in turns during this slice. The shell adds to it."""
        self.total_busy_us = 0
        self.slices = dict.fromkeys(Background, 0)
        """In how many slices each task has worked, since the node's start."""
        self._working: set[Background] = set()
        self.forwarded = 0
        """Requests that entered at another node, and whose clients wait for this one."""
        self.serving = False
        """Whether this node serves clients."""
        self.limited = False
        """Whether background work has less than all of the time."""
        self.load = 0.0
        self._busy = 0.0
        """The shares of the time that the loop spends on clients, and on anything."""
        self._demands: dict[Background, Demand] = {}
        self._slice_began: Millis = 0.0
        self._window_began: Millis = 0.0
        self._requests = 0
        self._source_serves_until: Millis = 0.0

    def set_minimum(self, percent: int) -> None:
        """Set the least share of the time for all tasks together."""
        self.minimum_percent = percent

    @property
    def total(self) -> float:
        """The share of the time for all tasks together."""
        if not self.limited:
            return 1.0
        return max(self.minimum_percent / 100, (1 - self.load) * config.BUDGET_SHARE_OF_IDLE)

    @property
    def is_at_minimum(self) -> bool:
        """Whether moves, refills or hints want time, and clients leave them only the minimum."""
        tasks = Background.REFILL, Background.HINTS, Background.MOVE
        return (
            not self._demands.keys().isdisjoint(tasks) and self.total <= self.minimum_percent / 100
        )

    def admits(self, task: Background) -> bool:
        """Whether a task that has work may take a step now. If not, it asks again at the next tick."""
        if not self.limited:
            self._working.add(task)
            return True
        demand = self._demand(task)
        if not demand.running and demand.credit >= 1:
            demand.credit -= 1
            demand.running = True
            self._working.add(task)
        return demand.running

    def share(self, task: Background) -> float:
        """The share of the time for a task on a thread. Ask at each tick while it has work.

        Tasks in the loop mostly wait for answers during their slices. Threads get what they leave.
        """
        self._working.add(task)
        if not self.limited:
            return 1.0
        self._demand(task).on_thread = True
        threads = sum(other for other, demand in self._demands.items() if demand.on_thread)
        unused = self.total - max(0.0, self._busy - self.load)
        return task * max(self.total / sum(self._demands), unused / threads)

    def _demand(self, task: Background) -> Demand:
        demand = self._demands.setdefault(task, Demand())
        demand.silent_slices = 0
        return demand

    def on_serving_source(self, now: Millis) -> None:
        """A node that sends files here serves clients. Their writes come here, too."""
        self._source_serves_until = now + 2 * config.CLIENTS_WINDOW_MS

    def on_tick(self, now: Millis, requests: int) -> None:
        """Begin the next slice. `requests`: how many clients have sent since the node's start."""
        requests += self.forwarded
        many = requests - self._requests >= config.CLIENTS_REQUESTS
        if many or now - self._window_began >= config.CLIENTS_WINDOW_MS:
            self.serving = many
            self._requests = requests
            self._window_began = now
        clients = self.serving or now < self._source_serves_until
        self.limited = clients and self.minimum_percent < 100
        if self._demands:
            self._measure_load(now - self._slice_began)
            self._give_credit()
        while self._working:
            self.slices[self._working.pop()] += 1
        self.total_busy_us += self.busy_us
        self._slice_began = now
        self.busy_us = 0

    def _measure_load(self, lasted: Millis) -> None:
        """Only a slice in which no task ran in the loop shows what the clients need."""
        window = config.BUDGET_LOAD_WINDOW_MS
        self._busy = (self._busy * window + self.busy_us / 1_000) / (window + lasted)
        if not any(demand.running for demand in self._demands.values()):
            self.load = (self.load * window + self.busy_us / 1_000) / (window + lasted)

    def _give_credit(self) -> None:
        per_weight = self.total / sum(self._demands)
        for task, demand in list(self._demands.items()):
            demand.running = False
            demand.silent_slices += 1
            if demand.silent_slices > config.BUDGET_DEMAND_SLICES:
                del self._demands[task]
            elif demand.credit < 1:
                demand.credit += per_weight * task

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for task, demand in self._demands.items():
            assert 0 <= demand.credit <= 2, f"{task.name} has saved {demand.credit} slices"
