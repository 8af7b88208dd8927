"""The keys of the registers that this node has committed lately, while peers read lists of keys.

Promises: `since` names every register whose change has become durable after a position, or says that it
cannot tell. Never: is stored. See docs/internals/reads.md "Lists".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvnode import config
from kvnode.protocol.replication import LogPosition


class RegisterLog:
    """A log begins when a peer asks for a position, and ends when it is full."""

    def __init__(self) -> None:
        self.id = 0
        """No other log of this node has it, not even in another boot. It is 0 while there is no log."""
        self._keys: list[bytes] = []

    def add(self, keys: Iterable[bytes]) -> None:
        """Changes of these registers have become durable."""
        self._keys += keys
        if len(self._keys) > config.REGISTER_LOG_KEYS_MAX:
            self.end()

    def end(self) -> None:
        """Make all positions void."""
        self.id = 0
        self._keys.clear()

    def position(self, new_id: Callable[[], int]) -> LogPosition:
        """The present end of the log."""
        if not self.id:
            self.id = new_id()
        return self.id, len(self._keys)

    def since(self, position: LogPosition) -> list[bytes] | None:
        """The keys after a position. None if that is not of this log."""
        log, length = position
        is_known = log == self.id != 0 and length <= len(self._keys)
        return self._keys[length:] if is_known else None
