"""A client session that nobody carries anything for: what it wants to send can be looked at."""

from __future__ import annotations

from random import Random

from kvctl.client.session import Call, Session
from kvnode.core.placement.founding import found, parse_members
from kvnode.protocol.authors import TO_BE_NAMED, Author
from kvnode.protocol.messages import Get, Hello, Message, Put, Welcome
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import EVENTUAL, NodeId

RING = found(
    "test", parse_members("n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3,n4=127.0.0.1:4"), 3, 16
)


def welcome(ring: Ring = RING, rid: int = 0) -> Welcome:
    return Welcome(
        rid=rid,
        node=NodeId("n1"),
        boot=1,
        ring=ring,
        durability="fsync",
        max_pair_bytes=10_000,
        deadline_ms=2_000,
        version="0",
        wall_ms=1_795_000_000_000,
    )


class ManualSession(Session):
    """A session whose clock is set by hand."""

    def __init__(self, seed=1):
        self.time = 0.0
        super().__init__(("127.0.0.1:1",), seed << 32, Author(Random(seed)), lambda: self.time)

    def tick(self, now=None):
        self.time = self.time if now is None else now
        super().tick()


def session(*, met: int = len(RING.members)) -> ManualSession:
    """A session that has the ring, and has read the clocks of so many members."""
    made = ManualSession()
    made.tick(10.0)
    for member in RING.members[:met]:
        made.ask_time(member.address)
        (hello,) = made.take()[member.address]
        assert isinstance(hello, Hello)
        made.receive(member.address, [welcome(rid=hello.rid)])
    return made


def owners(key: bytes) -> list[str]:
    from kvnode.protocol.ring import partition_of

    return [RING.members[i].address for i in RING.owners[partition_of(key, RING.q)]]


def sent(s: Session) -> tuple[str, Message]:
    """The one request that is to be sent now; asking a node for the time does not count."""
    out = [(a, m) for a, messages in s.take().items() for m in messages if not isinstance(m, Hello)]
    assert len(out) == 1
    return out[0]


def start(s: Session, ask: Get | Put, seconds: float = 2.0) -> Call:
    call = Call(ask, s.now + seconds)
    s.start(call)
    return call


def get(s: Session, key: bytes = b"k") -> Get:
    return Get(rid=s.next_rid(), key=key, r=0, mode=EVENTUAL, timeout_ms=2000)


def put(s: Session, mode: int = EVENTUAL, value: bytes | None = b"v", context: bytes = b"") -> Put:
    return Put(
        rid=s.next_rid(),
        key=b"k",
        value=value,
        w=0,
        mode=mode,
        timeout_ms=2000,
        context=context,
        author=TO_BE_NAMED,
    )


def nameless(s: Session) -> Put:
    """What a client of another library may send."""
    return Put(rid=s.next_rid(), key=b"k", value=b"v", w=0, mode=EVENTUAL, timeout_ms=2000)
