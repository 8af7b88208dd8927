"""The ledger: quorums in flight, and the ways a request can end badly.

Promises: every request that was taken on ends exactly once; what may have left a trace says so,
with the acknowledgements seen; what was refused left none. Never: forgets a request before each
owner it asked has answered, is lost, or its deadline is past.

Reads and writes keep a ledger each. A quorum stays in it after the client has its answer, so that
late answers are still seen.
"""

from __future__ import annotations

from collections.abc import Collection

from kvnode import config
from kvnode.core.requests.quorum import GetQuorum, PutQuorum, Quorum
from kvnode.core.requests.rules import overdue
from kvnode.core.state.deadlines import NO_TIMER, Deadlines
from kvnode.core.state.local import Local
from kvnode.core.state.questions import Asker
from kvnode.core.state.trace import story_of_refusal
from kvnode.protocol import causes, events, refusals, traces
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Failed, Get, Put, Story
from kvnode.protocol.refusals import RECOVERING
from kvnode.protocol.requests import wants_local
from kvnode.protocol.types import EVENTUAL, QUORUM, Address, Millis, NodeId

ME = NodeId("")
"""How a quorum names this node itself."""


class Ledger[Q: Quorum]:
    """The reads, or the writes, that this node coordinates."""

    __slots__ = ("_deadlines", "_letter", "_local", "quorums", "rids")

    def __init__(self, local: Local, letter: str, rids: Asker) -> None:
        self._local = local
        self.rids = rids
        self._letter = letter
        self._deadlines = Deadlines()
        self.quorums: dict[int, Q] = {}
        """Request id -> its quorum. Invariant: each has a deadline to come."""

    # ---- in and out ------------------------------------------------------------------------

    def open(self, quorum: Q, deadline: Millis, rid: int = 0) -> int:
        """Take on a request. Its id on the wire, which it may have already."""
        assert not quorum.done and quorum.have < quorum.need  # else nobody would answer it
        rid = rid or self.rids.next()
        self.quorums[rid] = quorum
        self._deadlines.add(rid, deadline)
        return rid

    def close_if_finished(self, rid: int, quorum: Q) -> None:
        """Forget a request once nobody is waited for any more."""
        if quorum.finished:
            assert quorum.done
            self.quorums.pop(rid, None)

    def give_up(self, changed: Collection[int]) -> list[Q]:
        """Forget every request in these partitions. Those that have no answer yet."""
        partition = self._local.routes.partition
        over = [rid for rid, quorum in self.quorums.items() if partition(quorum.key) in changed]
        return [quorum for quorum in map(self.quorums.pop, over) if not quorum.done]

    @property
    def wake_at(self) -> Millis:
        """When `expire` is to be called next."""
        return self._deadlines.first if self.quorums else NO_TIMER

    def expire(self, now: Millis) -> list[tuple[int, Q]]:
        """End what is overdue, and blame the owners that let it down. What was waiting for one."""
        ended = []
        for rid in self._deadlines.due(now):
            quorum = self.quorums.pop(rid, None)
            if quorum is None:
                continue
            for peer in (*quorum.waiting, *sorted((quorum.standing or set()) - {self._local.me})):
                if self._local.peers.timed_out(peer, quorum.started, now):
                    self._local.event(events.PEER_TIMED_OUT(node=peer))
            if not quorum.done:
                self.fail(quorum, causes.QUORUM_TIMEOUT())
            ended.append((rid, quorum))
        return ended

    def reopen(self, rid: int, quorum: Q) -> None:
        """See to what an overdue request still has to have done, as long again as a request takes
        by itself.
        """
        assert quorum.done and rid not in self.quorums
        self.quorums[rid] = quorum
        self._deadlines.add(rid, self._local.now + self._local.settings.lasts(0))

    def deadline(self, asked_ms: int, started: Millis) -> Millis:
        """When a request that began then must have ended."""
        return started + self._local.settings.lasts(asked_ms)

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each request."""
        return [quorum.client for quorum in self.quorums.values() if not quorum.done]

    # ---- owners that are out ---------------------------------------------------------------

    def out(self, rid: int, quorum: Q, owner: NodeId, why: str) -> bool:
        """An owner will not answer. True when the request goes on without it, and another may be
        asked.
        """
        if not quorum.lose(owner):
            return False
        quorum.tell(owner, self._local.now, why, ok=False)
        self.settle(rid, quorum, owner, why)
        return not quorum.done

    def settle(self, rid: int, quorum: Q, node: NodeId, why: str) -> None:
        """After someone was lost: fail what cannot succeed any more, forget what waits for
        nobody.
        """
        if not quorum.done and quorum.hopeless:
            local, letter, need = self._local, self._letter, quorum.need
            unsure = quorum.mode == QUORUM and not local.standing.counts(
                local.routes.partition(quorum.key)
            )
            if unsure:
                failure = causes.COORDINATOR_RECOVERING(letter=letter, need=need, node=local.me)
            else:
                reason = refusals.sentence_of(why)
                failure = causes.OWNER_FAILED(letter=letter, need=need, node=node, reason=reason)
            if why == RECOVERING:
                # Only `check` tells how long that lasts, and how an operator ends it.
                failure = failure.with_hint("kvctl check")
            self.fail(quorum, failure)
        self.close_if_finished(rid, quorum)

    def cut_off(
        self, client: Address, ask: Get | Put, owners: tuple[NodeId, ...], need: int, letter: str
    ) -> bool:
        """Refuse at once what the replicas in reach cannot satisfy; nothing has been stored yet.

        `owners`: those apart from this node, which is one replica, as owner or as fallback.
        """
        local = self._local
        partition = local.routes.partition(ask.key)
        can = 1 + local.peers.reachable(owners)
        if partition in local.routes.pending:  # two sets of owners: the worse counts
            sides = local.routes.sides(partition)
            can = 1 + min(local.peers.reachable(o for o in side if o in owners) for side in sides)
        if wants_local(ask):
            can = 1 + local.peers.reachable(local.routes.in_rack(owners))
        elif ask.mode == EVENTUAL:
            fallbacks = local.routes.fallbacks(partition)
            can += local.peers.reachable(f for f in fallbacks if f != local.me)
        if can >= need:
            return False
        out = [owner for owner in owners if owner in local.peers.avoided]
        failure = causes.OWNERS_UNREACHABLE(letter=letter, need=need, nodes=", ".join(out))
        round_name = traces.READ if letter == "r" else traces.WRITE
        story = story_of_refusal(local, ask, round_name, need, out)
        self.refuse(client, ask, failure, need=need, story=story)
        return True

    # ---- bad news --------------------------------------------------------------------------

    def fail(self, quorum: Q, failure: Failure) -> None:
        """A request that was begun will not succeed."""
        assert not quorum.done
        quorum.done = True
        self._local.counters["failed_" + failure.error.name.lower()] += 1
        if not quorum.client:
            return  # the node asked for itself (healing): there is nobody to tell
        ask = quorum.request
        wrote = isinstance(quorum, PutQuorum) or (isinstance(ask, Put) and ask.retry)
        failed = Failed.of(
            failure,
            quorum.rid,
            self._local.routes.epoch,
            maybe_applied=wrote,
            acked=quorum.have,
            need=quorum.need,
            story=self.story(quorum),
        )
        self._local.outbox.send(quorum.client, failed)

    def refuse(
        self,
        client: Address,
        ask: Get | Put,
        failure: Failure,
        *,
        volatile: bool = False,
        need: int = 0,
        story: Story | None = None,
    ) -> None:
        """A request that was not begun: this try left no trace, but one before it may have."""
        self._local.counters["refused_" + failure.error.name.lower()] += 1
        tried = isinstance(ask, Put) and ask.retry
        failed = Failed.of(
            failure, ask.rid, self._local.routes.epoch, maybe_applied=tried, need=need, story=story
        )
        self._local.outbox.reply(client, failed, volatile=volatile)

    def turned_away(self, client: Address, ask: Get | Put, *, full: bool = False) -> bool:
        """Whether this node may not, or cannot, take a request on now; the client has been told.

        full: whether another ledger that the request needs has no room.
        """
        local = self._local
        if type(ask) is Put and overdue(
            ask, local.steady, local.wall, local.settings.write_deadline_ms
        ):
            self.refuse(client, ask, causes.AFTER_DEADLINE())
        elif local.standing.refusal:
            self.refuse(client, ask, local.standing.refusal)
        elif full or len(self.quorums) >= config.PENDING_MAX:
            failure = causes.TOO_MANY_PENDING(limit=config.PENDING_MAX, what="requests")
            self.refuse(client, ask, failure)
        else:
            return False
        return True

    @property
    def full(self) -> bool:
        """Whether no more requests are taken on."""
        return len(self.quorums) >= config.PENDING_MAX

    def story(self, quorum: Quorum) -> Story | None:
        """How a request went so far; None when nobody asked."""
        if quorum.trace is None:
            return None
        local = self._local
        repaired: tuple[NodeId, ...] = ()
        if isinstance(quorum, GetQuorum) and quorum.then is None:
            repaired = tuple(node or local.me for node in quorum.stale())
        condition = quorum.condition if isinstance(quorum, PutQuorum) else ""
        return quorum.trace.story(local, quorum.key, quorum.mode, condition, repaired)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self.quorums:
            for quorum in self.quorums.values():
                quorum.check_invariants()
            endless = self._deadlines.lacking(self.quorums)
            assert not endless, f"nothing ends the requests {endless}"
