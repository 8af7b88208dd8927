"""The votes on one step of a commit by a record: a majority for each set of owners.

Promises: an owner counts only if it has said yes for all its keys, and this node only once that is durable.
Never: sends a step twice. Input: Votes, ReplicaRefused, lost peers.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping

from msgspec import Struct

from kvnode.core.registers.stragglers import Stragglers
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.protocol.consensus import Verdict, Votes
from kvnode.protocol.replication import ReplicaRefused
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId, Time

Owners = tuple[NodeId, ...]
RequestHead = tuple[int, int, int, list[bytes], list[int]]
"""The first fields of every request about registers."""


class CommitStep(Struct, eq=False):
    """One message to each owner of some keys."""

    rid: int
    on_end: Callable[[], None]
    keys_of: dict[NodeId, list[bytes]]
    waiting: set[NodeId]
    short: list[Owners]
    """The sets of owners that have no majority yet."""
    need: int
    """A majority of the largest set. Sets differ in size only while the number of copies changes."""
    agreed: dict[NodeId, Votes] = {}
    is_over: bool = False
    """Whether it has its majorities, or cannot get them any more."""
    outbid: list[bytes] = []
    outbid_by: Time = 0
    """The keys that others have used meanwhile, and the time of their highest ballot."""

    @property
    def has_majorities(self) -> bool:
        """Whether a majority of each key has said yes."""
        return not self.short

    def count(self) -> None:
        """An owner has answered, or will not."""
        agreed, need = self.agreed.keys(), self.need
        if len(agreed) >= need:
            self.short = [owners for owners in self.short if len(agreed & owners) < need]
        self.is_over = not self.short
        if self.short and len(agreed) + len(self.waiting) < len(self.keys_of):
            possible = agreed | self.waiting
            self.is_over = any(len(possible.intersection(owners)) < need for owners in self.short)


class Majorities:
    """The steps of one node that wait for votes."""

    def __init__(self, local: Local, stragglers: Stragglers, voters: set[NodeId]) -> None:
        """voters: the peers that have voted since they last refused. A commit in one round needs them."""
        self._voters = voters
        self._local = local
        self._stragglers = stragglers
        self._rids = local.questions.asker(
            from_node(Votes, self._on_votes), from_node(ReplicaRefused, self._on_refused)
        )
        self.steps: dict[int, CommitStep] = {}

    def begin(self, groups: Mapping[Owners, list[bytes]], on_end: Callable[[], None]) -> CommitStep:
        """A step for these keys, by their owners. The caller sends it to those in `waiting`."""
        keys_of: dict[NodeId, list[bytes]] = defaultdict(list)
        for owners, keys in groups.items():
            for owner in owners:
                keys_of[owner] += keys
        step = CommitStep(
            rid=self._rids.next(),
            on_end=on_end,
            keys_of=keys_of,
            waiting=keys_of.keys() - self._local.peers.suspected,
            short=list(groups),
            need=majority(max(map(len, groups))),
        )
        if len(step.waiting) < len(keys_of):
            step.count()
        self.steps[step.rid] = step
        return step

    def heads(self, step: CommitStep, deadline: Millis) -> dict[NodeId, RequestHead]:
        """Whom a new step asks, and how each request begins."""
        local, heads = self._local, {}
        for owner, keys in step.keys_of.items():
            if owner in step.waiting:
                epochs = local.routes.epochs_of(keys)
                until = local.until(owner, deadline - local.now)
                heads[owner] = step.rid, max(epochs), until, keys, epochs
        return heads

    def end(self, step: CommitStep) -> None:
        """Count no further vote."""
        del self.steps[step.rid]

    def end_accept(self, step: CommitStep, deadline: Millis) -> None:
        """The same for an Accept. Repair is told of each owner that does not take it in time."""
        self.end(step)
        lacking = {node: keys for node, keys in step.keys_of.items() if node not in step.agreed}
        if lacking:
            self._stragglers.wait(step.rid, lacking, lacking.keys() - step.waiting, deadline)

    def _on_votes(self, sender: NodeId, answer: Votes) -> None:
        if sender == self._local.me:
            self._local.outbox.unsynced_votes.assert_durable(answer.votes)
        objections = [vote for vote in answer.votes if vote.verdict != Verdict.YES]
        if objections and any(vote.verdict >= Verdict.REFUSED for vote in objections):
            self._voters.discard(sender)
        else:
            self._voters.add(sender)
        step = self.steps.get(answer.rid)
        if step is None:
            self._stragglers.heard(answer.rid, sender, missed=bool(objections))
        elif sender in step.waiting:
            step.waiting.remove(sender)
            keys = step.keys_of[sender]
            for vote in objections:
                if vote.verdict == Verdict.OUTBID and vote.place < len(keys):
                    step.outbid.append(keys[vote.place])
                    step.outbid_by = max(step.outbid_by, vote.promised.time)
            if not objections:
                step.agreed[sender] = answer
            _count(step)

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        if refused.rid in self.steps:
            _lose(self.steps[refused.rid], sender)
        else:
            self._stragglers.heard(refused.rid, sender, missed=True)

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached."""
        for step in list(self.steps.values()):
            if step.rid in self.steps:
                _lose(step, peer)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for step in self.steps.values():
            assert step.waiting or step.is_over, "a step waits for nobody"


def _lose(step: CommitStep, owner: NodeId) -> None:
    if owner in step.waiting:
        step.waiting.remove(owner)
        _count(step)


def _count(step: CommitStep) -> None:
    step.count()
    if step.is_over:
        step.on_end()
