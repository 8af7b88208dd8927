"""The keys of a running node: its files, their reload, and the connections that they admit.

Promises: a reload takes effect for open connections, too. A file that cannot be used at a reload,
such as an expired certificate, changes nothing, and the log and the node's report say so.
Never: lets a connection to a front door stay without an identity for longer than `LOGIN_MS_MAX`.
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
from kvnode.auth.certificates import Validity, utc_text, validity_of, validity_of_file
from kvnode.auth.guard import Guard, Login
from kvnode.auth.identities import AuthProblem, Identities, key_text
from kvnode.auth.keyfile import CurveKey, read_identities, read_key
from kvnode.auth.roles import DYNAMODB, MEMCACHED, REDIS, SENTINEL, Role
from kvnode.auth.tls import HandshakeBudget, accept_tls, server_context
from kvnode.auth.zap import UNFINISHED, ZapHandler
from kvnode.config import keystate
from kvnode.core.placement.founding import is_loopback
from kvnode.fronts.common.connection import Connection, Guarded
from kvnode.fronts.protocols import COMMAND_ROLES
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.reports import Setting
from kvnode.protocol.types import Millis
from kvnode.shell.doors import Doors
from kvnode.shell.log import log_occurrence

LOG = logging.getLogger("kvnode")
TLS_FILES = "set of TLS certificates"


class KeyFiles(NamedTuple):
    """The files that the flags of a node name; None for a flag that was not given."""

    key: Path | None
    identities: Path | None
    tls_cert: Path | None = None
    tls_key: Path | None = None

    def tls_version(self) -> list[tuple[int, int, int]]:
        """A value that changes when a TLS file is written or replaced, also behind a link."""
        try:
            stats = [path.stat() for path in (self.tls_cert, self.tls_key) if path is not None]
        except OSError:
            return []
        return [(stat.st_ino, stat.st_size, stat.st_ctime_ns) for stat in stats]

    def usage_problem(self) -> str:
        """Why these flags do not go together; empty if they do."""
        if (self.key is None) != (self.identities is None):
            return "--key and --identities go together: `kvctl auth new` makes both files"
        if (self.tls_cert is None) != (self.tls_key is None):
            return "--tls-cert and --tls-key go together"
        if self.tls_cert is not None and self.key is None:
            return (
                "--tls-cert needs --key and --identities: TLS alone does not authenticate clients"
            )
        return ""

    def exposure(self, host: str, doors: Mapping[str, str], *, insecure_listen: bool) -> str:
        """Why a node may not listen on this host, with doors (protocol -> host) on those; empty if
        it may.
        """
        if self.key is not None and self.tls_cert is None and MEMCACHED in doors:
            return (
                "on a secured node, memcached clients are identified by their TLS certificates: "
                "add --tls-cert and --tls-key, or leave out --memcached"
            )
        unprotected = [*doors.values()] if self.key is not None else [host, *doors.values()]
        beyond = next((each for each in unprotected if not is_loopback(each)), None)
        if beyond is None or insecure_listen or self.tls_cert is not None:
            return ""
        lacks, flags = (
            ("passwords would cross the network in the clear", "--tls-cert and --tls-key")
            if self.key is not None
            else ("this node has no credentials", "--key and --identities (kvctl auth new)")
        )
        return (
            f"{beyond} can be reached from outside this machine, and {lacks}: add {flags}, "
            "or --insecure-listen if the network is trusted"
        )


class Security:
    """What a keyed node has, and a node without keys has not."""

    def __init__(self, files: KeyFiles) -> None:
        """Read the files. Raises `AuthProblem`."""
        self._files = files
        self.key = self._read_key()
        """A reload may replace it, and the transport then dials with the new one."""
        self.guard = Guard(self._read_identities(self.key), Counter(), COMMAND_ROLES)
        self._tls: dict[str, ssl.SSLContext] = {}
        """Protocol -> how its door speaks TLS; empty without a certificate."""
        self._validity: Validity | None = None
        """That of the doors' certificate."""
        self._first_client: Validity | None = None
        """That of the listed client certificate which ends first."""
        self._tls_read = self._tls_seen = files.tls_version()
        """The version of the TLS files at the last reload, and at the last poll."""
        self._poll_at: Millis = 0.0
        # At the start there is no old certificate to keep, and members and kvctl need none.
        self._load_tls(valid_at=None)
        self._budget = HandshakeBudget()
        self._problems: list[str] = []
        """What the last reload could not take."""
        self.zap: ZapHandler | None = None
        self._arrivals: deque[tuple[Millis, int, Login]] = deque()
        """Connections to the doors, oldest first: when each must have an identity, and its number."""
        self._reload_due = False

    def _read_key(self) -> CurveKey:
        assert self._files.key is not None
        key = read_key(self._files.key)
        if key.cluster_secret is None:
            raise AuthProblem(f"{self._files.key} is a client's key: a node needs one of role node")
        return key

    def _read_identities(self, *own: CurveKey) -> Identities:
        """The list, which must have one of these keys."""
        assert self._files.identities is not None
        identities = read_identities(self._files.identities)
        if not any(_is_member(identities, key) for key in own):
            raise self._unlisted()
        return identities

    def _unlisted(self) -> AuthProblem:
        files = self._files
        return AuthProblem(
            f"{files.identities} does not list the key in {files.key} with role node"
        )

    def _load_tls(self, valid_at: float | None) -> None:
        cert, key, listed = self._files.tls_cert, self._files.tls_key, self.guard.identities
        if cert is None or key is None:
            return
        tls = {REDIS: server_context(cert, key), MEMCACHED: server_context(cert, key, listed)}
        tls[DYNAMODB] = tls[SENTINEL] = tls[REDIS]
        validity = validity_of_file(cert)
        if valid_at is not None and (problem := validity.problem(valid_at)):
            raise AuthProblem(problem)
        clients = [validity_of(who.cert, who.name) for who in listed.by_fingerprint.values()]
        self._tls, self._validity = tls, validity
        self._first_client = min(clients, key=lambda each: each.ends, default=None)

    def tell_of_certificate(self) -> None:
        """Log it if the doors' certificate is not valid, or ends soon."""
        validity, now = self._validity, time.time()
        if validity is None:
            return
        if problem := validity.problem(now):
            LOG.error("%s", f"{problem}: clients will refuse it", extra={"kind": "keys"})
        elif keystate.expires_soon(validity.begins, validity.ends, now):
            text = f"{validity.origin} expires on {utc_text(validity.ends)}"
            LOG.warning("%s", text, extra={"kind": "keys"})

    def in_force(self) -> tuple[Setting, ...]:
        """The state of the keys, for the node's report."""
        values: dict[str, int | str] = {
            keystate.IDENTITIES: self.guard.identities.digest,
            keystate.SCOPED: self.guard.identities.scoped,
            keystate.NODE_KEY: key_text(self.key.public),
            keystate.CLUSTER_KEY: key_text(self.key.cluster),
        }
        if self.key.other_cluster:
            values[keystate.OTHER_CLUSTER_KEY] = key_text(self.key.other_cluster)
        if self._validity is not None:
            values[keystate.CERT_BEGINS] = self._validity.begins
            values[keystate.CERT_ENDS] = self._validity.ends
        if self._first_client is not None:
            values[keystate.CLIENT_CERT] = self._first_client.origin
            values[keystate.CLIENT_CERT_BEGINS] = self._first_client.begins
            values[keystate.CLIENT_CERT_ENDS] = self._first_client.ends
        if self._problems:
            values[keystate.RELOAD_PROBLEM] = "; ".join(self._problems)[: config.TEXT_CHARS_MAX]
        return tuple(Setting(name, value, "file") for name, value in values.items())

    def protect(self, router: zmq.Socket[bytes], counters: Counter[str]) -> Guard:
        """Admit only listed keys to a socket that is not bound yet. Refusals go into `counters`."""
        assert self.key.cluster_secret is not None
        self.guard.counters = counters
        self.zap = ZapHandler(router, self.key.cluster_secret, lambda: self.guard.identities)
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
        return accept_tls(self._tls[protocol], connection, speaker.login, self._budget)

    def on_turn(
        self, now: Millis, doors: Doors | None, event: Callable[[Occurrence], None]
    ) -> None:
        """Close connections that have not logged in, and tell what is to be told.

        Refusals go to the log alone: a stranger must not push the node's events out of its memory.
        """
        self._budget.renew()
        if self._reload_due:
            self._reload_due = False
            self.reload(doors)
        if now >= self._poll_at:
            self._poll_at = now + config.CERTIFICATE_POLL_MS
            self._poll_tls()
        while doors is not None and self._arrivals and self._arrivals[0][0] <= now:
            _, number, login = self._arrivals.popleft()
            if not login.ever:
                doors.dismiss(number)
        for cause, text in self.zap.take_refusals() if self.zap is not None else ():
            if cause == UNFINISHED:
                self.guard.counters["handshakes_unfinished"] += 1
            else:
                self.guard.refuse(cause, text)
        for occurrence in self.guard.take_events(now):
            if occurrence.type.kind == "refused":
                log_occurrence(LOG, occurrence)
            else:
                event(occurrence)

    def reload_soon(self) -> None:
        """Reload in the next turn. Safe to call from a signal handler."""
        self._reload_due = True

    def reload(self, doors: Doors | None) -> None:
        """Read the node's key, the list of identities and the TLS certificate again. Each is taken or
        kept by itself, so that a bad key or certificate holds up no revocation.
        """
        self._problems = []
        key = self._next_key()
        try:
            self.guard.identities = identities = self._read_identities(key, self.key)
        except AuthProblem as problem:
            self._keep("list of identities", problem)
        else:
            text = f"{len(identities.by_name)} identities are in force, list {identities.digest}"
            self.guard.counters["key_reloads"] += 1
            LOG.info("%s", text, extra={"kind": "keys"})
        if key != self.key and _is_member(self.guard.identities, key):
            self.key = key
            text = f"the key in {self._files.key} is in force: {key_text(key.public)}"
            LOG.info("%s", text, extra={"kind": "keys"})
        elif key != self.key:
            self._keep("key of this node", self._unlisted())
        for guest in doors.clients.values() if doors is not None else ():
            speaker = guest.desk.connection
            if doors is not None and isinstance(speaker, Guarded) and speaker.login.review():
                doors.dismiss(speaker.number)
        self._reload_tls()

    def _poll_tls(self) -> None:
        """Reload changed TLS files once two polls agree: certificate and key are written one by one."""
        before, self._tls_seen = self._tls_seen, self._files.tls_version()
        if before == self._tls_seen and before != self._tls_read:
            LOG.info("the TLS files have changed, and are being reloaded", extra={"kind": "keys"})
            self._problems = [text for text in self._problems if TLS_FILES not in text]
            self._reload_tls()

    def _reload_tls(self) -> None:
        self._tls_read = self._files.tls_version()
        try:
            self._load_tls(valid_at=time.time())
        except AuthProblem as problem:
            self._keep(TLS_FILES, problem)
        self.tell_of_certificate()

    def _next_key(self) -> CurveKey:
        """The key in the node's file if a running node can take it, or else the one in force."""
        try:
            key = self._read_key()
        except AuthProblem as problem:
            self._keep("key of this node", problem)
            return self.key
        if key.cluster == self.key.cluster:
            return key
        # A bound socket of ZeroMQ keeps the key with which it answers.
        why = f"{self._files.key} has a different cluster key: restart this node to use it"
        self._keep("key of this node", AuthProblem(why))
        return self.key

    def _keep(self, what: str, problem: AuthProblem) -> None:
        self.guard.counters["key_reloads_failed"] += 1
        self._problems.append(f"the old {what} stays in force: {problem}")
        LOG.error("%s", self._problems[-1], extra={"kind": "keys"})


def _is_member(identities: Identities, key: CurveKey) -> bool:
    listed = identities.by_key.get(key_text(key.public))
    return listed is not None and listed.role == Role.NODE
