"""Redis clients of a simulated cluster, which send lines of text."""

import shlex

from kvnode.sim.judge.redis import NO_REPLY
from kvnode.sim.world.world import World
from tests.harness.sim.scripts import SimLua


class Client:
    def __init__(self, world, node):
        self.world, self.wire, self.heard = world, world.node(node).door.connect(), []

    def send(self, *lines):
        replies = []
        commands = [tuple(word.encode() for word in shlex.split(line)) for line in lines]
        self.wire.send(commands, replies.append)
        return replies

    def ask(self, *lines):
        replies = self.send(*lines)
        self.world.run_until(lambda: len(replies) == len(lines))
        return replies[-1]

    def subscribe(self, line="SUBSCRIBE c"):
        self.wire.on_message = lambda told: told is NO_REPLY or self.heard.append(told[-1])
        assert self.ask(line)[2] == 1
        return self


def started(seed=1, **options):
    world = World(seed, **options)
    SimLua(world)
    world.run(500)
    return world


def ask(world, node, *lines):
    return Client(world, node).ask(*lines)
