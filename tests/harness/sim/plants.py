"""Bugs that several tests plant, to show that a checker finds them."""

from __future__ import annotations

import pytest

from kvnode.core.registers import writeids
from kvnode.core.registers.reads import RegisterReads
from kvnode.protocol.consensus import RegisterRead
from kvnode.protocol.types import NodeId, decode_record


def reads_do_not_complete_what_they_show(patch: pytest.MonkeyPatch) -> None:
    """A majority disagrees, and the newest of it is told as if it were chosen."""
    original = RegisterReads._on_register_read

    def newest(self: RegisterReads, sender: NodeId, told: RegisterRead) -> None:
        one = self.rounds.get(told.rid)
        if one is None or one.told is None or one.thorough:
            original(self, sender, told)
            return
        if not one.poll.agree(sender):
            return
        one.told[sender] = told
        if one.poll.enough:
            latest = max(one.told.values(), key=lambda t: t.accepted).record
            self._proposer.got(self.rounds.pop(told.rid), decode_record(latest) if latest else ())

    patch.setattr(RegisterReads, "_on_register_read", newest)


def a_write_is_made_again(patch: pytest.MonkeyPatch) -> None:
    """One that was outbid is proposed anew, whatever the register says of it."""
    patch.setattr(writeids, "has", lambda *_: False)
