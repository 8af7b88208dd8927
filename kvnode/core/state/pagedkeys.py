"""What a node knows of large collections without reading one.

Promises: once this node has stored a head or a page, `stored` stays set, also after a restart; and
so does `has_groups` after a consumer group. Never: is relied on for `hinted`: a command on any other
key finds a head by itself, in one more round.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvnode import config
from kvnode.core.state.outbox import Outbox
from kvnode.core.values.consensus import HEAD_BYTES
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.protocol.redis.kinds import HEAD_KINDS
from kvnode.protocol.redis.pages import (
    GROUPS_MARK,
    GROUPS_PROTOCOL,
    HEAD_MARK,
    PAGED_PROTOCOL,
    has_groups,
    has_head,
)

STORED, GROUPS = "has-stored-pages", "has-stored-groups"


class PagedKeys:
    """That of one node."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self.hinted: set[bytes] = set()
        """Keys whose commands skip the way of small collections. The protocol ports share this set."""
        self.stored = bool(outbox.fact(STORED))
        """Whether a release without pages must no longer be a peer."""
        self.has_groups = bool(outbox.fact(GROUPS))
        """The same for one without consumer groups. Invariant: only if `stored`."""

    @property
    def protocol_needed(self) -> int:
        """The member protocol that a peer must know, once anything is `stored`."""
        return GROUPS_PROTOCOL if self.has_groups else PAGED_PROTOCOL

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
        """Look for the first head, and the first group, among the registers of a turn."""
        if self.stored and max(registers, default=b"") >= PAGES_HEADER:
            registers = {k: v for k, v in registers.items() if not k.startswith(PAGES_HEADER)}
        if b"".join(registers.values()).find(GROUPS_MARK if self.stored else HEAD_MARK) < 0:
            return
        for register in registers.values():
            if has_head(register[HEAD_BYTES:]):
                self.note_stored()
            if has_groups(register[HEAD_BYTES:]):
                self.note_groups()

    def note_groups(self) -> None:
        """This node has a consumer group."""
        self.note_stored()
        if not self.has_groups:
            self.has_groups = True
            self._outbox.note(GROUPS, b"1")

    def note_stored(self) -> None:
        """This node has a head or a page."""
        if not self.stored:
            self.stored = True
            self._outbox.note(STORED, b"1")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self.hinted) <= config.PAGED_KEYS_MAX, f"{len(self.hinted)} keys are remembered"
