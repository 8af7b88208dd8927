"""The timeline: what happens when, and the trace: one hash of all that happened.

Promises: events happen ordered by time, and at one time in the order in which they were asked for.
The trace of a seed is the same in every process, whatever its hash seed. Never: cancels an event:
whoever asked for it checks whether it still means anything.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from heapq import heappop, heappush

from kvnode.protocol.types import Address
from kvnode.sim.world.clock import START, Tenths, millis

Act = Callable[..., object]
Tell = Callable[[str], None]
Heap = list[tuple[Tenths, int, Act, tuple[object, ...]]]


class Timeline:
    """Events to come, earliest first."""

    __slots__ = ("_heap", "_sequence", "happened", "now")

    def __init__(self) -> None:
        self.now: Tenths = START
        self.happened = 0
        """Events so far."""
        self._heap: Heap = []
        self._sequence = 0

    def at(self, when: Tenths, act: Act, *args: object) -> None:
        """Let this happen at a time, which must not be in the past."""
        assert when >= self.now
        self._sequence += 1
        heappush(self._heap, (when, self._sequence, act, args))

    def after(self, wait: Tenths, act: Act, *args: object) -> None:
        """Let this happen some time from now."""
        self._sequence += 1
        heappush(self._heap, (self.now + wait, self._sequence, act, args))

    @property
    def next_at(self) -> Tenths | None:
        """When the next event is due; None when there is none."""
        return self._heap[0][0] if self._heap else None

    def step(self) -> None:
        """Let the next event happen."""
        when, _, act, args = heappop(self._heap)
        assert when >= self.now
        self.now = when
        self.happened += 1
        act(*args)

    def run_to(self, when: Tenths) -> None:
        """Let everything up to a time happen. Then it is that time."""
        heap = self._heap
        while heap and heap[0][0] <= when:
            self.now, _, act, args = heappop(heap)
            self.happened += 1
            act(*args)
        self.now = max(self.now, when)


class Trace:
    """All that happened, as one hash, and as lines for a reader."""

    __slots__ = ("_hash", "_links", "_tell", "_timeline", "reads_along")

    def __init__(self, timeline: Timeline, tell: Tell | None = None) -> None:
        self._timeline = timeline
        self._hash = blake2b(digest_size=16)
        self._tell = tell
        self.reads_along = tell is not None
        """Whether somebody wants lines. To make one costs more than the event."""
        self._links: dict[tuple[Address, Address], bytes] = {}
        """Sender and receiver -> how their link is written. There are few links and many frames."""

    def frame(self, sender: Address, to: Address, frame: bytes | bytearray) -> None:
        """Note that a frame arrived."""
        link = self._links.get((sender, to))
        if link is None:
            link = self._links[sender, to] = b" frame %a %a " % (sender, to)
        self._hash.update(b"%d%b" % (self._timeline.now, link) + frame)

    def note(self, kind: str, who: str, text: str = "") -> None:
        """Note that something else happened."""
        self._hash.update(b"%d %a %a %a\n" % (self._timeline.now, kind, who, text))
        if self.reads_along:
            self.line(f"{who} {kind} {text}".rstrip())

    def line(self, text: str) -> None:
        """Tell the reader a line. It is not hashed."""
        if self._tell is not None:
            self._tell(f"{millis(self._timeline.now - START):10.1f} ms  {text}")

    def digest(self) -> str:
        """The hash so far."""
        return self._hash.hexdigest()
