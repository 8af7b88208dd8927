"""A babbler: says every message there is, well-typed and senseless, in a member's name or as a
client.

Promises: the types are taken from the codec, so a new message is babbled from the day it is there;
the same seed says the same. Never: a write, or a change of the ring, that would pass as an honest
one: whoever is a member may do that. So it names no key that begins with `SAFE`, and its rings are
the true one or broken. Nor does it answer what it remembers of a node's disk: who is told of a
later life of its own must stop.

    babbler = Babbler(Random(7), ring)
    babbler.hear(message)       what it is told it repeats: ids of questions, ballots, epochs, spans
    babbler.say()               anything
    babbler.answer(message)     something that passes for an answer, under the right id
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from enum import IntEnum
from functools import cache
from random import Random
from typing import Annotated, Any, ClassVar, get_args, get_origin, get_type_hints

import msgspec
from msgspec.structs import replace

from kvnode.protocol import messages as m
from kvnode.protocol.liveness import Tenure
from kvnode.protocol.ring import Member, Move, Ring
from kvnode.protocol.types import TIME_MAX, Ballot, NodeId, Version, encode_record
from kvnode.protocol.wire import Count

KINDS: tuple[type[m.Wire], ...] = get_args(m.Message)
UNBOUNDED = msgspec.Meta()
SAFE = b"safe"
"""Keys that begin so are named by nobody but their own clients."""
KEYS = (b"k", b"babble", b"{tag}1", b"\0", b"x" * 1024)
EDGES = (
    0,
    1,
    2,
    3,
    15,
    16,
    255,
    16_384,
    1 << 20,
    1 << 31,
    1 << 32,
    TIME_MAX,
    (1 << 63) - 1,
    1 << 63,
    (1 << 64) - 1,
)
NAMES = ("n1", "n2", "n3", "n9", "", "*", "a b", "x" * 64, "\N{SNOWMAN}")
ADDRESSES = (
    "*:1",
    "0.0.0.0:7000",
    "n9:7000",
    "",
    ":",
    "127.0.0.1:0",
    "a b:7",
    "tcp://x:7",
    "[::1:7",
    "-x:7",
)
ANSWERS: dict[type, tuple[type[m.Wire], ...]] = {
    m.Get: (m.Got, m.Failed, m.Stale),
    m.Put: (m.Written, m.Failed, m.Stale),
    m.ReadBatch: (m.ReadBatchAnswer,),
    m.ReadReplica: (m.ReplicaRead, m.ReplicaSame, m.Stale),
    m.ReadHint: (m.ReplicaRead,),
    m.WriteReplica: (m.ReplicaWritten, m.HintKept, m.Stale),
    m.WriteBatch: (m.BatchAnswer, m.ReplicaWritten),
    m.PrepareRegisters: (m.Votes, m.BatchAnswer),
    m.AcceptRegisters: (m.Votes,),
    m.ProposeRegisters: (m.Votes,),
    m.KeepHint: (m.HintKept, m.ReplicaWritten, m.Stale),
    m.ScanReplica: (m.ReplicaScanned,),
    m.Report: (m.Reported,),
    m.ExplainReplica: (m.ReplicaExplained,),
    m.CompareTree: (m.TreeCompared, m.KeysCompared),
    m.CompareKeys: (m.KeysCompared, m.TreeCompared),
    m.Reap: (m.ReapAnswer,),
    m.ReadRegister: (m.RegisterRead, m.Votes),
    m.ReapRegister: (m.RegisterReapAnswer,),
    m.DecreePrepare: (m.DecreePromised, m.DecreeOutbid, m.DecreeAccepted),
    m.DecreeAccept: (m.DecreeAccepted, m.DecreeOutbid),
    m.AskVotes: (m.VotesKnown,),
    m.AskFile: (m.SpanFile,),
}
"""Question -> what an honest member might say to it. `ReplicaRefused` answers any of them."""


@cache
def hints_of(kind: type) -> dict[str, Any]:
    """A struct's fields and their types, bounds included."""
    hints = get_type_hints(kind, include_extras=True)
    return {name: hint for name, hint in hints.items() if get_origin(hint) is not ClassVar}


class Babbler:
    """One that has nothing to say."""

    def __init__(self, rng: Random, ring: Ring) -> None:
        self._rng = rng
        self.ring = ring
        self._heard: dict[tuple[str, Any], deque[Any]] = {}
        self._beats = self._asked = 0

    # ---- listening -------------------------------------------------------------------------

    def hear(self, message: m.Message) -> None:
        """Remember small things by the name of their field."""
        for name, hint in hints_of(type(message)).items():
            value = getattr(message, name)
            if type(value) in (int, Ballot) or (
                type(value) is bytes and len(value) < 2_048 and name != "key"
            ):
                self._heard.setdefault((name, hint), deque(maxlen=16)).append(value)

    # ---- speaking --------------------------------------------------------------------------

    def say(self, kind: type[m.Wire] | None = None) -> m.Message:
        """A message of this kind, or of any."""
        kind = kind if kind is not None else self._rng.choice(KINDS)
        made: m.Message = self._struct(kind)
        return made

    def answer(self, question: m.Message) -> m.Message | None:
        """What passes for an answer; None where none is expected."""
        kinds = ANSWERS.get(type(question))
        if kinds is None:
            return None
        answer: Any = self.say(self._rng.choice((*kinds, *kinds, m.ReplicaRefused)))
        if isinstance(answer, m.ReplicaWritten):
            return m.ReplicaWritten([question.rid, *answer.rids])  # type: ignore[union-attr]
        same = {name: getattr(question, name) for name in ("rid", "step") if hasattr(answer, name)}
        return replace(
            answer, **{name: value for name, value in same.items() if hasattr(question, name)}
        )  # type: ignore[no-any-return]

    def answers(self, questions: list[m.Message]) -> list[m.Message]:
        """What it says to what it is told: it leaves some questions open."""
        for question in questions:
            self.hear(question)
        made = (self.answer(question) for question in questions if self._rng.random() < 0.7)
        return [answer for answer in made if answer is not None]

    def chatter(self, name: NodeId | None, wall: int) -> list[m.Message]:
        """A few messages of its own accord; of a member also that it lives, so that it is asked."""
        said = [self.say() for _ in range(self._rng.randrange(4))]
        if name is None:
            return [self._numbered(message) for message in said]
        self._beats += 1
        return [*said, m.Beat(m.Alive(name, 100, self._beats, wall_ms=wall, steady_ms=wall))]

    def _numbered(self, message: m.Message) -> m.Message:
        """Requests of one client are told apart by their number."""
        self._asked += 1
        return (
            replace(message, rid=self._asked)
            if isinstance(message, m.Get | m.Put | m.Scan)
            else message
        )

    def _struct(self, kind: type) -> Any:
        if kind is Ring:
            return self.a_ring()
        if kind is m.DiskRemembered:
            return m.DiskRemembered(0, self._of(Tenure))
        return kind(**{name: self._field(name, hint) for name, hint in hints_of(kind).items()})

    def _field(self, name: str, hint: Any) -> Any:
        rng = self._rng
        is_bytes = bool not in get_args(hint) and hint != Count
        if name in ("record", "value") and is_bytes and rng.random() < 0.8:
            return self._record() if name == "record" or rng.random() < 0.5 else self._value(hint)
        if name == "address":
            return rng.choice(ADDRESSES)
        heard = self._heard.get((name, hint))
        if heard and rng.random() < 0.6:
            return rng.choice(heard)
        return self._of(hint)

    def _value(self, hint: Any) -> bytes:
        """Of a decree: a ring; of a put: a value."""
        return msgspec.msgpack.encode(self.a_ring()) if hint == m.Blob else b"v"

    def _of(self, hint: Any, bounds: msgspec.Meta = UNBOUNDED) -> Any:
        rng = self._rng
        origin, inner = get_origin(hint), get_args(hint)
        if origin is Annotated:
            return self._of(
                inner[0], next((x for x in inner[1:] if isinstance(x, msgspec.Meta)), bounds)
            )
        if origin is tuple and inner[1:] == (...,):
            return tuple(self._of(inner[0]) for _ in range(rng.choice((0, 1, 1, 2, 3))))
        if origin is tuple:
            return tuple(self._of(x) for x in inner)
        if origin is list:
            return [self._of(inner[0]) for _ in range(rng.choice((0, 1, 1, 2, 3)))]
        if origin is dict:
            return {self._of(inner[0]): self._of(inner[1]) for _ in range(rng.choice((0, 1, 2)))}
        if inner:
            return self._of(rng.choice(inner))
        plain = getattr(hint, "__supertype__", hint)
        if hint is NodeId:
            return NodeId(rng.choice(NAMES))
        if isinstance(plain, type) and issubclass(plain, msgspec.Struct):
            return self._struct(plain)
        if isinstance(plain, type) and issubclass(plain, IntEnum):
            return rng.choice(list(plain))
        if isinstance(plain, type) and issubclass(plain, tuple):
            return plain(*(self._of(x) for x in hints_of(plain).values()))  # type: ignore[arg-type]
        return self._plain(plain, bounds)

    def _plain(self, kind: Any, bounds: msgspec.Meta) -> Any:
        rng = self._rng
        if kind is int:
            low = int(bounds.ge) if bounds.ge is not None else -(1 << 63)
            high = int(bounds.le) if bounds.le is not None else (1 << 64) - 1
            return rng.choice([edge for edge in (low, high, *EDGES) if low <= edge <= high])
        if kind is bytes:
            fits = [x for x in (*KEYS, b"", b"\xc1") if (bounds.min_length or 0) <= len(x)]
            fits += [bytes(bounds.min_length)] if (bounds.min_length or 0) > 1 else []
            return rng.choice(
                [x for x in fits if bounds.max_length is None or len(x) <= bounds.max_length]
            )
        if kind is str:
            return rng.choice(
                [
                    x
                    for x in NAMES
                    if (bounds.min_length or 0) <= len(x) <= (bounds.max_length or 64)
                ]
            )
        if kind is bool:
            return rng.random() < 0.5
        if kind is float:
            return rng.choice((0.0, -1.0, 1e308, float("inf"), float("nan")))
        assert kind is type(None), kind
        return None

    # ---- what has a shape ------------------------------------------------------------------

    def _record(self) -> bytes:
        """An encoded record: odd, empty, of no versions, or none at all."""
        rng = self._rng
        if rng.random() < 0.2:
            return rng.choice((b"", b"\x90", b"\xc1", b"\xff" * 40))
        times = (0, 1, TIME_MAX, TIME_MAX - 1, 1 << 45)
        versions = [
            Version(
                actor=rng.choice(EDGES),
                time=rng.choice(times),
                past={rng.choice(EDGES): rng.choice(times)},
                value=b"babble",
                expires_at=rng.choice((0, 0, 1, (1 << 64) - 1)),
            )
            for _ in range(rng.choice((1, 1, 2)))
        ]
        return encode_record(tuple(versions))

    def a_ring(self) -> Ring:
        """The true ring, or one that nobody can have chosen."""
        return (
            self.ring
            if self._rng.random() < 0.2
            else self._rng.choice(list(broken_rings(self.ring)))
        )


def broken_rings(ring: Ring) -> Iterator[Ring]:
    """Rings of a later epoch that make no sense, each for another reason."""
    later = replace(ring, epoch=ring.epoch + 1)
    stranger = Member(NodeId("n9"), "n9:7000", "n9")
    none = tuple(() for _ in ring.owners)
    yield replace(later, owners=((len(ring.members),) * ring.n, *ring.owners[1:]))
    yield replace(later, owners=((-1,), *ring.owners[1:]))
    yield replace(later, owners=((0, 0, 0), *ring.owners[1:]))
    yield replace(later, owners=none)
    yield replace(later, owners=ring.owners[1:])
    yield replace(later, owners=())
    yield replace(later, members=())
    yield replace(later, members=(), owners=none, removed=ring.members)
    yield replace(later, members=(stranger,), owners=((0,),) * ring.q, removed=ring.members)
    yield replace(later, members=ring.members[:-1])
    yield replace(later, members=(*ring.members, ring.members[0]))
    yield replace(later, members=(replace(ring.members[0], address="*:7000"), *ring.members[1:]))
    yield replace(
        later, members=tuple(replace(member, address="n1:7000") for member in ring.members)
    )
    yield replace(later, members=(replace(ring.members[0], id=NodeId("")), *ring.members[1:]))
    yield replace(later, members=tuple(replace(member, weight=-9) for member in ring.members))
    yield replace(later, removed=ring.members[:1])
    yield replace(later, since=())
    yield replace(later, since=(1 << 62,) * ring.q)
    yield replace(later, since=(-1,) * ring.q)
    yield replace(later, moves=(Move(ring.q, (0,)),))
    yield replace(later, moves=(Move(-1, (0,)),))
    yield replace(later, moves=(Move(0, ()),))
    yield replace(later, moves=(Move(0, (99,)),))
    yield replace(later, moves=(Move(0, ring.owners[0]), Move(0, ring.owners[0])))
    yield replace(later, leaving=(NodeId("n9"),))
    yield replace(later, lost=(NodeId("n9"),))
    yield replace(later, q=ring.q * 2)
    yield replace(later, q=0)
    yield replace(later, q=ring.q + 1)
    yield replace(later, n=0)
    yield replace(later, n=-1)
    yield replace(later, cluster="")
    yield replace(later, cluster_id=ring.cluster_id ^ 1)
    yield replace(later, epoch=1 << 62)
    yield replace(later, epoch=-1)
    yield replace(later, owners=tuple(reversed(ring.owners)))
