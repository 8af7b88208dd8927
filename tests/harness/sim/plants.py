"""Bugs that several tests plant, to show that a checker finds them."""

from __future__ import annotations

import pytest

from kvnode.core.registers.proposer import Proposer
from kvnode.core.values.consensus import READ
from kvnode.protocol.consensus import RegisterRead
from kvnode.protocol.types import NodeId


def reads_do_not_complete_what_they_show(patch: pytest.MonkeyPatch) -> None:
    """A majority disagrees, and the newest of it is told as if it were chosen."""

    def newest(self: Proposer, sender: NodeId, told: RegisterRead) -> None:
        one = self._round(sender, told.rid, READ, "register_read")
        if one is None or not one.poll.agree(sender):
            return
        one.told[sender] = told
        if one.poll.enough:
            latest = max(one.told.values(), key=lambda t: t.accepted)
            self._got(told.rid, one, self._decoded(latest.record) or ())

    patch.setattr(Proposer, "_on_register_read", newest)


def a_write_is_made_again(patch: pytest.MonkeyPatch) -> None:
    """One that was outbid is proposed anew, whatever the register says of it."""
    patch.setattr("kvnode.core.registers.choice.join", lambda _: {})
