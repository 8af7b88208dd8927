"""Joining and founding: how a node with an empty directory gets its first ring.

Promises: if it cannot, one clear sentence says why. A cluster is founded only when every founder has
said that it is empty and has the same flags. Never: serves, votes or owns anything.

    --join        asks a member for the ring, as a client does
    --bootstrap   tells the other founders its flags and labels. The first by name makes the ring once
                  it has heard all. Every other founder gets it from a member, as does one that has
                  lost its disk
"""

from __future__ import annotations

import logging
import secrets
import time

import zmq
from msgspec.structs import replace

from kvnode import config
from kvnode.auth import handshake
from kvnode.auth.keyfile import CurveKey
from kvnode.auth.zap import MONITOR_EVENT
from kvnode.core.placement.founding import (
    differing_flags,
    found,
    founded_alike,
    is_loopback,
    parse_address,
)
from kvnode.core.placement.soundness import member_problem, ring_problem
from kvnode.net.dialer import Dialer, new_dealer
from kvnode.net.resolver import Resolver
from kvnode.protocol import causes, events
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Failed, Founder, Hello, Message, Welcome
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import Address, NodeId
from kvnode.shell.log import log_occurrence
from kvnode.shell.transport import Transport


class CannotJoin(Exception):
    """Why this node cannot join that cluster."""


def ask_for_ring(
    seeds: tuple[str, ...], wait_s: float = config.JOIN_S_MAX, key: CurveKey | None = None
) -> Ring:
    """The ring that the first of these nodes to answer tells. Raises `CannotJoin`."""
    context = zmq.Context()
    prefix = encode_greeting(
        Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="", boot=0)
    )
    poller, dialers, monitors = zmq.Poller(), [], {}
    refusals = handshake.Refusals(keyed=key is not None)
    try:
        for seed in dict.fromkeys(seeds):
            socket = new_dealer(context)
            monitors[seed] = socket.get_monitor_socket(handshake.FAILED)
            dialers.append(Dialer(socket, Resolver(seed), time.monotonic(), key))
            poller.register(dialers[-1].socket, zmq.POLLIN)
        deadline = time.monotonic() + wait_s
        reader: Decoder[Welcome] = Decoder(Welcome)
        other = False
        hello, ask_at = next(encode_batches(prefix, [Hello(1)])), [0.0] * len(dialers)
        while (now := time.monotonic()) < deadline and len(refusals) < len(monitors):
            for i, dialer in enumerate(dialers):
                seed = dialer.resolver.address
                while monitors[seed].poll(0):
                    event, value = MONITOR_EVENT.unpack(monitors[seed].recv_multipart()[0])
                    if dialer.handshake_failed(event, now):
                        refusals.failed(seed, event, value)
                if now >= ask_at[i]:
                    try:
                        dialer.socket.send(hello, zmq.NOBLOCK)
                        ask_at[i] = now + config.JOIN_ASK_MS / 1000
                    except zmq.Again:
                        dialer.failing(now)
            for dealer, _ in poller.poll(config.REDIAL_MS):
                read = reader.read(dealer.recv())
                other = other or (read is not None and read.greeting.version != PROTOCOL_VERSION)
                for message in read.messages if read is not None else ():
                    if isinstance(message, Welcome):
                        return message.ring
        for seed, why in refusals.items():
            raise CannotJoin(f"cannot join: the node at {seed} {why}. See --key and --identities")
        text = (
            "uses another version of the protocol"
            if other
            else "no node of a cluster answers there"
        )
        raise CannotJoin(
            f"cannot join through {', '.join(seeds)}: {text}. Check the address, and that the node is running"
        )
    finally:
        context.destroy(0)


def may_stand_outside(ring: Ring, name: str, address: str, cluster: str) -> None:
    """Refuse a node whose name or address does not fit this cluster. A member whose disk is new
    fits.

    `cluster` is the expected name of the cluster, if one was given. Raises `CannotJoin`.
    """
    if cluster and ring.cluster != cluster:
        raise CannotJoin(
            f"the nodes named by --join belong to cluster {ring.cluster!r}, not {cluster!r}"
        )
    for member in ring.members:
        if member.id == name and member.address != address:
            raise CannotJoin(
                f"{name} is a member already, at {member.address}: give this node another name"
            )
        if member.id != name and member.address == address:
            raise CannotJoin(
                f"{member.id} has the address {address} already: listen on another one"
            )


class Founding:
    """A founder, until it has a ring. Times are seconds of a steady clock."""

    def __init__(self, mine: Founder, transport: Transport, log: logging.Logger) -> None:
        self._mine = mine
        self._transport = transport
        self._log = log
        self._planned = found(mine.cluster, mine.founders, mine.n, mine.q)
        """The ring that the flags describe, without labels."""
        self._others = [member.id for member in mine.founders if member.id != mine.member.id]
        self._agreed: dict[NodeId, tuple[Member, float]] = {}
        """Founder with the same flags -> its labels, and when it spoke last."""
        self._differing: dict[NodeId, tuple[str, float]] = {}
        """Founder with other flags -> which, and when it spoke last."""
        self._began = time.monotonic()
        self._listened = 0.0
        """For how long members could have been heard. A stall of this host does not count."""
        near = is_loopback(parse_address(mine.member.address)[0])
        self._patience = (config.LONE_FOUNDER_MS if near else config.LONE_FOUNDER_FAR_MS) / 1000
        self.existed = False
        """Whether the ring came from a member."""

    def run(self) -> Ring:
        """Wait for the ring, however long that takes. Raises `CannotJoin`."""
        transport = self._transport
        transport.join_ring(replace(self._planned, cluster_id=0))
        tell_at, now = 0.0, time.monotonic()
        while True:
            before, now = now, time.monotonic()
            self._listened += min(now - before, config.FOUNDER_MS / 2000)
            if now >= tell_at:
                tell_at = now + config.FOUNDER_MS / 1000
                transport.tell({peer: [self._mine] for peer in self._others})
            transport.tend(now)
            for _, messages in transport.take_returned():
                self._hear(None, messages, now)
            for sender, messages in transport.receive():
                self._hear(sender, messages, now)
            if (ring := self._offered(now) or self._made(now)) is not None:
                return ring
            self._tell_obstacles(now)
            transport.router.poll(config.FOUNDER_MS // 5)

    def _hear(self, sender: Address | None, messages: list[Message], now: float) -> None:
        """Take what a founder or a client says. `sender` is None for an answer."""
        if isinstance(sender, bytes):
            who = self._state(now)
            rids = (getattr(ask, "rid", 0) for ask in messages)
            self._transport.send([(sender, [Failed.of(who, rid) for rid in rids])])
            return
        for theirs in messages:
            if not isinstance(theirs, Founder) or member_problem(theirs.member):
                continue
            name = theirs.member.id
            self._agreed.pop(name, None)
            self._differing.pop(name, None)
            if problem := differing_flags(self._mine, theirs, name):
                if len(self._differing) < config.WARNINGS_MAX:
                    self._differing[name] = problem, now
                if sender is not None and sender not in self._others:  # else it hears this anyway
                    self._transport.tell({sender: [self._mine]})
            elif sender in self._others and sender == name:
                self._agreed[name] = theirs.member, now

    def _missing(self, now: float) -> list[NodeId]:
        """The founders that have not said lately that they agree."""
        since = now - config.FOUNDER_LAPSE_MS / 1000
        return [n for n in self._others if n not in self._agreed or self._agreed[n][1] < since]

    def _state(self, now: float) -> Failure:
        """What this bootstrap node waits for."""
        me = self._mine.member.id
        since = now - config.FOUNDER_LAPSE_MS / 1000
        self._differing = {n: told for n, told in self._differing.items() if told[1] >= since}
        if self._differing:
            differences = "; ".join(text for _, (text, _) in sorted(self._differing.items()))
            return causes.BOOTSTRAP_MISMATCH(node=me, differences=differences)
        missing = ", ".join(self._missing(now)) or "the first ring"
        return causes.BOOTSTRAP_WAITING(node=me, missing=missing)

    def _made(self, now: float) -> Ring | None:
        """The ring of a new cluster, if this node is the one to make it, and all agree."""
        me = self._mine.member
        patient = not self._others and self._listened < self._patience
        if patient or me.id != self._mine.founders[0].id or self._missing(now):
            return None
        members = (me, *(self._agreed[name][0] for name in self._others))
        mine, chance = self._mine, secrets.randbits(32)
        return found(mine.cluster, members, mine.n, mine.q, chance, placement=mine.placement)

    def _offered(self, now: float) -> Ring | None:
        """A ring of the cluster that this node belongs to, if a member has sent one. Raises
        `CannotJoin`.
        """
        me = self._mine.member
        while self._transport.offered:
            _, ring = self._transport.offered.popitem()
            if ring_problem(ring) or not (self._others or founded_alike(ring, self._planned)):
                continue
            member = ring.member(me.id)
            former = (
                member is None and ring.generation(me.id) and ring.cluster == self._mine.cluster
            )
            if not former and (member is None or member.address != me.address):
                other = events.BOOTSTRAP_OTHER_CLUSTER(
                    cluster=ring.label, node=me.id, address=me.address
                )
                self._transport.strangers.warn(other, now)
            elif problem := differing_flags(self._mine, ring, f"cluster {ring.label}"):
                raise CannotJoin(
                    f"the cluster exists, and was bootstrapped with other flags: {problem}"
                )
            else:
                self.existed = True
                return ring
        return None

    def _tell_obstacles(self, now: float) -> None:
        strangers, security = self._transport.strangers, self._transport.security
        if security is not None:
            security.on_turn(now * 1000, None, lambda event: strangers.warn(event, now))
        state = self._state(now)
        if self._differing or now - self._began > config.FOUNDER_LAPSE_MS / 1000:
            obstacle = events.BOOTSTRAP_FLAGS_DIFFER if self._differing else events.BOOTSTRAP_WAITS
            strangers.warn(obstacle(state=state.sentence), now)
        while strangers.warnings:
            log_occurrence(self._log, strangers.warnings.pop(0), kind="founding")
