"""Redis commands at the door of a simulated node, written as lines of text."""

from __future__ import annotations

from typing import Any

from kvnode.sim.world.wires import GuestWire
from kvnode.sim.world.world import World


def send(wire: GuestWire, *lines: str) -> list[Any]:
    """Send commands in one packet. The list gets their replies."""
    replies: list[Any] = []
    wire.send([tuple(line.encode().split()) for line in lines], replies.append)
    return replies


def ask(world: World, via: str, *lines: str) -> list[Any]:
    """The replies to these commands, sent over a new connection to one node."""
    replies = send(world.node(via).door.connect(), *lines)
    world.run_until(lambda: len(replies) == len(lines))
    return replies
