"""What a node knows of large collections without reading one.

Promises: once this node has stored a head or a page, `stored` stays set, also after a restart. Never:
is relied on for `hinted`: a command on any other key finds a head by itself, in one more round.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvnode import config
from kvnode.core.state.outbox import Outbox
from kvnode.core.values.consensus import HEAD_BYTES
from kvnode.protocol.redis.kinds import HEAD_KINDS
from kvnode.protocol.redis.pages import HEAD_MARK, has_head

STORED = "has-stored-pages"


class PagedKeys:
    """That of one node."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self.hinted: set[bytes] = set()
        """Keys whose commands skip the way of small collections. The protocol ports share this set."""
        self.stored = bool(outbox.fact(STORED))
        """Whether a release without pages must no longer be a peer."""

    def hint(self, key: bytes) -> None:
        """This key has a head, or should get one."""
        if len(self.hinted) >= config.PAGED_KEYS_MAX:
            self.hinted.clear()
        self.hinted.add(key)

    def note(self, key: bytes, kind: int) -> None:
        """A key was seen with a value of this kind."""
        if kind in HEAD_KINDS:
            self.hint(key)
        else:
            self.hinted.discard(key)

    def on_written(self, registers: Mapping[bytes, bytes]) -> None:
        """Look for the first head among the registers of a turn."""
        if b"".join(registers.values()).find(HEAD_MARK) < 0:
            return
        for register in registers.values():
            if has_head(register[HEAD_BYTES:]):
                self.note_stored()

    def note_stored(self) -> None:
        """This node has a head or a page."""
        if not self.stored:
            self.stored = True
            self._outbox.note(STORED, b"1")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self.hinted) <= config.PAGED_KEYS_MAX, f"{len(self.hinted)} keys are remembered"
