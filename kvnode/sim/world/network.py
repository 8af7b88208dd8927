"""The network: frames between nodes, and between clients and nodes, late, lost, twice or not at
all.

Promises: bytes arrive as they were sent, unless a link's weather damages them. Frames are lost only
by settings that a test can read. Never: keeps an order: each frame draws its own delay.

What happens to a frame, in this order:
  1. its link is cut           dropped, or kept until the cut heals and then late (as TCP would), unless
                               the receiver has restarted meanwhile: that was another connection
     its connection is broken  dropped (`broken`)
  2. the receiver is down      the sender may be told; then dropped, or kept a moment
  3. its link has `weather`    dropped, doubled, late, held so that others pass it, or damaged
     otherwise                 by `loss` and `duplication`: dropped, or sent twice, each with its own delay

This loss is harsher than ZeroMQ's, whose connections lose whole suffixes. Requests are never
doubled: no transport of ours does that, and a second `Put` would be a second write.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from random import Random
from typing import NamedTuple, Protocol

from msgspec import Struct
from msgspec.structs import replace

from kvnode import config
from kvnode.protocol.faults import spoilt
from kvnode.protocol.types import Address
from kvnode.sim.world.clock import Tenths, tenths
from kvnode.sim.world.timeline import Timeline, Trace


class Port(Protocol):
    """The place where frames for an address arrive."""

    up: bool
    boot: int

    def arrive(self, sender: Address, frame: bytes | bytearray) -> None:
        """Take in a frame."""
        ...


class Parcel(Struct, frozen=True, gc=False):
    """A frame on its way."""

    sender: Address
    to: Address
    frame: bytes | bytearray
    boot: int
    """The receiver's boot when the frame was sent."""


class Weather(NamedTuple):
    """What happens to the frames that one node sends to another. Shares are per cent."""

    delay: Tenths = 0
    """How much longer each frame takes."""
    jitter: Tenths = 0
    """By how much that may differ."""
    loss: float = 0
    duplication: float = 0
    overtaken: float = 0
    """Share of frames that are held back, so that later ones pass."""
    corruption: float = 0


CLEAR = Weather()
DATA_CONNECTION, CONTROL_CONNECTION = "data", "control"
RESET_MS = config.KEEPALIVES * config.KEEPALIVE_S * 1000 + config.REDIAL_MS
"""After so long without progress a connection is made anew."""


class BrokenConnections(Struct):
    """A fault of the two connections of one node to another, as a firewall or a wrong MTU causes it."""

    dead: str = ""
    """The connection that carries nothing: `DATA_CONNECTION` or `CONTROL_CONNECTION`."""
    largest: int = 0
    """A longer frame holds up its connection until that is made anew, and all on it is lost. 0 for no limit."""
    stuck_until: dict[str, Tenths] = {}

    def drops(self, connection: str, size: int, now: Tenths) -> bool:
        """Whether a frame is lost."""
        if connection == self.dead or now < self.stuck_until.get(connection, 0):
            return True
        if 0 < self.largest < size:
            self.stuck_until[connection] = now + tenths(RESET_MS)
        return 0 < self.largest < size


class Network:
    """Every link of the world."""

    def __init__(self, timeline: Timeline, trace: Trace, rng: Random) -> None:
        self._timeline = timeline
        self._trace = trace
        self._rng = rng
        self._ports: dict[Address, Port] = {}
        self._cut: dict[tuple[Address, Address], None] = {}
        self._held: list[Parcel] = []
        self.delay: tuple[Tenths, Tenths] = (1, 20)
        """Shortest and longest time that a frame takes: 0.1 to 2 ms."""
        self.loss = 0.0
        self.duplication = 0.0
        self.reports_lost = 0.5
        """How often a sender learns that a peer's connection is down."""
        self.holds_cut = 0.3
        """How often a frame into a cut arrives after the cut has healed."""
        self.keeps = 0.3
        """How often a frame waits for a peer that is down, for as long as a transport would keep
        it."""
        self.weather: dict[tuple[Address, Address], Weather] = {}
        """Sender and receiver -> the weather on that link."""
        self.broken: dict[tuple[Address, Address], BrokenConnections] = {}
        """The same for faults that tell the two connections apart. Without one, an echo shares the frame of
        its heartbeat, which halves the frames of an idle run."""
        self.spoilt = 0
        """Frames that were damaged."""
        self.in_flight = 0
        """Frames that have yet to arrive."""

    def attach(self, address: Address, port: Port) -> None:
        """Deliver frames for this address to this port."""
        self._ports[address] = port

    # ---- partitions ------------------------------------------------------------------------

    def cut(
        self, senders: Collection[Address], receivers: Collection[Address], *, one_way: bool = False
    ) -> None:
        """Stop all frames from any sender to any receiver, and back unless `one_way`."""
        for sender in senders:
            for receiver in receivers:
                self._cut[sender, receiver] = None
                if not one_way:
                    self._cut[receiver, sender] = None

    def is_up(self, address: Address) -> bool:
        """Whether a process listens at this address."""
        return address in self._ports and self._ports[address].up

    def is_cut(self, sender: Address, receiver: Address) -> bool:
        """Whether frames in this direction are stopped."""
        return (sender, receiver) in self._cut

    def heal(self) -> None:
        """Let every link work again. Frames that it held arrive late."""
        self._cut.clear()
        held, self._held = self._held, []
        for parcel in held:
            # If the receiver has restarted, the connection is gone, and the frame with it.
            if parcel.boot == self._ports[parcel.to].boot:
                self._ship(parcel)

    # ---- frames ----------------------------------------------------------------------------

    def send(
        self,
        sender: Address,
        to: Address,
        frames: Iterable[bytes | bytearray],
        *,
        once: bool,
        connection: str = DATA_CONNECTION,
    ) -> bool:
        """Hand over frames. False if the sender learns that the receiver's connection is down.

        `once` says that the frames carry a request and must not be doubled.
        """
        handed = True
        port = self._ports[to]
        up, boot = port.up, port.boot
        broken = self.broken.get((sender, to)) if self.broken else None
        for frame in frames:
            if broken is not None and broken.drops(connection, len(frame), self._timeline.now):
                continue
            parcel = Parcel(sender, to, frame, boot)
            if self._cut and (sender, to) in self._cut:
                self._into_cut(parcel)
            elif not up:
                handed &= self._to_nobody(parcel, once=once)
            elif self.weather and (weather := self.weather.get((sender, to))) is not None:
                self._through(parcel, weather, once=once)
            elif not self.loss or self._rng.random() >= self.loss:
                self._ship(parcel)
                if self.duplication and not once and self._rng.random() < self.duplication:
                    self._ship(parcel)
        return handed

    def _through(self, parcel: Parcel, weather: Weather, *, once: bool) -> None:
        """Send a frame over a link that has weather."""
        if self._happens(weather.loss):
            return
        late = weather.delay + self._rng.randrange(-weather.jitter, weather.jitter + 1)
        if not once and self._happens(weather.duplication):
            self._ship(parcel, late)
        if self._happens(weather.overtaken):
            late += tenths(config.FAULT_OVERTAKEN_MS)
        if self._happens(weather.corruption):
            self.spoilt += 1
            parcel = replace(parcel, frame=spoilt(parcel.frame, parcel.frame[0] + 1, self._rng))
        self._ship(parcel, late)

    def _happens(self, percent: float) -> bool:
        """Draw whether something of this likelihood happens."""
        left = percent - self._rng.randrange(100)
        return self._rng.random() < left if 0 < left < 1 else left > 0

    def _ship(self, parcel: Parcel, late: Tenths = 0) -> None:
        low, high = self.delay
        self.in_flight += 1
        wait = late + low + int(self._rng.random() * (high - low + 1))
        self._timeline.after(wait, self._arrive, parcel)

    def _arrive(self, parcel: Parcel) -> None:
        self.in_flight -= 1
        sender, to, frame = parcel.sender, parcel.to, parcel.frame
        if self._cut and (sender, to) in self._cut:
            return self._into_cut(parcel)
        port = self._ports[to]
        if not port.up:
            return None
        self._trace.frame(sender, to, frame)
        return port.arrive(sender, frame)

    def _into_cut(self, parcel: Parcel) -> None:
        if self._rng.random() < self.holds_cut:
            self._held.append(parcel)

    def _to_nobody(self, parcel: Parcel, *, once: bool) -> bool:
        """Send a frame to a peer that is down. False if the sender is told: then a request does not
        arrive.
        """
        if self._rng.random() >= self.reports_lost:
            return True
        if not once and self._rng.random() < self.keeps:
            self.in_flight += 1
            self._timeline.after(
                1 + int(self._rng.random() * config.KEPT_MS * 10), self._arrive, parcel
            )
        return False
