"""TLS at the front doors, by the standard library.

Promises: a TLS connection behaves as the non-blocking socket under it, so whoever moves the bytes
need not know of TLS. Never: waits for a client or for a passphrase, or makes a certificate.

`ssl` has no callback that could accept a client certificate by its fingerprint. So the list of
identities has each whole certificate, OpenSSL trusts exactly those, and after the handshake the
fingerprint names the identity. A certificate that a listed one has signed has no identity.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

from kvnode import config
from kvnode.auth.certificates import read_chain, validity_of
from kvnode.auth.guard import Login
from kvnode.auth.identities import AuthProblem, Identities
from kvnode.auth.keyfile import read_bounded, read_secret


def server_context(cert: Path, key: Path, clients: Identities | None = None) -> ssl.SSLContext:
    """The TLS side of a door. With `clients`, a client must show the certificate of one of them.

    Raises `AuthProblem`.
    """

    def no_passphrase() -> NoReturn:
        raise AuthProblem(f"{key} needs a passphrase, and a node cannot ask for one")

    read_bounded(cert)
    read_secret(key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.sslsocket_class = TlsSocket
    try:
        context.load_cert_chain(cert, key, no_passphrase)
    except OSError as error:
        raise AuthProblem(f"{cert} and {key} are not a certificate and its key: {error}") from error
    if clients is not None:
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # whoever has issued it
        for identity in clients.by_fingerprint.values():
            trust(context, identity.cert, f"cert= of {identity.name}")
    return context


def trust(context: ssl.SSLContext, cert: bytes, origin: str) -> None:
    """Add a certificate in DER to those that a context accepts. Raises `AuthProblem`."""
    try:
        context.load_verify_locations(cadata=cert)
    except (ssl.SSLError, ValueError) as error:
        raise AuthProblem(f"{origin} is not a certificate") from error


def read_certificate(path: Path) -> bytes:
    """The first certificate of a PEM file, in DER. It must not have expired. Raises `AuthProblem`."""
    cert = read_chain(path)[0]
    trust(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), cert, str(path))
    validity = validity_of(cert, f"the certificate in {path}")
    if (now := time.time()) > validity.ends:
        raise AuthProblem(validity.problem(now))
    return cert


class HandshakeBudget:
    """The time that handshakes may still take in this turn. They compute on the loop's thread."""

    def __init__(self) -> None:
        self.renew()

    def renew(self) -> None:
        """A turn has ended."""
        self.left_s = config.HANDSHAKES_MS / 1000


def accept_tls(
    context: ssl.SSLContext, connection: socket.socket, login: Login, budget: HandshakeBudget
) -> socket.socket:
    """The TLS end of a new non-blocking connection. Raises `OSError` if the client has gone."""
    secured = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
    assert isinstance(secured, TlsSocket)
    secured.login, secured.budget = login, budget
    return secured


class TlsSocket(ssl.SSLSocket):
    """A server's end that shakes hands within `recv`, and raises `BlockingIOError` where it would wait.

    `recv` must be given room for a whole record of 16 KB. Then OpenSSL keeps no bytes back of which
    the selector would not know.
    """

    login: Login | None = None
    """Told how the handshake ended; None after that."""
    budget: HandshakeBudget
    _spoke = False
    """Whether the client has sent anything."""
    _established = False

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        """The next bytes from the client."""
        if self.login is not None:
            self._shake_hands(self.login)
        return bytes(_or_blocked(super().recv, buflen))

    def send(self, data: Any, flags: int = 0) -> int:
        """Send as much as the kernel takes. OpenSSL takes one record at a time."""
        with memoryview(data) as view:
            sent = 0
            while sent < len(view):
                with view[sent:] as rest:
                    try:
                        sent += _or_blocked(super().send, rest)
                    except BlockingIOError:
                        break
        return sent

    def shutdown(self, how: int) -> None:
        """End TLS, and shut the socket down."""
        self._notify_close()
        super().shutdown(how)

    def close(self) -> None:
        """End TLS, and close."""
        self._notify_close()
        super().close()

    def _notify_close(self) -> None:
        """Send `close_notify` if the kernel takes it at once."""
        if self._established:
            self._established = False
            with suppress(OSError, ValueError):  # the client's own one is not waited for
                self.unwrap()

    def _shake_hands(self, login: Login) -> None:
        if self.budget.left_s <= 0:
            raise BlockingIOError  # the socket stays readable, so a later turn comes back to it
        if not (self._spoke or socket.socket.recv(self, 1, socket.MSG_PEEK)):
            raise ConnectionAbortedError  # a health check, and no refusal
        self._spoke, began = True, time.monotonic()
        try:
            _or_blocked(self.do_handshake)
        except ssl.SSLError as error:
            why = getattr(error, "verify_message", "") or error.reason or "it disconnected"
            login.refuse("handshake", f"failed the TLS handshake: {why.lower().replace('_', ' ')}")
            raise
        finally:
            self.budget.left_s -= time.monotonic() - began
        self.login, self._established = None, True
        cert = self.getpeercert(binary_form=True)
        if cert is not None and not login.by_certificate(cert):
            raise ConnectionAbortedError


def _or_blocked(operation: Callable[..., Any], *args: Any) -> Any:
    try:
        return operation(*args)
    except ssl.SSLWantReadError, ssl.SSLWantWriteError:
        raise BlockingIOError from None
