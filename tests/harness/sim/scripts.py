"""Lua for simulated nodes, and clients that count and move money by scripts while things break."""

from __future__ import annotations

from itertools import count
from random import Random

from kvnode.sim.judge.redis import NO_REPLY, ErrorReply
from kvnode.sim.world import lua
from kvnode.sim.world.world import World
from tests.harness.fronts.lua import evaluate

COUNT = b"local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n"
PEEK = b"return tonumber(redis.call('get', KEYS[1]) or 0)"
MOVE = b"return redis.call('decrby', KEYS[1], 3) + redis.call('incrby', KEYS[2], 3)"


class SimLua(lua.SimLua):
    """The Lua processes of a world, with the interpreter of the tests."""

    def __init__(self, world: World, takes: tuple[int, int] = (1, 30)) -> None:
        super().__init__(world, evaluate, takes)


def run_script(world: World, via: str, script: bytes, *keys: bytes) -> list:
    """Send a script over a new connection. The list gets its reply."""
    replies = []
    command = (b"EVAL", script, b"%d" % len(keys), *keys)
    world.node(via).door.connect().send([command], replies.append)
    return replies


class ScriptClients:
    """Clients at all nodes. Each sends one of some commands after the other."""

    def __init__(self, world: World, rng: Random, commands, *, clients: int, calls: int) -> None:
        self._world, self._rng, self._commands = world, rng, commands
        self._order = count()
        self.left = self.open = calls
        self.history = []
        """Command, when it was sent, when it was answered, and its reply."""
        names = list(world.nodes)
        for number in range(clients):
            self._send(world.node(names[number % len(names)]), None)

    def _send(self, machine, wire) -> None:
        if not self.left:
            return
        if not machine.up:
            self._world.timeline.after(500, self._send, machine, None)
            return
        self.left -= 1
        wire = wire if wire is not None and wire.open else machine.door.connect()
        command, sent = self._rng.choice(self._commands), next(self._order)

        def answered(reply) -> None:
            self.open -= 1
            self.history.append((command, sent, next(self._order), reply))
            pause = 500 if isinstance(reply, ErrorReply) else self._rng.randint(1, 20)
            self._world.timeline.after(pause, self._send, machine, wire)

        wire.send([command], answered)


def unsure(reply) -> bool:
    """Whether a command may have been carried out without a reply."""
    return reply is NO_REPLY or (isinstance(reply, ErrorReply) and reply.text.startswith("UNSURE"))
