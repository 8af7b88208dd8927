"""The dates of X.509 certificates.

Promises: a certificate that is not valid at a given time is named with the cause and the date.
Never: judges a signature or a name: OpenSSL does.
"""

from __future__ import annotations

import re
import ssl
import time
from pathlib import Path
from typing import NamedTuple

from kvnode.auth.identities import AuthProblem
from kvnode.auth.keyfile import read_bounded

PEM_BLOCK = re.compile(f"{ssl.PEM_HEADER}[^-]*{ssl.PEM_FOOTER}")


class Validity(NamedTuple):
    """When a certificate is valid, in seconds since 1970."""

    origin: str
    """Where the certificate stands, for people."""
    begins: int
    ends: int

    def problem(self, now: float) -> str:
        """Why the certificate is not valid at this time; empty if it is."""
        if now > self.ends:
            return f"{self.origin} expired on {utc_text(self.ends)}"
        if now < self.begins:
            return f"{self.origin} is not valid before {utc_text(self.begins)}"
        return ""


def utc_text(seconds: float) -> str:
    """A time in the form of ISO 8601."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def validity_of(cert: bytes, origin: str) -> Validity:
    """The dates of a certificate in DER. Raises `AuthProblem`."""
    from asn1crypto.x509 import Certificate  # a node without certificates starts faster without it

    try:
        parsed = Certificate.load(cert)
        begins, ends = parsed.not_valid_before.timestamp(), parsed.not_valid_after.timestamp()
    except (ValueError, TypeError, OverflowError) as error:
        raise AuthProblem(f"{origin} is not a certificate") from error
    return Validity(origin, int(begins), int(ends))


def read_chain(path: Path) -> list[bytes]:
    """The certificates of a PEM file, in DER. Raises `AuthProblem`."""
    blocks = PEM_BLOCK.findall(read_bounded(path)[0].decode("latin-1"))
    try:
        chain = [ssl.PEM_cert_to_DER_cert(block) for block in blocks]
    except ValueError:
        chain = []
    if not chain:
        raise AuthProblem(f"{path} is not a certificate")
    return chain


def validity_of_file(path: Path) -> Validity:
    """The time in which all certificates of a PEM file are valid. Raises `AuthProblem`."""
    chain = [validity_of(cert, str(path)) for cert in read_chain(path)]
    origin = f"{'the' if len(chain) == 1 else 'a'} certificate in {path}"
    return Validity(origin, max(each.begins for each in chain), min(each.ends for each in chain))
