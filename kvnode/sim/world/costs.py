"""The virtual time that a machine's turns take, for the bytes and elements that they handle.

Promises: a byte costs as much as `SCALE` bytes on a real node, so a small run meets the stalls of a large
one. Never: delays what a turn sends: the next turn waits.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kvnode.sim.world.clock import Tenths

SCALE = 100
BYTE_NS = 10 * SCALE
"""For each byte that is received, sent or written."""
READ_BYTE_NS = 5 * SCALE
"""For each byte that is read from the disk."""
ELEMENT_NS = 20_000
"""For each message, written row, and line of a command or a reply."""
TENTH_NS = 100_000


class TurnCost:
    """The work of one machine since its last turn."""

    def __init__(self) -> None:
        self.charged = False
        """Whether work takes time."""
        self.longest: Tenths = 0
        self.blocked: Tenths = 0
        """How long the turn waits for slow reads, whether work takes time or not."""
        self._ns = 0

    def add(self, size: int, elements: int) -> None:
        """Count bytes and elements that were received, sent or written."""
        self._ns += size * BYTE_NS + elements * ELEMENT_NS

    def add_read(self, size: int) -> None:
        """Count bytes that were read from the disk."""
        self._ns += size * READ_BYTE_NS

    def begin(self) -> None:
        """A turn begins. What a checker has read since the last one is free."""
        self._ns = 0
        self.blocked = 0

    @contextmanager
    def free(self) -> Iterator[None]:
        """Do work that a real node does not do."""
        before = self._ns, self.blocked
        yield
        self._ns, self.blocked = before

    def end(self) -> Tenths:
        """How long the turn has taken."""
        if not self.charged:
            return self.blocked
        took = self._ns // TENTH_NS + self.blocked
        self.longest = max(self.longest, took)
        return took
