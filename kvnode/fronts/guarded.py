"""Connections to the front doors of a keyed node: each command passes the guard first.

Promises: a client without an identity is told only that it needs one, and can make the node keep
only `LOGIN_BYTES_MAX` for it. A refused command is not carried out, and spoils its transaction.
Never: decides itself (`kvnode/auth/guard.py` does).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kvnode import config
from kvnode.auth.guard import ROUTINE, Login, denial
from kvnode.auth.roles import MEMCACHED, NEEDS, REDIS
from kvnode.core.functions import Problem
from kvnode.core.functions.content import Refused
from kvnode.fronts import answers
from kvnode.fronts.asking import Known, Request
from kvnode.fronts.commands import PARENTS, Spec, look_up
from kvnode.fronts.connection import Connection
from kvnode.fronts.memcached.binary import Opcode
from kvnode.fronts.memcached.connection import UNKNOWN, MemcachedConnection
from kvnode.fronts.memcached.packets import Packet, ResponseStatus
from kvnode.fronts.memcached.text import CommandLine
from kvnode.fronts.redis import RedisConnection
from kvnode.fronts.resp import Command

NO_AUTH = Problem("NOAUTH Authentication required.")
HELLO_NO_AUTH = Problem(
    "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> "
    "AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol "
    "version at the same time"
)
BEFORE_LOGIN = {b"auth", b"hello", b"quit", b"reset"}
ROUTINE_WORDS = {
    role: frozenset(
        spelled.encode()
        for action in actions
        if isinstance(action, tuple) and action[0] == REDIS
        if action[1].partition("|")[0] not in PARENTS | {"auth", "hello", "reset", "exec"}
        for spelled in (action[1], action[1].upper())
    )
    for role, actions in ROUTINE.items()
}
"""Role -> the Redis commands that it may send whatever their arguments, as clients spell them. None
of them can change the identity, so a packet of these is checked at once."""


class Guarded(Connection):
    """A connection that needs an identity."""

    login: Login


class GuardedRedis(RedisConnection, Guarded):
    """A Redis client, who gets its identity by AUTH or HELLO."""

    _anonymous_bytes = 0

    def receive(self, data: bytes) -> None:
        """Bytes from the client. Without an identity, only as many are parsed as a login needs."""
        if self.login.identity is None:
            room = config.LOGIN_BYTES_MAX - self._anonymous_bytes
            head, data = data[:room], data[room:]
            self._anonymous_bytes += len(head)
            super().receive(head)
        if self.login.identity is not None:
            self._anonymous_bytes = 0
            if data:
                super().receive(data)
        elif data and not self._closing:
            self.login.refuse("anonymous", "sent too much without an identity")
            self._pipeline.add(Known(NO_AUTH), self._packer())
            self._closing = True

    def _is_known(self) -> bool:
        return self.login.identity is not None

    def _accept_all(self, commands: list[Command]) -> None:
        who = self.login.identity
        if who is not None and ROUTINE_WORDS[who.role].issuperset([c[0] for c in commands]):
            return super()._accept_all(commands)
        for command in commands:
            problem = self._refusal(command) if self._deferred is None else None
            if problem is None:
                super()._accept_all([command])
            else:
                self._spoilt = True
                self._pipeline.add(Known(problem), self._packer())
            if self._closing:
                break
        return None

    def _refusal(self, command: Command) -> Problem | None:
        """Why this connection may not send a command; None if it may."""
        who, word = self.login.identity, command[0].lower()
        if word in answers.HTTP or (who is None and word in BEFORE_LOGIN):
            return None
        spec = look_up(command)
        if who is not None and not isinstance(spec, Spec):
            return spec
        name = spec.name if isinstance(spec, Spec) else ""
        if self.login.permits(name):
            return None
        if who is None:
            return NO_AUTH
        return Problem(f"NOPERM User {who.name} has no permissions to run the '{name}' command")

    def _log_in(self, user: bytes | None, password: bytes) -> None:
        if not self.login.by_password(b"default" if user is None else user, password):
            self._closing = self.login.failures >= config.LOGIN_TRIES_MAX
            raise Refused(answers.WRONG_PASSWORD)

    def _state(self) -> list[Any]:
        return [self.login.identity, *super()._state()]

    def _restore(self, state: list[Any]) -> None:
        self.login.identity = state[0]
        self.login.review()  # it may have been revoked while the transaction ran
        super()._restore(state[1:])

    def _hello(self, args: Sequence[bytes]) -> Request:
        before = self.version, self.name
        greeting = super()._hello(args)
        if self.login.identity is None:
            self.version, self.name = before
            return Known(HELLO_NO_AUTH)
        return greeting

    def _reset(self, args: Sequence[bytes]) -> Request:
        self.login.identity = None
        return super()._reset(args)


class GuardedMemcached(MemcachedConnection, Guarded):
    """A memcached client, who gets its identity by the certificate of its TLS handshake."""

    def _accept_line(self, line: CommandLine) -> None:
        name = _action(line.words)
        if not name:
            line = CommandLine([], None, UNKNOWN)
        elif why := self._denial(name):
            quiet = [b"noreply"] if line.words[-1] == b"noreply" else []
            line = CommandLine(quiet, None, Problem(f"CLIENT_ERROR {why}"))
        super()._accept_line(line)

    def _carry_out(self, opcode: Opcode, packet: Packet) -> None:
        words = packet.key.split() if opcode.name == "stats" else []
        if why := self._denial(_action([opcode.name.encode(), *words])):
            return self._respond(packet.error(ResponseStatus.DENIED, why.encode()))
        return super()._carry_out(opcode, packet)

    def _denial(self, name: str) -> str:
        """Why this connection may not send a command; empty if it may."""
        if self.login.permits(name):
            return ""
        who = self.login.identity
        return denial(who, (MEMCACHED, name)) if who is not None else "no identity"


def _action(words: Sequence[bytes]) -> str:
    """The name under which a memcached command has its role; empty if it has none."""
    names = ["|".join(word.decode("latin-1") for word in words[:n]) for n in (2, 1)]
    return next((name for name in names if (MEMCACHED, name) in NEEDS), "")
