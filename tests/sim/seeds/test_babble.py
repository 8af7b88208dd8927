"""A cluster in which one member, and a client, talk nonsense: nobody dies of it, and nothing is
lost or stuck.

`BABBLE=A..B pytest tests/sim/seeds/test_babble.py` says what those seeds say; `make fuzz` does it for an
hour, to real nodes too. The babbler itself: `babble.py`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from random import Random

import pytest

from kvnode.core.topology.speakers import Speakers
from kvnode.protocol import messages as m
from kvnode.protocol.codec import (
    CLIENT,
    MEMBER_PROTOCOL,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.types import ALL, Address, NodeId
from kvnode.sim.world.world import World
from tests.harness.sim.babble import KEYS, KINDS, SAFE, Babbler
from tests.harness.sim.stories import HASTY, converge

HONEST = ("n1", "n2", "n3", "n4")
LIAR = NodeId("n5")
CROWD = b"crowd"
EACH_MS = 20
SPEAKS_MS = 4_000


def seeds() -> list[int]:
    """Those of `BABBLE`, else one."""
    first, _, last = os.environ.get("BABBLE", "1..1").partition("..")
    return list(range(int(first), int(last or first) + 1))


class Mouth:
    """Something at an address that hears everything and answers nonsense."""

    up, boot = True, 1

    def __init__(self, world: World, name: Address, seed: int) -> None:
        self._world, self._name = world, name
        self._babbler = Babbler(Random(seed), world.ring)
        self._decoder = Decoder(
            m.Message, of_nodes=MEMBER_PROTOCOL if isinstance(name, str) else PROTOCOL_VERSION
        )
        self._greeting = (
            Speakers(world.ring, NodeId(name), 1, f"{name}:7000", 0).to_callers
            if isinstance(name, str)
            else encode_greeting(Greeting(PROTOCOL_VERSION, world.ring.cluster_id, CLIENT, "", 1))
        )
        world.network.attach(name, self)

    def arrive(self, sender: Address, frame: bytes | bytearray) -> None:
        """Someone says something: remember it, and mostly answer."""
        read = self._decoder.read(bytes(frame))
        assert read is not None and not read.dropped, f"{sender!r} says what nobody can read"
        self._tell(sender, self._babbler.answers(read.messages))

    def speak(self) -> None:
        """A few words to everyone."""
        name = NodeId(self._name) if isinstance(self._name, str) else None
        for to in HONEST:
            self._tell(
                NodeId(to), self._babbler.chatter(name, int(self._world.node(to).local.wall))
            )

    def _tell(self, to: Address, messages: list[m.Message]) -> None:
        if messages:
            self._world.network.send(
                self._name, to, encode_batches(self._greeting, messages), once=True
            )


class Story:
    """Honest clients at work while the babblers talk."""

    def __init__(self, seed: int) -> None:
        self.world = World(seed, nodes=5, settings=HASTY)
        self.world.run(2_000)
        self.rng = Random(seed)
        self.last: dict[str, bytes] = {}

    def write(self, number: int) -> None:
        """One more value of a key that no babbler names."""
        name, value = f"{SAFE.decode()} {self.rng.randrange(20)}", b"%d" % number
        call = self.world.wait(self.world.put(name, value, self.rng.choice(HONEST)))
        if isinstance(call.result, m.Written):
            self.last[name] = value

    def babble(self, ms: int) -> None:
        """One member and one client talk, to all others, all the time."""
        self.world.crash(LIAR)
        mouths = [
            Mouth(self.world, LIAR, self.world.seed),
            Mouth(self.world, CROWD, self.world.seed + 1),
        ]
        for number in range(ms // EACH_MS):
            for mouth in mouths:
                mouth.speak()
            self.world.run(EACH_MS)
            if number % 5 == 0:
                self.write(number)

    def silence(self) -> None:
        """The honest member returns to its address; what clients ordered is taken back."""
        world = self.world
        world.network.attach(LIAR, world.node(LIAR))
        world.restart(LIAR)
        for name in HONEST:
            world.order(name, m.PauseRepair(1, False))
            world.order(name, m.ThrottleHints(1, 2_000))
            world.order(name, m.ThrottleMoves(1, 0))
            world.order(name, m.ClearStaged(1))
        world.run(5_000)
        converge(world)


def why_not_writable(world: World, key: bytes) -> str:
    """Why a key cannot be written, in the mode it is written in; empty where it can."""
    via = world.owners(key)[1]
    seen = world.wait(world.get(key, via, r=ALL))
    context = seen if isinstance(seen.result, m.Got) else None
    put = world.wait(world.put(key, b"again", via, context=context))
    strong = (
        put
        if isinstance(put.result, m.Written)
        else world.wait(world.put(key, b"again", via, mode="strong"))
    )
    return "" if isinstance(strong.result, m.Written) else f"{key!r}: {put.result}, {strong.result}"


@pytest.mark.parametrize("seed", seeds())
def test_nonsense_stops_no_node_loses_no_key_and_leaves_none_that_cannot_be_written(
    seed: int,
) -> None:
    """A member answers every question with nonsense and asks some of its own; so does a client."""
    story = Story(seed)
    story.babble(SPEAKS_MS)
    world = story.world
    assert [name for name in HONEST if not world.node(name).up] == []
    assert world.ring.epoch == 1, "a ring that nobody chose"

    story.silence()
    for name, value in story.last.items():
        assert value in world.wait(world.get(name, world.owners(name)[0], r=ALL)).values, name
    stuck = [
        why_not_writable(world, key) for key in (*KEYS, *map(str.encode, story.last), b"fresh")
    ]
    assert not any(stuck), stuck
    assert isinstance(world.reshape("n1", (m.ChangeKind.LEAVE, "n5", "")), m.Committed), (
        "the ring can be changed"
    )


def test_the_babbler_knows_every_message_there_is() -> None:
    """A type that is added to the codec is babbled from that day on."""
    babbler = Babbler(Random(1), World(1).ring)

    def said() -> Iterator[type]:
        for kind in KINDS:
            yield type(babbler.say(kind))

    assert tuple(said()) == KINDS
