"""The roles of memcached commands, and connections on which each command passes the guard first.

Promises: a command without a role is unknown. Never: decides itself (`kvnode/auth/guard.py` does).
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from kvnode.auth.roles import Role, by_name
from kvnode.auth.scopes import Scope
from kvnode.core.functions import Problem
from kvnode.fronts.common.connection import Guarded
from kvnode.fronts.memcached.binary import Opcode
from kvnode.fronts.memcached.connection import UNKNOWN, MemcachedConnection
from kvnode.fronts.memcached.packets import Packet, ResponseStatus
from kvnode.fronts.memcached.text import CommandLine

COMMAND_ROLES = by_name(
    {
        Role.READ: "get gets me mn stats version verbosity quit",
        # `mg` writes: it takes the lease of a stale value.
        Role.WRITE: """
        set add replace append prepend cas delete incr decr touch gat gats mg ms md ma
    """,
        Role.ADMIN: "flush_all stats|reset stats|detail slabs cache_memlimit",
    }
)
OF_CONNECTION = frozenset(("mn", "version", "verbosity", "quit"))
IN_DATABASE = frozenset(
    [
        "get",
        "gets",
        "me",
        "set",
        "add",
        "replace",
        "append",
        "prepend",
        "cas",
        "delete",
        "incr",
        "decr",
        "touch",
        "gat",
        "gats",
        "mg",
        "ms",
        "md",
        "ma",
        "flush_all",
        "stats",
    ]
)
"""The commands of a scoped identity. `stats cachedump` lists keys."""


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
        if self.login.permits(name, partial(_in_scope, name, self.db)):
            return ""
        return self.login.denial(name)


def _in_scope(name: str, db: int, scope: Scope) -> bool:
    return name in OF_CONNECTION or (name in IN_DATABASE and db in scope.databases)


def _action(words: Sequence[bytes]) -> str:
    """The name under which a memcached command has its role; empty if it has none."""
    names = ["|".join(word.decode("latin-1") for word in words[:n]) for n in (2, 1)]
    return next((name for name in names if name in COMMAND_ROLES), "")
