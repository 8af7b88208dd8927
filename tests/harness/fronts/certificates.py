"""TLS certificates for tests, made by the program `openssl`."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

needs_openssl = pytest.mark.skipif(
    shutil.which("openssl") is None, reason="openssl is not installed"
)


class Certificate(NamedTuple):
    """The files of one certificate."""

    cert: str
    key: str


def certificate(folder: Path, name: str, issuer: Certificate | None = None) -> Certificate:
    """A certificate for 127.0.0.1, signed by itself or by the issuer."""
    made = Certificate(str(folder / f"{name}.crt"), str(folder / f"{name}.pem"))
    flags = [
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-days",
        "2",
    ]
    flags += ["-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1"]
    flags += ["-CA", issuer.cert, "-CAkey", issuer.key] if issuer else []
    subprocess.run(
        ["openssl", *flags, "-out", made.cert, "-keyout", made.key], check=True, capture_output=True
    )
    Path(made.key).chmod(0o600)
    return made
