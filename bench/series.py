"""Network hops and disk syncs that one request waits for, one after the other. Part of `counts.py`.

    python -m bench.series      prints JSON: row -> hops and syncs

Turns take no time, a frame takes `HOP_NS`, and a commit one nanosecond more. So the latency of a request
tells how many of each were in series.
"""

from __future__ import annotations

import json
import select
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import mode
from typing import Any

import hiredis

from bench.counted import Operation, gets, increments, sets
from bench.lockstep import LockstepCluster, LockstepNode, VirtualClock

HOP_NS = 100_000
SYNC_NS = HOP_NS + 1
IDLE_STEP_NS = 10_000_000
ROWS: dict[str, tuple[Callable[[bytes], Operation], int]] = {
    "SET": (sets, 10),
    "GET": (gets, 10),
    "SET after a pause of 2 s": (sets, 2_000),
    "MULTI of two keys": (increments, 10),
}
"""Row -> its request, and the milliseconds before each."""


class DelayedCommits:
    """An engine whose commits return when `Timeline` says so."""

    def __init__(self, node: LockstepNode) -> None:
        self._engine = node.engine
        self.started = self.returned = node.engine._last_turn

    def __getattr__(self, name: str) -> Any:
        return getattr(self._engine, name)

    def durable(self) -> int:
        """The last turn whose commit has returned."""
        return self.returned

    def finish(self) -> None:
        """Let the commit under way return."""
        self.returned = self.started


class Timeline:
    """Runs a cluster from one arrival or commit to the next."""

    def __init__(self, clock: VirtualClock, cluster: LockstepCluster) -> None:
        self._clock = clock
        self._events: dict[int, list[Callable[[], object]]] = {}
        self._disks = {node: DelayedCommits(node) for node in cluster.nodes.values()}
        for node, disk in self._disks.items():
            node.loop._engine = disk
            node.transport.carry = partial(self._after, HOP_NS)
        self.turns: list[float] = []
        """The CPU seconds of each turn."""
        self._client = next(iter(self._disks)).connect()

    def _after(self, ns: int, event: Callable[[], object]) -> None:
        self._events.setdefault(self._clock.ns + ns, []).append(event)

    def _run_turns(self) -> None:
        for node, disk in self._disks.items():
            ready = True
            while ready:
                began = time.thread_time()
                node.loop.turn()
                self.turns.append(time.thread_time() - began)
                node.wait_for_engine()
                if disk.started == disk.returned < node.engine._last_turn:
                    disk.started = node.engine._last_turn
                    self._after(SYNC_NS, disk.finish)
                ready = node.loop._driver.ready or node.doors.ready

    def _advance(self) -> None:
        self._clock.ns = min(self._events, default=self._clock.ns + IDLE_STEP_NS)
        for event in self._events.pop(self._clock.ns, ()):
            event()
        self._run_turns()

    def pause(self, ms: int) -> None:
        """Let this time pass, and all that is under way end."""
        until = self._clock.ns + ms * 1_000_000
        while self._events or self._clock.ns < until:
            self._advance()

    def ask(self, commands: Sequence[tuple[Any, ...]]) -> tuple[list[Any], int, int]:
        """The replies to commands that are sent together, and their hops and syncs."""
        began, parser, replies = self._clock.ns, hiredis.Reader(), list[Any]()
        data = b"".join(map(hiredis.pack_command, commands))
        while data or any(select.select(node._doors, (), (), 0)[0] for node in self._disks):
            data = data[self._client.send(data[: 1 << 15]) :]
            self._run_turns()
        while len(replies) < len(commands):
            if (reply := parser.gets()) is not False:
                assert not isinstance(reply, Exception), reply
                replies.append(reply)
            elif select.select([self._client], (), (), 0)[0]:
                parser.feed(self._client.recv(1 << 16))
            else:
                self._advance()
        steps, syncs = divmod(self._clock.ns - began, HOP_NS)
        return replies, steps - syncs, syncs

    def measure(self, operation: Operation, pause_ms: int) -> tuple[int, int]:
        """The hops and syncs of a request that comes after a pause."""
        self.pause(pause_ms)
        began = self._clock.ns
        for data, lines in operation:
            self._client.send(data)
            self._run_turns()
            reply = b""
            while reply.count(b"\n") < lines:
                if select.select([self._client], (), (), 0)[0]:
                    reply += self._client.recv(1 << 16)
                    assert not reply.startswith(b"-"), reply
                else:
                    self._advance()
        steps, syncs = divmod(self._clock.ns - began, HOP_NS)
        return steps - syncs, syncs


def main() -> None:
    """Print the most common result of each row, among keys that no other write has used."""
    clock, results = VirtualClock(), {}
    with (
        tempfile.TemporaryDirectory() as home,
        closing(LockstepCluster(clock, Path(home), 3)) as cluster,
    ):
        timeline = Timeline(clock, cluster)
        for row, (operation, pause_ms) in ROWS.items():
            keys = [b"%d:%d" % (pause_ms, number) for number in range(5)]
            results[row] = mode(timeline.measure(operation(key), pause_ms) for key in keys)
    print(json.dumps(results))


if __name__ == "__main__":
    main()
