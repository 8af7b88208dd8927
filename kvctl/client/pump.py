"""The pump: a session and its sockets, turned by whoever waits for an answer.

Both clients have one. Nothing happens between two turns: there is no thread.
"""

from __future__ import annotations

from collections.abc import Iterable
from random import SystemRandom
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kvctl.client.clocks import monotonic
from kvctl.client.errors import Invalid, NoEndpoint, Refused
from kvctl.client.links import Heard, Links
from kvctl.client.routes import FirstAnswers
from kvctl.client.session import Call, Session
from kvnode.protocol import causes
from kvnode.protocol.authors import Author
from kvnode.protocol.failures import Failure
from kvnode.protocol.requests import Failed, Welcome
from kvnode.protocol.ring import Ring

if TYPE_CHECKING:
    from kvnode.auth.keyfile import CurveKey

CONNECT_S = 2.0
"""How long a new client waits for the first answer of any node, unless its timeout is longer."""
POLL_MS = 50
"""How long one turn waits for answers at most."""
LOOK_S = 0.02
"""How often a turn looks at deadlines and connections."""
DIALLING_S = 0.002
"""How long a turn waits at most while a connection is being made."""
STALL_S = 0.05
"""What a turn of a client that connects takes beyond this time is a stall of its process."""
TRIES = 8
"""How often `update` starts again, unless told, when others write the same key at the same time."""


class Pump:
    """A session and its links."""

    def __init__(
        self,
        addresses: tuple[str, ...],
        author: Author,
        cluster_id: int = 0,
        key: CurveKey | None = None,
        rack: str = "",
    ) -> None:
        """`cluster_id` is that of the cluster which this client has reached before, if any."""
        self.session = Session(addresses, SystemRandom().getrandbits(31) << 32, author, rack=rack)
        self.links = Links(cluster_id, key)
        self._first = FirstAnswers(addresses)
        self._refusal: Failure | None = None
        """What an endpoint said in the place of a ring."""
        self._addresses = addresses
        self._look_at = 0.0
        self._ran_at = monotonic()

    def connect(self, within_s: float = CONNECT_S) -> None:
        """Learn the ring from the endpoints. Raises `NoEndpoint`, or `Invalid` if they are of several
        clusters.
        """
        session = self.session
        session.greet()
        deadline = monotonic() + within_s
        while not self.connected(deadline):
            self.turn(0.01)

    def connected(self, deadline: float) -> bool:
        """Whether the session has its first ring. Raises as `connect` does."""
        session, first, now = self.session, self._first, monotonic()
        self._discount_stall(now)
        first.connected = self.links.connected
        if first.complete(now) or (first.answers and now >= deadline + first.stalled):
            clusters = first.clusters()
            if len(clusters) > 1:
                named = (f"{', '.join(at)} of {ring.label}" for ring, at in clusters)
                raise Invalid(
                    f"the endpoints are of {len(clusters)} clusters: {'; '.join(sorted(named))}",
                    "--connect with the addresses of one of them",
                )
            for address, (welcome, heard_at) in first.answers.items():
                if welcome.ring.cluster_id == clusters[0][0].cluster_id:
                    session.welcomed(address, welcome, heard_at)
                else:
                    session.lost(address)
            first.answers.clear()
            self.links.follow(session.ring)
        elif session.ring is None and not first.answers:
            refusing = [address for address in self._addresses if address in self.links.refusals]
            if now >= deadline or len(refusing) == len(self._addresses):
                raise self._refused(refusing[0]) if refusing else self.no_answer()
        return session.ring is not None

    def _discount_stall(self, now: float) -> None:
        """While the cluster is being chosen, time in which this process stood still does not count
        against endpoints that have not answered: on a stalled host they had no chance.
        """
        gap, self._ran_at = now - self._ran_at - STALL_S, now
        if gap > 0 and self.session.ring is None:
            self._first.stalled += gap if self._first.answers else 0
            self.links.stalled(gap)

    @property
    def ring(self) -> Ring:
        """The ring by which the session routes requests, once it is connected."""
        assert self.session.ring is not None
        return self.session.ring

    def no_answer(self) -> NoEndpoint:
        """The error for a cluster of which no node has answered."""
        other = self.links.other_version
        addresses = ", ".join(self._addresses)
        if self._refusal:
            return NoEndpoint.of(self._refusal.with_hint("read the log of that node"))
        if other is not None:
            return NoEndpoint.of(causes.OTHER_PROTOCOL(addresses=addresses, protocol=other))
        return NoEndpoint.of(causes.NO_ANSWER(addresses=addresses))

    def _refused(self, address: str) -> Refused:
        """The error for a node that does not accept this client's key, or its lack of one."""
        return Refused.of(
            causes.HANDSHAKE_REFUSED(address=address, reason=self.links.refusals[address])
        )

    def turn(self, wait_s: float) -> None:
        """Send what is to be sent, wait for answers, and take them in."""
        session, links = self.session, self.links
        now = monotonic()
        if session.ring is None:
            self._discount_stall(now)
        if now >= self._look_at:
            # Before anything is sent: what waits for a connection that broke while the client was
            # idle has not left, and can go elsewhere.
            self._look(now)
        out = session.take()
        if session.ring is not links.ring:
            links.follow(session.ring)
        broken = links.send(out, now)
        if broken:
            wait_s = 0  # but what other nodes have said is read: it may be a new ring
        elif links.dialling:
            wait_s = min(wait_s, DIALLING_S)
        hedge_in = session.hedges.due_at - now
        if hedge_in < wait_s:
            wait_s = max(0, hedge_in + 0.001)
        self._receive(links.hear(links.poll(int(wait_s * 1000))))
        if links.dialling:
            self._look(now)
        for address, untouched in broken.items():
            self._first.failed.add(address)
            if address in links.refusals:
                session.note_refusal(address, self._refused(address))
            session.lost(address, out[address] if untouched else ())
        if hedge_in <= 0:
            session.hedge()

    def _receive(self, heard: Heard) -> None:
        """Hand answers to the session. Those before the first ring are compared first."""
        session, links = self.session, self.links
        if session.ring is None:
            heard += [(address, messages) for address, _, messages in links.misdirected]
            links.misdirected.clear()
            return self._collect(heard)
        for address, messages in heard:
            session.receive(address, messages)
        while links.misdirected:
            address, node, messages = links.misdirected.pop(0)
            session.misdirected(address, node, messages)
            links.redial(address, session.now)
        return None

    def _collect(self, heard: Heard) -> None:
        for address, messages in heard:
            for message in messages:
                if isinstance(message, Welcome):
                    self._first.answers[address] = message, self.session.now
                elif isinstance(message, Failed):
                    text = f"{address} does not serve this client: it is {message.sentence}"
                    self._refusal = replace(message.failure, sentence=text)
                    self._first.failed.add(address)
                    self.session.lost(address)

    def _look(self, now: float) -> None:
        """Find the connections that broke, and what is overdue."""
        self._look_at = now + LOOK_S
        last_words, gone = self.links.look(now)
        self._receive(last_words)
        self._first.failed.update(gone)
        for address, used in gone.items():
            if address in self.links.refusals:
                self.session.note_refusal(address, self._refused(address))
            self.session.lost(address, used=used)
        self.session.tick()

    def finish(self, calls: Iterable[Call]) -> None:
        """Turn until all these requests have ended."""
        waiting = [call for call in calls if call.outcome is None]
        wait_s = LOOK_S
        while waiting:
            self.turn(wait_s)
            waiting = [call for call in waiting if call.outcome is None]
            if waiting:
                left = min(call.deadline + call.grace for call in waiting) - monotonic()
                wait_s = min(max(left, 0.001), POLL_MS / 1000)
