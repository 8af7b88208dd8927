"""Outcomes: how a round ends once its proposal is chosen.

Promises: a round has exactly one outcome, set together with each proposal (`proposal.py`).
Never: counts before a majority has accepted that proposal.
"""

from __future__ import annotations

from typing import TypeAlias

from msgspec import Struct

from kvnode.protocol.failures import Failure
from kvnode.protocol.types import Intent


class Succeeded(Struct, frozen=True, gc=False):
    """The client is told that its write was made."""

    own_version: bool
    """Whether the proposal is the version that it has made. A write that has changed nothing, or
    was overwritten meanwhile, has none."""


class ConditionFailed(Struct, frozen=True, gc=False):
    """The client is told of a conflict."""

    reason: Failure
    final: bool
    """Whether the condition can never hold again, so that it stops every attempt at this write."""
    fenced: bool = False
    """Whether the proposal has a fence, which stops them, too."""


class Blocked(Struct, frozen=True, gc=False):
    """The write waits for the end of a transaction, and then begins again."""

    intent: Intent


class Redirected(Struct, frozen=True, gc=False):
    """The key has mode `eventual`, and the write goes on in that mode."""


class Abandoned(Struct, frozen=True, gc=False):
    """No write of the round was made, because a client may have given up (`state/abandoned.py`)."""


RoundOutcome: TypeAlias = Succeeded | ConditionFailed | Blocked | Redirected | Abandoned

OWN_VERSION = Succeeded(own_version=True)
NO_VERSION = Succeeded(own_version=False)
