"""Changed keys: which of this node's commits are reported to the members that want them.

Promises: every commit that changes the value or the intent of a wanted key is reported. Never: reports
one value of a register again and again: reads may commit it anew, and would wake each other for ever.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from hashlib import blake2b

from kvnode import config
from kvnode.core.notifications.grants import Grants
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import HEAD_BYTES


class ChangedKeys:
    """Looks at the commits of one node while any member wants a key."""

    def __init__(self, local: Local, grants: Grants) -> None:
        self._local = local
        self._grants = grants
        self.wanted = False
        self._reported: dict[bytes, bytes] = {}
        """Key -> the digest of its register's value. Each commit of it since then was seen here."""
        self._intakes = local.intake.finished

    def on_topics(self) -> None:
        """Other keys are wanted now."""
        self._reported.clear()
        self.wanted = self._grants.index.has_keys

    def on_durable(self, turn: int) -> None:
        """The writes up to this turn have become durable. To be called while any key is `wanted`."""
        for records, registers in self._local.outbox.writes_until(turn):
            self._on_commit(records, registers)

    def _on_commit(self, records: Iterable[bytes], registers: Mapping[bytes, bytes]) -> None:
        grants, matching = self._grants, self._grants.index.matching_key
        for key in records:
            if topics := matching(key):
                grants.report(key, topics)
        for key, register in registers.items():
            if (topics := matching(key)) and self._is_news(key, register):
                grants.report(key, topics)

    def _is_news(self, key: bytes, register: bytes) -> bool:
        digest = blake2b(register[HEAD_BYTES:], digest_size=16).digest()
        if self._reported.get(key) == digest:
            return False
        if len(self._reported) >= config.REPORTED_REGISTERS_MAX:
            self._reported.clear()
        self._reported[key] = digest
        return True

    def on_period(self) -> None:
        """Report row files, whose keys pass no commit."""
        if self._intakes != self._local.intake.finished:
            self._intakes = self._local.intake.finished
            self._reported.clear()
            self._grants.report_all()

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self.wanted == self._grants.index.has_keys, "commits of wanted keys pass unseen"
