"""One connection to the Sentinel port.

Promises: parsing, logins and their limits are those of the Redis port. A question for the named node waits
while that is in doubt, with all behind it. While nobody is named, such a question or a handshake ends the
connection: only that makes every library ask the next Sentinel. Never: asks the node anything, so it can
reach no key.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply
from kvnode.core.functions.content import Refused
from kvnode.core.metering.counts import UNKNOWN_COMMAND
from kvnode.fronts.common.asking import Known, Request, Then
from kvnode.fronts.redis import answers, pubsub
from kvnode.fronts.redis.connection import Args, RedisConnection
from kvnode.fronts.redis.guarded import GuardedRedis
from kvnode.fronts.redis.resp import Command, pack_pushes
from kvnode.fronts.redis.sentinel.commands import HANDSHAKES, NAMING, ROWS, Sentinel, name_of

TOO_MANY_TOPICS = Problem(
    f"ERR a connection to the Sentinel port has at most {config.SENTINEL_TOPICS_MAX} subscriptions"
)


class SentinelConnection(RedisConnection):
    """A client that asks which node to use."""

    def __init__(self, number: int, sentinel: Sentinel) -> None:
        super().__init__(number)
        self._sentinel = sentinel

    def receive_alone(self, data: bytes) -> None:
        """No command is lone here. The short way for GETs would pass the table of this port."""
        self.receive(data)

    def _parse(self, data: bytes) -> list[Command]:
        commands = self._requests.feed(data)
        for command in commands:
            name = name_of(command)
            self.command = name.partition("|")[0] if isinstance(name, str) else UNKNOWN_COMMAND
            self.counts[self.command] += 1
        self.port.total += len(commands)
        return commands

    def _accept(self, command: Command) -> None:
        name = name_of(command)
        if command[0].lower() in answers.HTTP:
            self._closing = True
        elif isinstance(name, Problem):
            self._refuse(command, name)
        elif name in NAMING and not self.hung_up and self._sentinel.in_doubt:
            self._deferred = [command]
        elif (name in NAMING or name in HANDSHAKES) and self._sentinel.names_nobody:
            self._closing = True
        elif name not in ROWS:
            super()._accept(command)
        else:
            self._pipeline.add(Known(self._reply_to(name, command)), self._packer())

    def go_on(self) -> None:
        """Answer the commands that have waited."""
        self._resume(None)

    def end(self) -> None:
        """The client sends no more, or the node stops. Commands that wait are answered at once."""
        self.hang_up()
        self.go_on()
        super().end()

    def _reply_to(self, name: str, command: Command) -> Reply:
        if self._subscriptions is not None and self.version == 2:
            return pubsub.not_while_subscribed(name)
        try:
            return ROWS[name].reply(self._sentinel, command[1 + ("|" in name) :])
        except Refused as refused:
            return refused.problem

    def _accept_subscribing(self, name: str, args: Args) -> None:
        """The subscriptions stay with the connection. `fronts/failover.py` publishes to them."""
        subscriptions, packer = self._subscriptions or pubsub.Subscriptions(), self._packer()
        kind = pubsub.SUBSCRIBING[name]
        wanted = {*subscriptions.topics, *((kind, arg) for arg in args)}
        if len(wanted) > config.SENTINEL_TOPICS_MAX and not name.endswith("unsubscribe"):
            return self._pipeline.add(Known(TOO_MANY_TOPICS), packer)
        try:
            request = subscriptions.request(name, args, self.version)
        except Refused as refused:
            return self._pipeline.add(Known(refused.problem), packer)
        if isinstance(request, Then):
            request = request.then(None)
        self._listen()
        self._subscriptions = subscriptions if subscriptions.topics else None
        return self._pipeline.add(request, pack_pushes)

    def _reset(self, args: Args) -> Request:
        self._subscriptions = None
        return super()._reset(args)

    def _hello(self, args: Args) -> Request:
        greeting = super()._hello(args)
        if not (isinstance(greeting, Known) and isinstance(greeting.reply, Pairs)):
            return greeting
        fields = dict(greeting.reply.items) | {b"mode": b"sentinel"}
        del fields[b"role"]
        return Known(Pairs(tuple(fields.items())))


class GuardedSentinel(SentinelConnection, GuardedRedis):
    """The same on a node with keys. Every identity may ask, whatever its scope."""

    def _scoped_info(self, command: Command) -> Command:
        return command

    def _refusal(self, command: Command) -> Problem | None:
        if self.login.identity is None:
            return super()._refusal(command)
        name = name_of(command)
        if isinstance(name, Problem) or self.login.permits(name, lambda scope: True):
            return None
        return Problem(f"NOPERM {self.login.denial(name)}")
