"""Transactions that read several keys and write one: all of them fit into one order in time.

Each write appends a word of its own. So the last value of a key tells the order of its writes, and
each read tells between which two it came. Those orders and that of time must form no circle.
"""

from __future__ import annotations

from graphlib import TopologicalSorter
from itertools import pairwise
from random import Random
from typing import Any, NamedTuple

import pytest

from kvctl.scenarios.simulating import Wanted
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.functions.together import LINK, LINKED, pack_step
from kvnode.protocol import messages as m
from kvnode.protocol.types import DEFAULT, STRONG
from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.judge.redis import NO_REPLY, ErrorReply
from kvnode.sim.world.door import GuestWire
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.sim.guarding import world_of

KEYS = "a", "b", "c"


def send(wire: GuestWire, *lines: str) -> list[Any]:
    """Send commands. The list will get their replies."""
    told: list[Any] = []
    wire.send([tuple(line.encode().split()) for line in lines], told.append)
    return told


def ask(world: World, *lines: str, wire: GuestWire | None = None) -> Any:
    """The reply to the last of these commands."""
    told = send(wire or world.node("n1").door.connect(), *lines)
    world.run_until(lambda: len(told) == len(lines))
    return told[-1]


def apply(world: World, function: bytes, *args: bytes) -> Any:
    """The reply of a function of key b."""
    put = m.Put(
        world.clients.next_number(),
        b"b",
        None,
        DEFAULT,
        STRONG,
        2_000,
        function=function,
        args=args,
    )
    written = world.ask("n1", put)
    assert isinstance(written, m.Written)
    return unpack_reply(written.reply)


def write(world: World, link: bytes) -> bool:
    """Whether a write with this link is made."""
    return apply(world, LINKED, link, b"", pack_step(b"SET", [b"new"])) is not None


@pytest.mark.parametrize("before", ["SET b old", "PING"])
@pytest.mark.parametrize("between", ["GET b", "SET b other XX", "EXISTS b", "GET a"])
def test_whoever_looks_at_a_key_breaks_its_link(before: str, between: str) -> None:
    """With a value or without."""
    world = world_of(3)
    ask(world, before)
    link = apply(world, LINK)[0]
    world.run(100)
    ask(world, between, wire=world.node("n2").door.connect())

    assert write(world, link) == (between == "GET a") == (ask(world, "GET b") == b"new")


def test_of_two_links_the_later_one_holds() -> None:
    """The write that fails does not break it, or neither would ever be made."""
    world = world_of(3)
    first, second = apply(world, LINK)[0], apply(world, LINK)[0]

    assert (write(world, first), write(world, second), write(world, second)) == (False, True, False)


@pytest.mark.parametrize("changed", KEYS)
def test_each_watched_key_stops_the_transaction(changed: str) -> None:
    """The one that it writes, and the one that it does not use at all."""
    world = world_of(3)
    wire = world.node("n2").door.connect()
    ask(world, "WATCH a b", wire=wire)
    ask(world, f"SET {changed} 5")

    told = ask(world, "MULTI", "INCR b", "MGET c b", "EXEC", wire=wire)

    assert told == ([1, [b"5", b"1"]] if changed == "c" else None)
    assert ask(world, "GET b") == {"a": None, "b": b"5", "c": b"1"}[changed]


@pytest.mark.parametrize("second", ["n1", "n2"])
def test_of_two_that_each_watch_what_the_other_writes_one_succeeds(second: str) -> None:
    """Two doctors are on call, and each leaves if the other one stays."""
    world = world_of(3)
    ask(world, "MSET a on b on")
    wires = {"a": world.node("n1").door.connect(), "b": world.node(second).door.connect()}
    for wire in wires.values():
        ask(world, "WATCH a b", wire=wire)

    told = [send(wire, "MULTI", f"SET {key} off", "EXEC") for key, wire in wires.items()]
    world.run(2_000)

    assert [each[2] for each in told] in ([None, [b"OK"]], [[b"OK"], None])
    assert sorted(ask(world, "MGET a b")) == [b"off", b"on"]


def test_the_one_key_that_is_read_may_change_all_the_time() -> None:
    """A counter that never rests does not keep the transaction from its end."""
    world = world_of(3)
    told = send(world.node("n2").door.connect(), "MULTI", "EXISTS a", "INCR b", "EXEC")
    while len(told) < 4:
        ask(world, "INCR a")

    assert told[3] == [1, 1]


class Done(NamedTuple):
    """A transaction, which has the name of the word that it may append."""

    word: bytes
    read: list[str]
    writes: bool
    began: int
    ended: int
    told: Any


def transact(world: World, rng: Random, history: list[Done]) -> None:
    """Begin a random transaction at a random node."""
    word, began = b"%x" % rng.getrandbits(32), world.timeline.now
    read, written = rng.sample(KEYS, rng.randrange(3)), rng.sample(KEYS, rng.randrange(2))
    commands = [(b"MULTI",), *((b"GET", key.encode()) for key in read)]
    told: list[Any] = []

    def hear(reply: Any) -> None:
        told.append(reply)
        if len(told) == 2 + len(read) + len(written):
            history.append(Done(word, read, bool(written), began, world.timeline.now, reply))

    node = rng.choice(list(world.nodes.values()))
    if node.up:
        appends = [(b"APPEND", key.encode(), word + b" ") for key in written]
        node.door.connect().send([*commands, *appends, (b"EXEC",)], hear)


def judge(history: list[Done], final: dict[str, list[bytes]]) -> None:
    """Raises unless one order explains all that clients were told."""
    order: TopologicalSorter[bytes] = TopologicalSorter()
    made = [word for words in final.values() for word in words]
    for words in final.values():
        for earlier, following in pairwise(words):
            order.add(following, earlier)
    answered = [one for one in history if isinstance(one.told, list)]
    for one in history:
        order.add(one.word, *(other.word for other in answered if other.ended < one.began))
        if isinstance(one.told, ErrorReply):
            unsure = one.told == NO_REPLY or one.told.text.startswith("UNSURE")
            assert made.count(one.word) <= unsure, one
            continue
        assert made.count(one.word) == one.writes, one
        for key, value in zip(one.read, one.told, strict=False):
            seen = (value or b"").split()
            assert seen == final[key][: len(seen)], one
            order.add(one.word, *seen[-1:])
            for unseen in {*final[key][len(seen) :][:1]} - {one.word}:
                order.add(unseen, one.word)
    order.prepare()


@pytest.mark.parametrize(("seed", "seconds"), [(0, 6), *later(*((n, 30) for n in range(1, 41)))])
def test_transactions_fit_into_one_order_whatever_breaks(seed: int, seconds: int) -> None:
    """They come in crowds, under the faults of a hostile run."""
    world, rng = World(seed, nodes=5), Random(seed)
    faults = Wanted(minutes=1, profile="hostile", mode="strong").case(seed).faults
    breaker = Breaker(world, [fault for fault in faults if {*fault.nodes} <= world.nodes.keys()])
    history: list[Done] = []
    for _ in range(4 * seconds):
        for _ in range(6):
            world.run(rng.randrange(20))
            transact(world, rng, history)
        world.run(190)
    breaker.mend()
    world.run_until(lambda: world.well and world.voting and world.quiet)

    judge(history, {key: (ask(world, f"GET {key}") or b"").split() for key in KEYS})
    assert any(one.writes and len(one.read) > 1 and isinstance(one.told, list) for one in history)
