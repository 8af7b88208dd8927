"""The steps of a request, as its coordinator saw them. They travel in its story.

Promises: the steps are in the order of time, and end with the reply. Never: says what became of a
message that was not answered by then.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from kvnode.protocol.types import NodeId
from kvnode.protocol.wire import Text

ROUND: Final = "round"
"""A round begins. `detail` is one of the rounds below."""
SENT: Final = "sent"
"""The request of this round has left for `node`."""
HINTED: Final = "hinted"
"""`node` is to keep the write for the owner `detail`."""
SKIPPED: Final = "skipped"
"""An owner is not asked, because it seems to be unreachable."""
ANSWERED: Final = "answered"
"""`detail` is as `Answer.told`."""
REFUSED: Final = "refused"
"""`node` has answered no, and `detail` says why."""
LOST: Final = "lost"
"""`node` has not answered, and is not waited for any more. `detail` says why."""

READ: Final = "read"
WRITE: Final = "write"
SECOND_WRITE: Final = "second write"
WRITE_BACK: Final = "write back"
PREPARE: Final = "prepare"
ACCEPT: Final = "accept"
PROPOSE: Final = "propose"
"""An Accept without a Prepare."""
FORWARD: Final = "forward"


class TraceStep(Struct, frozen=True, array_like=True, gc=False):
    """One thing that the coordinator did or learned."""

    ms: float
    kind: Text
    node: NodeId
    """Empty for a round."""
    detail: Text = ""
    have: int = 0
    need: int = 0
    """The votes of the round after this step, and how many it needs. 0 if the step is no vote."""
