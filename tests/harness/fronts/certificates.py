"""TLS certificates for tests, made by the program `openssl`."""

from __future__ import annotations

import shutil
import subprocess
import time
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


def certificate(
    folder: Path, name: str, issuer: Certificate | None = None, subject: str = "IP:127.0.0.1"
) -> Certificate:
    """A certificate for an address or a host, signed by itself or by the issuer."""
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
        "90",
    ]
    flags += ["-subj", f"/CN={name}", "-addext", f"subjectAltName={subject}"]
    flags += ["-CA", issuer.cert, "-CAkey", issuer.key] if issuer else []
    subprocess.run(
        ["openssl", *flags, "-out", made.cert, "-keyout", made.key], check=True, capture_output=True
    )
    Path(made.key).chmod(0o600)
    return made


def dated(folder: Path, name: str, begins_days: float, ends_days: float) -> Certificate:
    """A self-signed certificate that begins and ends so many days from now."""
    made = certificate(folder, name)
    (folder / "index").write_text("")
    (folder / "ca.cnf").write_text(
        "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
        "default_md=sha256\npolicy=any\n[any]\ncommonName=supplied\n"
    )
    begins, ends = (
        time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * 86_400))
        for days in (begins_days, ends_days)
    )
    for line in (
        f"req -new -key {made.key} -subj /CN={name} -out request",
        f"ca -batch -notext -config ca.cnf -selfsign -keyfile {made.key} -in request "
        f"-startdate {begins} -enddate {ends} -out {made.cert}",
    ):
        subprocess.run(["openssl", *line.split()], cwd=folder, check=True, capture_output=True)
    return made
