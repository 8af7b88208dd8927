"""Contacts: the members that hear this node and are heard by it, for the Sentinel port.

Promises: neither a start nor a join counts as the loss of a majority, and neither does a time in which
this node was not listening. Never: counts a member that says it does not hear this node.

    a member is   if
    awaited       it has not spoken yet, and is not given up
    heard         it has spoken, and is not given up
    in contact    it is heard, not suspected, and hears this node
    given up      it is silent for `SENTINEL_DOWN_MS`, or for `SILENT_MS` without a connection
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from kvnode import config
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol.liveness import Beat, SentinelState
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId


class Peer(Struct, gc=False):
    """What a member's last heartbeat has said."""

    silent_since: Millis
    has_spoken: bool = False
    hears_me: bool = True
    is_given_up: bool = False
    sentinel: SentinelState | None = None
    """None if it has no Sentinel port."""


class Contacts:
    """The contacts of one node, as of the last `update`."""

    def __init__(
        self, local: Local, gossiped: Callable[[NodeId], bool], connected: Callable[[NodeId], bool]
    ) -> None:
        """`gossiped` tells whether any word of a member has arrived, also by way of others, and
        `connected` whether the connection to it stands.
        """
        self._connected = connected
        self._local = local
        self._gossiped = gossiped
        self._peers: dict[NodeId, Peer] = {}
        self._updated_at: Millis | None = None
        self.heard: dict[NodeId, SentinelState | None] = {}
        """The members that this node hears, and their Sentinel ports."""
        self.mutual: dict[NodeId, SentinelState | None] = {}
        """Those of them that hear this node, too."""
        self.unheard: tuple[NodeId, ...] = ()
        """The members that it has given up."""
        self.has_news = False
        """Whether a Sentinel port has said something new since the last `update`."""
        self.has_majority = False
        self.cut_off = False
        """Invariant: not together with `has_majority`. Neither holds while members are awaited."""

    @property
    def is_direct(self) -> bool:
        """Whether all members send their heartbeats to each other."""
        return len(self._local.routes.others) < config.DIRECT_BEATS_MAX

    @property
    def stalled(self) -> bool:
        """Whether this node has stood still for so long that others may have given it up."""
        local, last = self._local, self._updated_at
        return last is not None and local.now - last >= config.FRONT_TIMEOUT_MS

    def on_beat(self, beat: Beat) -> None:
        """The newest heartbeat of a member has come from that member itself."""
        if beat.sentinel is not None:
            unheard = beat.sentinel.unheard
        else:
            unheard = tuple(suspicion.node for suspicion in beat.alive.suspects)
        local, before = self._local, self._peers.get(beat.alive.node)
        self.has_news |= before is None or before.sentinel != beat.sentinel
        self._peers[beat.alive.node] = Peer(
            silent_since=local.now,
            has_spoken=True,
            hears_me=local.me not in unheard,
            sentinel=beat.sentinel,
        )

    def update(self, now: Millis) -> None:
        """Sort the members by what was heard of them until now."""
        local = self._local
        self._forgive(now)
        self.has_news = False
        self._peers = {node: self._peers.get(node) or Peer(now) for node in local.routes.others}
        self.heard, self.mutual, awaited = {}, {}, 0
        for node, peer in self._peers.items():
            peer.is_given_up = self._gives_up(node, peer, now)
            if peer.is_given_up:
                continue
            if not (peer.has_spoken or (not self.is_direct and self._gossiped(node))):
                awaited += 1
                continue
            self.heard[node] = peer.sentinel
            if peer.hears_me and node not in local.peers.suspected:
                self.mutual[node] = peer.sentinel
        self.unheard = tuple(node for node, peer in self._peers.items() if peer.is_given_up)
        needed = majority(len(local.routes.members)) - 1
        self.cut_off = not local.routes.is_member or len(self.mutual) + awaited < needed
        self.has_majority = not self.cut_off and (self.has_majority or len(self.mutual) >= needed)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not (self.has_majority and self.cut_off), "a majority is cut off"
        assert self.mutual.keys() <= self.heard.keys() - set(self.unheard), "an unheard contact"

    def _forgive(self, now: Millis) -> None:
        """The time in which this node was not listening is nobody's silence."""
        passed = 0 if self._updated_at is None else now - self._updated_at
        if self.stalled or not self._local.routes.is_member:  # nobody beats to an outsider
            self._peers.clear()
            self.has_majority = False
        elif passed > 2 * config.BEAT_MS or self._local.deaf:
            for peer in self._peers.values():
                peer.silent_since = min(now, peer.silent_since + passed)
        self._updated_at = now

    def _gives_up(self, node: NodeId, peer: Peer, now: Millis) -> bool:
        if not self.is_direct:
            return node in self._local.peers.suspected
        silence = now - peer.silent_since
        if peer.is_given_up or silence >= config.SENTINEL_DOWN_MS:
            return True
        return silence >= config.SILENT_MS and not self._connected(node)

    @property
    def has_prompt_majority(self) -> bool:
        """Whether it would have a majority without the contacts that have missed two heartbeats."""
        if not self.is_direct:
            return self.has_majority
        late = self._local.now - config.SILENT_MS
        prompt = sum(self._peers[node].silent_since > late for node in self.mutual)
        return prompt + 1 >= majority(len(self._local.routes.members))

    def is_in_doubt(self, node: NodeId) -> bool:
        """Whether a member has been silent for so long that all will soon hear it, or give it up."""
        peer = self._peers.get(node)
        if peer is None or not self.is_direct:
            return False
        silence = self._local.now - peer.silent_since
        return config.SENTINEL_DOUBT_MS <= silence < config.SENTINEL_DOWN_MS + config.BEAT_MS

    @property
    def next_given_up_at(self) -> Millis:
        """When a member that is in doubt will have been silent for too long."""
        times = [
            peer.silent_since + config.SENTINEL_DOWN_MS
            for node, peer in self._peers.items()
            if not peer.is_given_up and self.is_in_doubt(node)
        ]
        return min(times, default=NO_TIMER)
