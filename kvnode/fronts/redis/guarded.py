"""The roles of Redis commands, and connections on which each command passes the guard first.

Promises: a client without an identity is told only that it needs one, and can make the node keep
only `LOGIN_BYTES_MAX` for it. A refused command is not carried out, and spoils its transaction.
Never: decides itself (`kvnode/auth/guard.py` does).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from kvnode import config
from kvnode.auth.roles import Role
from kvnode.core.functions import Problem
from kvnode.core.functions.content import Refused
from kvnode.fronts.common.asking import Known, Request
from kvnode.fronts.common.connection import Guarded
from kvnode.fronts.redis import answers
from kvnode.fronts.redis.commands import PARENTS, Spec, look_up
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.resp import Command
from kvnode.fronts.redis.scopes import command_in_scope, without_keyspace
from kvnode.fronts.redis.scripts.requests import with_channels
from kvnode.fronts.redis.table import SPECS

COMMAND_ROLES = {name: Role[spec.role.upper()] for name, spec in SPECS.items()}
"""A subcommand stands behind its command and a bar."""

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
        for name, least in COMMAND_ROLES.items()
        if least <= min(role, Role.WRITE)
        if name.partition("|")[0] not in PARENTS | {"auth", "hello", "reset", "exec"}
        for spelled in (name, name.upper())
    )
    for role in Role
}
"""Role -> the Redis commands that it may send whatever their arguments, as clients spell them. None
of them can change the identity, so a packet of these is checked at once."""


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
            self.login.refuse("anonymous", "sent too much before it authenticated")
            self._pipeline.add(Known(NO_AUTH), self._packer())
            self._closing = True

    def _is_known(self) -> bool:
        """Lists of GETs skip `_accept_all`, so they need the connection's database here."""
        who = self.login.identity
        return who is not None and (who.scope is None or self.db in who.scope.databases)

    def _accept_all(self, commands: list[Command]) -> None:
        who = self.login.identity
        if (
            who is not None
            and who.scope is None
            and ROUTINE_WORDS[who.role].issuperset([c[0] for c in commands])
        ):
            return super()._accept_all(commands)
        for command in commands:
            problem = self._refusal(command) if self._deferred is None else None
            if problem is None:
                limited = self.login.scope is not None and command[0].lower() == b"info"
                super()._accept_all([self._scoped_info(command) if limited else command])
            elif problem is NO_AUTH:  # what a stranger sends is not reported
                self._spoilt = True
                self._pipeline.add(Known(problem), self._packer())
            else:
                self._refuse(command, problem)
            if self._closing:
                break
        return None

    def _scoped_info(self, command: Command) -> Command:
        return without_keyspace(command)

    def _refusal(self, command: Command) -> Problem | None:
        """Why this connection may not send a command; None if it may."""
        who, word = self.login.identity, command[0].lower()
        if word in answers.HTTP or (who is None and word in BEFORE_LOGIN):
            return None
        if who is None:
            self.login.permits("")  # counts the refusal
            return NO_AUTH
        spec = look_up(command)
        if not isinstance(spec, Spec):
            return spec
        if self.login.permits(spec.name, partial(command_in_scope, spec, command, self.db)):
            return None
        if who.scope is not None:
            return Problem(
                f"NOPERM {self.login.denial(spec.name)} (database {self.db} is selected)"
            )
        return Problem(
            f"NOPERM User {who.name} has no permissions to run the '{spec.name}' command"
        )

    def _accept_script(self, command: Command) -> bool:
        return self.login.scope is None and super()._accept_script(command)

    def _request(self, spec: Spec, command: Command) -> Request:
        request = super()._request(spec, command)
        if spec.group != "scripting":
            return request
        who = self.login.identity
        if who is not None and who.scope is None:
            return request
        return with_channels(request, who.scope.channels if who and who.scope else None)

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
