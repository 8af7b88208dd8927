"""A client's plain put or delete replaces all that the client wrote before, also across a split."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from kvctl.client.typist import Typist
from kvnode.protocol.authors import Author
from kvnode.protocol.context import decode_context
from kvnode.protocol.messages import Condition
from kvnode.protocol.types import ALL
from kvnode.sim.world.world import World

Writer = Callable[[], Author]


@pytest.fixture(params=["client", "busy client", "command line"])
def writer(request: pytest.FixtureRequest, tmp_path: Path) -> Writer:
    """The author of the next write. On the command line each write is a process of its own."""
    if request.param == "command line":
        return lambda: Typist(tmp_path / "author")
    author = Author(Random(1))
    for n in range(20_000 if request.param == "busy client" else 0):
        author.name(b"other:%d" % n, 1, {})
    return lambda: author


def split() -> World:
    """n1 is cut off."""
    world = World(seed=1)
    world.run(1_000)
    world.partition({"n1"}, {"n2", "n3"})
    world.run(3_000)
    return world


def write(world: World, writer: Writer, how: str, value: str | None, via: str) -> None:
    """Write k at one node, in one of the ways that a client has."""
    read = world.wait(world.get("k", via, r=1))
    informed = how in ("context", "if-match")
    past = decode_context(b"k", read.context.token) if informed else None if how == "plain" else {}
    call = world.put(
        "k",
        value,
        via,
        w=1,
        context=read if informed else None,
        condition={"if-match": Condition.MATCH, "if-absent": Condition.ABSENT}.get(how, 0),
        siblings=how == "siblings",
        name=writer().name(b"k", world.wall_ms, past),
    )
    assert world.wait(call).written
    world.run(100)


def healed(world: World) -> list[bytes]:
    """The values of k once the split is over."""
    world.heal()
    world.converge()
    values = world.wait(world.get("k", "n1", r=ALL)).values
    assert not world.violations()
    return values


@pytest.mark.parametrize("how", ["context", "if-match", "if-absent", "siblings"])
def test_a_plain_delete_replaces_the_earlier_write_however_it_was_made(
    writer: Writer, how: str
) -> None:
    """The edit is on one side of the split, and the delete on the other."""
    world = split()
    write(world, writer, how, "edited", "n1")
    write(world, writer, "plain", None, "n2")
    assert healed(world) == []


def test_the_edit_stays_replaced_when_somebody_writes_over_the_put(writer: Writer) -> None:
    """Their context has the name of the put."""
    world = split()
    write(world, writer, "context", "edited", "n1")
    write(world, writer, "plain", "put", "n2")
    write(world, lambda: Author(Random(2)), "context", "theirs", "n2")
    assert healed(world) == [b"theirs"]


@pytest.mark.parametrize("first", ["plain", "context"])
def test_a_write_with_a_context_replaces_nothing_that_it_has_not_seen(
    writer: Writer, first: str
) -> None:
    """Two threads may share one client."""
    world = split()
    write(world, writer, first, "one", "n1")
    write(world, writer, "context", "two", "n2")
    assert healed(world) == [b"one", b"two"]
