"""The keys of a running node: its files, their reload, and the connections that they admit.

Promises: a reload takes effect for open connections, too. A file that cannot be used at a reload
changes nothing, and the log says so. Never: lets a connection to a front door stay without an
identity for longer than `LOGIN_MS_MAX`.
"""

from __future__ import annotations

import logging
import socket
import ssl
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

import zmq

from kvnode import config
from kvnode.auth.guard import Guard, Login
from kvnode.auth.identities import AuthProblem, Identities, key_text
from kvnode.auth.keyfile import read_identities, read_key
from kvnode.auth.roles import MEMCACHED, REDIS, Role
from kvnode.auth.tls import accept_tls, server_context
from kvnode.auth.zap import ZapHandler
from kvnode.core.placement.founding import is_loopback
from kvnode.fronts.connection import Connection
from kvnode.fronts.guarded import Guarded
from kvnode.protocol.types import Millis
from kvnode.shell.doors import Doors

LOG = logging.getLogger("kvnode")


class KeyFiles(NamedTuple):
    """The files that the flags of a node name; None for a flag that was not given."""

    key: Path | None
    identities: Path | None
    tls_cert: Path | None = None
    tls_key: Path | None = None

    def usage_problem(self) -> str:
        """Why these flags do not go together; empty if they do."""
        if (self.key is None) != (self.identities is None):
            return "--key and --identities go together: `kvctl auth new` makes both files"
        if (self.tls_cert is None) != (self.tls_key is None):
            return "--tls-cert and --tls-key go together"
        if self.tls_cert is not None and self.key is None:
            return "--tls-cert needs --key and --identities: TLS alone keeps nobody out"
        return ""

    def exposure(self, host: str, doors: Mapping[str, str], *, insecure_listen: bool) -> str:
        """Why a node may not listen on this host, with doors (protocol -> host) on those; empty if
        it may.
        """
        if self.key is not None and self.tls_cert is None and MEMCACHED in doors:
            return (
                "on a node with keys, memcached clients are known by their TLS certificates: "
                "add --tls-cert and --tls-key, or leave out --memcached"
            )
        unprotected = [*doors.values()] if self.key is not None else [host, *doors.values()]
        beyond = next((each for each in unprotected if not is_loopback(each)), None)
        if beyond is None or insecure_listen or self.tls_cert is not None:
            return ""
        lacks, flags = (
            ("passwords would cross the network in the clear", "--tls-cert and --tls-key")
            if self.key is not None
            else ("this node has no keys", "--key and --identities (kvctl auth new)")
        )
        return (
            f"{beyond} can be reached from outside this machine, and {lacks}: add {flags}, "
            "or --insecure-listen if the network is trusted"
        )


class Security:
    """What a keyed node has, and a node without keys has not."""

    def __init__(self, files: KeyFiles) -> None:
        """Read the files. Raises `AuthProblem`."""
        assert files.key is not None
        self._files = files
        self.key = read_key(files.key)
        if self.key.cluster_secret is None:
            raise AuthProblem(f"{files.key} is a client's key: a node needs one of role node")
        self.guard = Guard(self._read_identities(), Counter())
        self._tls = self._read_tls(self.guard.identities)
        """Protocol -> how its door speaks TLS; empty without a certificate."""
        self._zap: ZapHandler | None = None
        self._arrivals: deque[tuple[Millis, int, Login]] = deque()
        """Connections to the doors, oldest first: when each must have an identity, and its number."""
        self._reload_due = False

    def _read_identities(self) -> Identities:
        path = self._files.identities
        assert path is not None
        identities = read_identities(path)
        own = identities.by_key.get(key_text(self.key.public))
        if own is None or own.role != Role.NODE:
            raise AuthProblem(f"{path} does not list the key in {self._files.key} with role node")
        return identities

    def _read_tls(self, identities: Identities) -> dict[str, ssl.SSLContext]:
        cert, key = self._files.tls_cert, self._files.tls_key
        if cert is None or key is None:
            return {}
        return {REDIS: server_context(cert, key), MEMCACHED: server_context(cert, key, identities)}

    def protect(self, router: zmq.Socket[bytes], counters: Counter[str]) -> Guard:
        """Admit only listed keys to a socket that is not bound yet. Refusals go into `counters`."""
        assert self.key.cluster_secret is not None
        self.guard.counters = counters
        self._zap = ZapHandler(router, self.key.cluster_secret, lambda: self.guard.identities)
        return self.guard

    def admit(self, protocol: str, connection: socket.socket, speaker: Connection) -> socket.socket:
        """Give a new connection to a door its login. Returns the socket to use for it.

        Raises `OSError` if the client has gone.
        """
        assert isinstance(speaker, Guarded)
        speaker.login = Login(self.guard, protocol, connection.getpeername()[0])
        deadline = time.monotonic() * 1e3 + config.LOGIN_MS_MAX
        self._arrivals.append((deadline, speaker.number, speaker.login))
        if protocol not in self._tls:
            return connection
        return accept_tls(self._tls[protocol], connection, speaker.login)

    def on_turn(self, now: Millis, doors: Doors | None, event: Callable[[str, str], None]) -> None:
        """Close connections that have not logged in, and tell what is to be told.

        Refusals go to the log alone: a stranger must not push the node's events out of its memory.
        """
        if self._reload_due:
            self._reload_due = False
            self.reload(doors)
        while doors is not None and self._arrivals and self._arrivals[0][0] <= now:
            _, number, login = self._arrivals.popleft()
            if not login.ever:
                doors.dismiss(number)
        for cause, text in self._zap.take_refusals() if self._zap is not None else ():
            self.guard.refuse(cause, text)
        for kind, text in self.guard.take_events(now):
            if kind == "refused":
                LOG.warning("%s", text, extra={"kind": kind})
            else:
                event(kind, text)

    def reload_soon(self) -> None:
        """Reload in the next turn. Safe to call from a signal handler."""
        self._reload_due = True

    def reload(self, doors: Doors | None) -> None:
        """Read the list of identities and the TLS certificate again."""
        try:
            self.guard.identities = identities = self._read_identities()
        except AuthProblem as problem:
            self._keep("list of identities", problem)
        else:
            text = f"{len(identities.by_name)} identities are in force, list {identities.digest}"
            self.guard.counters["key_reloads"] += 1
            LOG.info("%s", text, extra={"kind": "keys"})
        for guest in doors.guests.values() if doors is not None else ():
            speaker = guest.desk.connection
            if doors is not None and isinstance(speaker, Guarded) and speaker.login.review():
                doors.dismiss(speaker.number)
        # Apart from the list, so that a bad certificate holds up no revocation.
        try:
            self._tls = self._read_tls(self.guard.identities)
        except AuthProblem as problem:
            self._keep("set of TLS certificates", problem)

    def _keep(self, what: str, problem: AuthProblem) -> None:
        self.guard.counters["key_reloads_failed"] += 1
        LOG.error("%s", f"the old {what} stays in force: {problem}", extra={"kind": "keys"})
