"""Forwarding: a request that reached a node which does not own its key goes on to one that does. So
does a write that reached a full disk (`core/diskfull.py`).

Once no owner can be reached, an `eventual` request is coordinated here, by a fallback.

Promises: one hop; the client hears from us whatever becomes of the owner. Never: sends a write
again that has no name. One that nobody named is named here before its first hop, but in mode
`strong`: there its one proposer knows it by its ballots. Input: Get and Put of keys owned
elsewhere, Got, Written and Failed from owners, lost peers, ticks.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.core.requests.rules import anew, late, overdue, patience_ms
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER, Deadlines
from kvnode.core.state.local import Local
from kvnode.protocol.authors import Author
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Written, safe_to_retry
from kvnode.protocol.requests import AFTER_DEADLINE, STOPPING
from kvnode.protocol.transactions import INTENT_WRITES
from kvnode.protocol.types import EVENTUAL, STRONG, Address, Millis, NodeId


class Forwarded(Struct, gc=False):
    """A request on its one hop."""

    client: Address
    ask: Get | Put
    owner: NodeId
    tried: tuple[NodeId, ...]
    """The owners that it was sent to, `owner` the last one. Invariant: none of them twice."""
    sent: Millis
    deadline: Millis
    patient_until: Millis
    """Only then may another node be asked: who gets the first attempt later knows that it is late.
    """
    stale: bool = False
    """Refused, for want of the latest ring."""
    stopping: tuple[NodeId, ...] = ()
    """Owners that have refused it because they stop. They made no attempt, and are not in `tried`."""


StandIn = Callable[[Address, Get | Put, tuple[NodeId, ...]], None]
"""Coordinates a request in place of these owners of its key."""


class Forwarder:
    """Requests of others' keys, on their way to an owner."""

    def __init__(self, local: Local, stand_in: StandIn) -> None:
        self._local = local
        self._stand_in = stand_in
        self._rids = local.questions.asker()
        self._pending: dict[int, Forwarded] = {}
        self._deadlines = Deadlines()
        self._author = Author(local.rng, ordered=False)

    def takes(self, client: Address, requests: Sequence[Get | Put]) -> Sequence[Get | Put]:
        """Forward those of a client's requests that others own, and return the rest.

        It takes none if any needs more than the way to its first owner, so that writes keep their order.
        """
        local = self._local
        routes, peers = local.routes, local.peers
        trouble = peers.avoided or peers.silent or peers.full or not routes.is_member
        if trouble or len(self._pending) + len(requests) > config.PENDING_MAX:
            return requests
        timeout = requests[0].timeout_ms
        own = []
        routed = []
        for ask, partition in zip(
            requests, routes.partitions([ask.key for ask in requests]), strict=True
        ):
            if routes.peers[partition] is not None:
                own.append(ask)
                continue
            is_dated = type(ask) is Put and (ask.mode != STRONG or ask.author or ask.deadline)
            if is_dated or ask.forwarded or ask.timeout_ms != timeout:
                return requests
            routed.append((ask, routes.owners[partition][0]))
        if routed:
            self._pass_on(client, routed, (), local.now + local.settings.lasts(timeout))
        return own

    def on_request(self, client: Address, ask: Get | Put) -> None:
        """Send a client's request on to an owner of its key."""
        local = self._local
        if type(ask) is Put:
            if overdue(ask, local.steady, local.wall, local.settings.write_deadline_ms):
                text = AFTER_DEADLINE
                return local.outbox.send(client, self._failed(ask, Error.REFUSED, text))
            if late(ask, local.steady, local.wall):
                # The owner is given a new deadline, and could not tell.
                ask = msgspec.structs.replace(ask, retry=True)
        if not local.routes.is_member:
            text = f"{local.me} is no member of this cluster: ask one that is"
            return local.outbox.send(client, self._failed(ask, Error.REFUSED, text))
        if ask.forwarded:
            text = f"{local.me} does not own this key at epoch {local.routes.epoch}"
            return local.outbox.send(client, self._failed(ask, Error.REFUSED, text))
        if len(self._pending) >= config.PENDING_MAX:
            text = f"{config.PENDING_MAX} requests are being forwarded here"
            return local.outbox.send(client, self._failed(ask, Error.OVERLOADED, text))
        if ask.mode != STRONG and isinstance(ask, Put) and not ask.author:
            name = self._author.name(ask.key, local.wall)
            ask = msgspec.structs.replace(ask, author=name.author, number=name.number)
        timeout = local.settings.lasts(ask.timeout_ms)
        return self._send(client, ask, (), local.now + timeout)

    def _send(
        self,
        client: Address,
        ask: Get | Put,
        tried: tuple[NodeId, ...],
        deadline: Millis,
        stopping: tuple[NodeId, ...] = (),
    ) -> None:
        local = self._local
        owner = self._choose(ask.key, tried + stopping)
        stands_in = ask.mode == EVENTUAL and local.me not in local.routes.leaving
        if local.store.fullness and local.routes.holds(local.routes.partition(ask.key)):
            stands_in = False  # it has passed the write on for its own disk
        if stands_in and (owner is None or owner in local.peers.out(EVENTUAL)):
            remaining = max(1, int(deadline - local.now))
            ask = msgspec.structs.replace(ask, timeout_ms=remaining)
            if isinstance(ask, Put):
                ask = msgspec.structs.replace(ask, retry=ask.retry or bool(tried))
            return self._stand_in(client, ask, local.routes.owners[local.routes.partition(ask.key)])
        if owner is None or (ask.mode == STRONG and owner in local.peers.avoided):
            maybe = bool(tried) and isinstance(ask, Put)
            error = Error.INDETERMINATE if maybe else Error.UNAVAILABLE
            return local.outbox.send(
                client, self._failed(ask, error, "no owner of this key can be reached")
            )
        return self._pass_on(client, [(ask, owner)], tried, deadline, stopping)

    def _pass_on(
        self,
        client: Address,
        routed: list[tuple[Get | Put, NodeId]],
        tried: tuple[NodeId, ...],
        deadline: Millis,
        stopping: tuple[NodeId, ...] = (),
    ) -> None:
        """Send each request to its owner. Those of one turn and owner travel in one frame."""
        local = self._local
        remaining = int(deadline - local.now) if deadline > local.now + 1 else 1
        patient = local.now + patience_ms(remaining) + config.TICK_MS
        for ask, owner in routed:
            assert not ask.forwarded, f"{ask.key!r} would go on a second hop"
            rid = self._rids.next()
            epoch = local.routes.epoch_of(ask.key)
            onward: Get | Put = msgspec.structs.replace(
                ask, rid=rid, forwarded=True, timeout_ms=remaining, epoch=epoch
            )
            if type(onward) is Put:
                retry = onward.retry or bool(tried)
                until = local.until(owner, remaining)
                onward = msgspec.structs.replace(onward, retry=retry, deadline=until)
            self._pending[rid] = Forwarded(
                client, ask, owner, (*tried, owner), local.now, deadline, patient, stopping=stopping
            )
            self._deadlines.add(rid, deadline)
            local.outbox.send(owner, onward)
        local.counters["forwarded"] += len(routed)

    def _choose(self, key: bytes, tried: tuple[NodeId, ...]) -> NodeId | None:
        """The first owner not tried yet, those worth waiting for before the others."""
        routes, peers = self._local.routes, self._local.peers
        owners = [*routes.owners[routes.partition(key)]]
        owners = [o for o in owners if o not in tried] if tried else owners
        if self._local.store.fullness and self._local.me in owners:
            owners.remove(self._local.me)
        if peers.avoided or peers.silent or peers.full:
            owners.sort(key=lambda o: (o in peers.avoided, o in peers.silent, o in peers.full))
        return owners[0] if owners else None

    def on_reply(self, sender: NodeId, reply: Got | Written | Failed) -> None:
        """The owner's answer, passed on under the client's own request id."""
        forwarded = self._pending.get(reply.rid)
        if forwarded is None or forwarded.owner != sender:
            return self._local.ignore("forwarded_reply")
        if type(reply) is (Written if type(forwarded.ask) is Get else Got):
            return self._local.ignore("forwarded_reply")  # it answers another kind of request
        del self._pending[reply.rid]
        self._local.peers.served[sender] = forwarded.sent
        assert forwarded.tried[-1] == sender, f"{sender} answers, and was not the last one asked"
        stops = type(reply) is Failed and reply.message == STOPPING
        if stops and self._local.now < forwarded.deadline:
            return self._ask_next_owner(forwarded)
        passed = msgspec.structs.replace(reply, rid=forwarded.ask.rid)
        if type(passed) is Failed and isinstance(forwarded.ask, Put) and len(forwarded.tried) > 1:
            # This owner left no trace, but the one before it may have.
            passed = msgspec.structs.replace(passed, maybe_applied=True)
        return self._local.outbox.send(forwarded.client, passed)

    def _ask_next_owner(self, forwarded: Forwarded) -> None:
        """The owner stops, and has not begun. So even a write without a name may go to another one."""
        local = self._local
        ask = anew(forwarded.ask, forwarded.deadline - local.now, local.steady, local.wall)
        stopping = (*forwarded.stopping, forwarded.owner)
        self._send(forwarded.client, ask, forwarded.tried[:-1], forwarded.deadline, stopping)

    def on_stale(self, sender: NodeId, rid: int) -> bytes | None:
        """An owner knows a later epoch, and has not begun: the request, whose key is told, is to go
        out again.
        """
        forwarded = self._pending.get(rid)
        if forwarded is None or forwarded.owner != sender:
            return None
        forwarded.stale = True
        return forwarded.ask.key

    def on_ring(self, changed: Collection[int]) -> list[tuple[Address, Get | Put]]:
        """Some partitions have other owners, or are to: what was refused for that is to be asked
        anew.
        """
        again: list[tuple[Address, Get | Put]] = []
        for rid, forwarded in list(self._pending.items()):
            if forwarded.stale and self._local.routes.partition(forwarded.ask.key) in changed:
                del self._pending[rid]
                assert forwarded.tried[-1] == forwarded.owner, "an attempt would be forgotten"
                left = forwarded.deadline - self._local.now
                ask = anew(forwarded.ask, left, self._local.steady, self._local.wall)
                if isinstance(ask, Put) and forwarded.tried[:-1]:
                    # This owner has not begun, but one before it may have.
                    ask = msgspec.structs.replace(ask, retry=True)
                again.append((forwarded.client, ask))
        return again

    def on_peer_lost(self, peer: NodeId) -> None:
        """An owner cannot be reached: try the next where that is safe, else say that we do not
        know.
        """
        for rid, forwarded in list(self._pending.items()):
            if forwarded.owner != peer:
                continue
            ask = forwarded.ask
            if isinstance(ask, Put) and not ask.author and ask.function not in INTENT_WRITES:
                # The owner may live and go on until the deadline. A client that was answered earlier
                # would send its next write, and this one could undo that.
                continue
            del self._pending[rid]
            if safe_to_retry(ask):
                self._send(forwarded.client, ask, forwarded.tried, forwarded.deadline)
            else:
                self._give_up(forwarded, f"{peer} was lost while it coordinated the write")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if not self._pending:
            return
        for one in self._pending.values():
            assert not one.ask.forwarded, f"{one.ask.key!r} is on a second hop"
            assert one.tried[-1] == one.owner and len(set(one.tried)) == len(one.tried), one.tried
        endless = self._deadlines.lacking(self._pending)
        assert not endless, f"nothing ends the requests {endless}"

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each request."""
        return [forwarded.client for forwarded in self._pending.values()]

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""
        return bool(self._pending)

    @property
    def wake_at(self) -> Millis:
        """When the next deadline here passes; at once while an owner may have to be passed by."""
        if not self._pending:
            return NO_TIMER
        return AT_ONCE if self._local.peers.silent else self._deadlines.first

    def on_tick(self, now: Millis) -> None:
        """Answer the requests whose owner did not, and wait for none that seems to be away."""
        if self._pending and self._local.peers.silent:
            self._pass_by(now)
        for rid in self._deadlines.due(now):
            forwarded = self._pending.pop(rid, None)
            if forwarded is not None:
                if self._local.peers.timed_out(forwarded.owner, forwarded.sent, now):
                    self._local.event(
                        "avoided", f"{forwarded.owner} did not answer a forwarded request"
                    )
                self._give_up(forwarded, f"{forwarded.owner} did not answer in time")

    def _pass_by(self, now: Millis) -> None:
        """Ask others in place of silent owners, or stand in for them, where that is safe."""
        silent = self._local.peers.silent
        for rid, forwarded in list(self._pending.items()):
            ask = forwarded.ask
            if (
                forwarded.owner in silent
                and now >= forwarded.patient_until
                and safe_to_retry(ask)
                and (ask.mode == EVENTUAL or self._choose(ask.key, forwarded.tried) not in silent)
            ):
                del self._pending[rid]
                self._send(forwarded.client, ask, forwarded.tried, forwarded.deadline)

    def _give_up(self, forwarded: Forwarded, why: str) -> None:
        failed = self._failed(forwarded.ask, Error.INDETERMINATE, why)
        self._local.outbox.send(forwarded.client, failed)

    def _failed(self, ask: Get | Put, error: Error, why: str) -> Failed:
        maybe = isinstance(ask, Put) and (error == Error.INDETERMINATE or ask.retry)
        return Failed(
            rid=ask.rid,
            epoch=self._local.routes.epoch,
            error=error,
            message=why,
            hint="kvctl status",
            maybe_applied=maybe,
        )
