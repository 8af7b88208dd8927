"""The rules of consensus that every node asserts, for each key, at the step that could break them.

Promises: a node that is about to break one stops before anything of that turn is stored or sent.
Never: judges what a peer, a client or a disk says. Such input has been refused by then.

    a promise never goes down                       `state/promises.py`, and `assert_acceptable`
    nothing is accepted below a promise             `assert_acceptable`
    one ballot has one value                        `assert_acceptable`
    no vote leaves before its writes are durable    `state/unsynced.py`
    a transaction is decided once                   `assert_decided_once`
    a write ends the list of ids with a new one     `nextversion.py`

docs/internals/strong.md "Asserted rules" lists what changes a register without a vote.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvnode.core.registers.intents import intent_of
from kvnode.core.values.consensus import ACCEPTED, HEAD_BYTES, PROMISED, PackedBallot
from kvnode.protocol.requests import Put
from kvnode.protocol.transactions import ABORT, COMMIT, HOLD, RELEASE
from kvnode.protocol.types import Version


def assert_acceptable(
    key: bytes, old: bytes, new: bytes, in_memory: Mapping[bytes, PackedBallot]
) -> None:
    """An acceptor replaces a register. in_memory: its promises that are in no row."""
    ballot = new[ACCEPTED]
    assert new[PROMISED] >= ballot >= old[PROMISED], f"{key!r} is accepted below its stored promise"
    assert key not in in_memory or ballot >= in_memory[key], f"{key!r} is accepted below a promise"
    if ballot == old[ACCEPTED]:
        assert new[HEAD_BYTES:] == old[HEAD_BYTES:], f"one ballot has two values of {key!r}"


def assert_decided_once(write: Put, old: Version, new: Version) -> None:
    """A proposer replaces a version, and one of the two has an intent.

    An acceptor cannot tell: a commit that it has accepted may never be chosen.
    """
    key, sender = write.key, intent_of(write)
    assert sender is not None, f"a plain write changes the intent of {key!r}"
    for intent in (old.intent, new.intent):
        assert intent is None or intent.id == sender.id, f"two transactions hold {key!r}"
    unchanged = (new.actor, new.time, new.value) == (old.actor, old.time, old.value)
    if old.intent is not None and old.intent.committed:
        assert write.function == RELEASE and new.intent is None, f"a commit in {key!r} is undone"
    elif new.intent is not None and new.intent.committed:
        assert old.intent is not None, f"an aborted transaction commits in {key!r}"
        assert write.function == COMMIT, f"a transaction commits in {key!r} without being told to"
    elif write.function in (HOLD, ABORT):
        assert unchanged, f"a transaction writes {key!r} without a commit"
