"""The attempts at one request, as a table of states and events.

Promises: a request is called free of traces only if each attempt that has left has said so, or a node
has ruled them all out. Never: chooses a node, reads a clock or sends: `session.py` does.

A request waits for at most two attempts: its latest one, and the one before, its *rival*.

                        the latest attempt is
                        kept back       waiting for Welcome     at its node
    without a rival     QUEUED          GREETING                SENT
    with a rival        HEDGE_QUEUED    HEDGE_GREETING          HEDGE_SENT          and at last ENDED

A request is *in doubt* once an attempt that is no longer waited for may have been applied.
"""

from __future__ import annotations

from enum import Enum, IntEnum, auto


class AttemptState(IntEnum):
    """Where the attempts at a request are."""

    QUEUED = auto()
    GREETING = auto()
    SENT = auto()
    HEDGE_QUEUED = auto()
    HEDGE_GREETING = auto()
    HEDGE_SENT = auto()
    ENDED = auto()


class AttemptEvent(IntEnum):
    """What can happen to them."""

    SEND = auto()
    GREET = auto()
    """The latest attempt has to wait until its node has answered a `Hello`."""
    WELCOME = auto()
    LATE = auto()
    """Another node is to be asked, because that of the latest attempt has not answered."""
    REFUSED = auto()
    """The latest attempt is over, and has left no trace."""
    UNKNOWN = auto()
    """The latest attempt is over, and may have been applied."""
    RIVAL_REFUSED = auto()
    RIVAL_UNKNOWN = auto()
    SECOND_ROUND = auto()
    """A write that may have been applied goes on in another form. No earlier answer counts."""
    RULED_OUT = auto()
    """A node has shown that no attempt was applied, and that none can be."""
    END = auto()
    """The request has succeeded, or is given up."""


class Doubt(Enum):
    """What a transition does to the doubt about a request."""

    KEPT = auto()
    RAISED = auto()
    CLEARED = auto()


QUEUED, GREETING, SENT, HEDGE_QUEUED, HEDGE_GREETING, HEDGE_SENT, ENDED = AttemptState
KEPT, RAISED, CLEARED = Doubt
_On = AttemptEvent

TRANSITIONS: dict[AttemptState, dict[AttemptEvent, tuple[AttemptState, Doubt]]] = {
    QUEUED: {
        _On.SEND: (SENT, KEPT),
        _On.GREET: (GREETING, KEPT),
        _On.SECOND_ROUND: (QUEUED, RAISED),
        _On.RULED_OUT: (ENDED, CLEARED),
        _On.END: (ENDED, KEPT),
    },
    GREETING: {
        _On.WELCOME: (QUEUED, KEPT),
        _On.LATE: (QUEUED, KEPT),
        _On.REFUSED: (QUEUED, KEPT),
        _On.SECOND_ROUND: (QUEUED, RAISED),
        _On.RULED_OUT: (ENDED, CLEARED),
        _On.END: (ENDED, KEPT),
    },
    SENT: {
        _On.LATE: (HEDGE_QUEUED, KEPT),
        _On.REFUSED: (QUEUED, KEPT),
        _On.UNKNOWN: (QUEUED, RAISED),
        _On.SECOND_ROUND: (QUEUED, RAISED),
        _On.RULED_OUT: (ENDED, CLEARED),
        _On.END: (ENDED, RAISED),
    },
    HEDGE_QUEUED: {
        _On.SEND: (HEDGE_SENT, KEPT),
        _On.GREET: (HEDGE_GREETING, KEPT),
        _On.RIVAL_REFUSED: (QUEUED, KEPT),
        _On.RIVAL_UNKNOWN: (QUEUED, RAISED),
        _On.SECOND_ROUND: (QUEUED, RAISED),
        _On.RULED_OUT: (ENDED, CLEARED),
        _On.END: (ENDED, RAISED),
    },
    HEDGE_GREETING: {
        _On.WELCOME: (HEDGE_QUEUED, KEPT),
        _On.LATE: (HEDGE_QUEUED, KEPT),
        _On.REFUSED: (SENT, KEPT),  # the rival is the latest attempt again
        _On.RIVAL_REFUSED: (GREETING, KEPT),
        _On.RIVAL_UNKNOWN: (GREETING, RAISED),
        _On.SECOND_ROUND: (QUEUED, RAISED),
        _On.RULED_OUT: (ENDED, CLEARED),
        _On.END: (ENDED, RAISED),
    },
    HEDGE_SENT: {
        _On.LATE: (HEDGE_QUEUED, RAISED),  # the hedge takes the place of the rival
        _On.REFUSED: (SENT, KEPT),
        _On.UNKNOWN: (SENT, RAISED),
        _On.RIVAL_REFUSED: (SENT, KEPT),
        _On.RIVAL_UNKNOWN: (SENT, RAISED),
        _On.SECOND_ROUND: (QUEUED, RAISED),
        _On.RULED_OUT: (ENDED, CLEARED),
        _On.END: (ENDED, RAISED),
    },
    ENDED: {},
}

IN_QUEUE = frozenset((QUEUED, HEDGE_QUEUED))
AWAITING_WELCOME = frozenset((GREETING, HEDGE_GREETING))
AT_NODE = frozenset((SENT, HEDGE_SENT))
WITH_RIVAL = frozenset((HEDGE_QUEUED, HEDGE_GREETING, HEDGE_SENT))
AFTER_SEND = {state: TRANSITIONS[state][_On.SEND][0] for state in IN_QUEUE}
"""The column that every request needs, without a call."""


def advance(
    state: AttemptState, event: AttemptEvent, *, in_doubt: bool
) -> tuple[AttemptState, bool]:
    """The state after an event, and whether the request is in doubt then."""
    assert event in TRANSITIONS[state], f"{event.name} cannot happen in state {state.name}"
    following, doubt = TRANSITIONS[state][event]
    if doubt is KEPT:
        return following, in_doubt
    return following, doubt is RAISED
