"""Votes that rely on a write which is not durable yet.

Promises: a node stops rather than send or count such a vote. Never: holds a vote back. The outbox and
the driver do that, and this is the assertion that they have.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence

from kvnode.protocol.consensus import KeyVote, Votes
from kvnode.protocol.types import Address


class UnsyncedVotes(deque[tuple[int, Address, list[KeyVote]]]):
    """The turn that must be durable, the proposer, and the very list that it is to get; oldest first."""

    def assert_none_in(self, leaving: Mapping[Address, Sequence[object]]) -> None:
        """These messages are about to leave."""
        for _, proposer, votes in self:
            if proposer in leaving:
                for message in leaving[proposer]:
                    early = type(message) is Votes and message.votes is votes
                    assert not early, f"a vote leaves for {proposer!r} before it is durable"

    def assert_durable(self, own: list[KeyVote]) -> None:
        """This node is about to count its own votes."""
        for _, _, votes in self:
            assert votes is not own, "this node counts its own vote before it is durable"
