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
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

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
        raise AuthProblem(f"{cert} and {key} are no certificate and its key: {error}") from error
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
        raise AuthProblem(f"{origin} is no certificate") from error


def read_certificate(path: Path) -> bytes:
    """The first certificate of a PEM file, in DER. Raises `AuthProblem`."""
    text = read_bounded(path)[0].decode("latin-1")
    body = text.partition(ssl.PEM_HEADER)[2].partition(ssl.PEM_FOOTER)[0]
    try:
        cert = ssl.PEM_cert_to_DER_cert(ssl.PEM_HEADER + body + ssl.PEM_FOOTER)
    except ValueError:
        cert = b""
    trust(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), cert, str(path))
    return cert


def accept_tls(context: ssl.SSLContext, connection: socket.socket, login: Login) -> socket.socket:
    """The TLS end of a new non-blocking connection. Raises `OSError` if the client has gone."""
    secured = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
    assert isinstance(secured, TlsSocket)
    secured.login = login
    return secured


class TlsSocket(ssl.SSLSocket):
    """A server's end that shakes hands within `recv`, and raises `BlockingIOError` where it would wait.

    `recv` must be given room for a whole record of 16 KB. Then OpenSSL keeps no bytes back of which
    the selector would not know.
    """

    login: Login | None = None
    """Told how the handshake ended; None after that."""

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

    def _shake_hands(self, login: Login) -> None:
        try:
            _or_blocked(self.do_handshake)
        except ssl.SSLError as error:
            why = getattr(error, "verify_message", "") or error.reason or "it left"
            login.refuse("handshake", f"failed at TLS: {why.lower().replace('_', ' ')}")
            raise
        self.login = None
        cert = self.getpeercert(binary_form=True)
        if cert is not None and not login.by_certificate(cert):
            raise ConnectionAbortedError


def _or_blocked(operation: Callable[..., Any], *args: Any) -> Any:
    try:
        return operation(*args)
    except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
        raise BlockingIOError from None
