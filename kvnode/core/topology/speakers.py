"""Speakers: whom a frame is from, and whether it is meant for this node.

Promises: a frame counts as a member's only if it comes from the present generation of that name, at
the address that this node's ring gives it. Never: acts on a message. The real transport and the
simulated one both ask here.

    for another cluster, name or generation    misdirected: the sender is told who answers here
    from a removed member, a clone, or a       from an *alias* such as `n3@1f0c22aa`, which is no
    member at a new address                    member: it may ask for the ring, or claim its address
    otherwise                                  from the member, or the outsider, of that name

A name has a new *generation* each time it is removed from the ring (`Ring.generation`).
"""

from __future__ import annotations

from collections import Counter
from zlib import crc32

from kvnode.protocol.codec import (
    MEMBER_PROTOCOL,
    NODE,
    OLDEST_PROTOCOL,
    PROTOCOL_VERSION,
    Greeting,
    encode_greeting,
)
from kvnode.protocol.ring import Ring
from kvnode.protocol.topology import AskRing, ClaimRefused, Founder, RingTold
from kvnode.protocol.types import ALIAS_MARK, NodeId

TO_CALLERS = frozenset({AskRing, RingTold, ClaimRefused, Founder})
"""What may be said to a node on the connection that it has dialled. That is the only way to an alias."""


def name_of(sender: str) -> NodeId:
    """The name that a sender claims, whether it is an alias or not."""
    return NodeId(sender.partition(ALIAS_MARK)[0])


def place_of(address: str) -> int:
    """An address in four bytes, for greetings."""
    return crc32(address.encode())


class Speakers:
    """How one node greets, and how it reads greetings, while it holds one ring."""

    def __init__(self, ring: Ring, me: NodeId, boot: int, address: str, generation: int) -> None:
        """`address` is the advertised one, and `generation` that of this node's disk."""
        self.ring = ring
        self._me, self._boot, self._generation = me, boot, generation
        self._place = place_of(address)
        self.addresses = {member.id: member.address for member in ring.members}
        self._places = {member.id: place_of(member.address) for member in ring.members}
        self._generations = Counter(former.id for former in ring.removed)
        self._to: dict[NodeId, bytes] = {}
        self.to_clients = self._greeting(PROTOCOL_VERSION, "")
        self.speak(MEMBER_PROTOCOL)

    def speak(self, protocol: int) -> None:
        """Greet nodes in this protocol from now on."""
        self.protocol = protocol
        self._to.clear()
        self.to_callers = self._greeting(protocol, "")
        """For answers to a node on the connection that it has dialled."""

    def to(self, peer: NodeId) -> bytes:
        """The beginning of each frame that this node sends to the address of a peer."""
        if peer not in self._to:
            self._to[peer] = self._greeting(self.protocol, peer)
        return self._to[peer]

    def _greeting(self, version: int, to: str) -> bytes:
        to_node = version != PROTOCOL_VERSION
        return encode_greeting(
            Greeting(
                version=version,
                cluster_id=self.ring.cluster_id,
                role=NODE,
                name=self._me,
                boot=self._boot,
                generation=self._generation,
                place=self._place,
                to=to,
                to_generation=self._generations.get(NodeId(to), 0),
                oldest=OLDEST_PROTOCOL if to_node else 0,
                newest=MEMBER_PROTOCOL if to_node else 0,
            )
        )

    def misdirected(self, greeting: Greeting) -> bool:
        """Whether a frame is meant for another node. A client need not name any."""
        if greeting.cluster_id != self.ring.cluster_id:
            return bool(greeting.cluster_id) or greeting.role == NODE
        return bool(greeting.to) and (
            greeting.to != self._me or greeting.to_generation != self._generation
        )

    def sender(self, greeting: Greeting) -> NodeId:
        """Whom a node's frame counts as from: its name, or an alias."""
        name = NodeId(greeting.name)
        if (
            greeting.generation == self._generations.get(name, 0)
            and self._places.get(name, greeting.place) == greeting.place
        ):
            return name
        return NodeId(f"{name}{ALIAS_MARK}{greeting.place:08x}")
