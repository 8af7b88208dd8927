"""A directory of keys, as `kvctl auth` keeps it.

Promises: secrets have mode 0600 from their first byte, and none is overwritten. The list changes in
one step, and keeps its comments. Never: edits a list that it cannot read, or makes a second key for
a cluster that has one.

    DIR/cluster.secret    the cluster's key pair, from which all key files are made
    DIR/identities        the list that each node reads; it has no secret
    DIR/NAME.key          for NAME alone
    DIR/NAME.password     for NAME alone, if it has a password for the Redis door
"""

from __future__ import annotations

import fcntl
import os
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from kvctl.client.errors import Conflict, Invalid, NoSuchObject
from kvctl.credentials import CLUSTER_SECRET
from kvctl.output import suggest
from kvnode.auth.identities import (
    AuthProblem,
    Identities,
    Principal,
    parse_identities,
    password_hash,
    words_of,
)
from kvnode.auth.keyfile import CurveKey, new_secret, public_of, read_identities, read_key
from kvnode.auth.roles import Role

HEADER = b"# NAME ROLE CREDENTIALS. A node reads this file at its start, and at SIGHUP.\n"


class KeyDirectory:
    """The keys of one cluster."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.list_file = path / "identities"

    def key_file(self, name: str) -> Path:
        """Where the key of an identity is."""
        return self.path / f"{name}.key"

    def password_file(self, name: str) -> Path:
        """Where the password of an identity is."""
        return self.path / f"{name}.password"

    def identities(self) -> Identities:
        """The list. Raises `NoSuchObject` or `Invalid`."""
        if not self.list_file.exists():
            hint = suggest("kvctl auth new NAME --role ROLE --dir {}", self.path)
            raise NoSuchObject(f"there is no list of identities in {self.path}", hint)
        with _as_invalid():
            return read_identities(self.list_file)

    def named(self, name: str) -> Principal:
        """The identity of this name. Raises `NoSuchObject` or `Invalid`."""
        identity = self.identities().by_name.get(name)
        if identity is None:
            hint = suggest("kvctl auth ls --dir {}", self.path)
            raise NoSuchObject(f"{self.list_file} has no identity {name}", hint)
        return identity

    def add(
        self, name: str, role: Role, *, password: bool = False, cert: Path | None = None
    ) -> Principal:
        """Make the key of a new identity, and list it. The first one makes the directory and the
        cluster's key. Raises `Conflict` or `Invalid`.
        """
        from kvnode.auth.tls import read_certificate

        with _as_invalid():
            der = read_certificate(cert) if cert is not None else b""
        self.path.mkdir(0o700, parents=True, exist_ok=True)
        with self._locked(), _as_invalid():
            text = self._text_without_conflict(name, der)
            cluster = self._cluster_key()
            key = CurveKey(
                name=name,
                secret=new_secret(),
                cluster=cluster.cluster,
                cluster_secret=cluster.secret if role == Role.NODE else None,
            )
            word = secrets.token_hex(32).encode() if password else b""
            identity = Principal(name, role, key.public, word and password_hash(word), der)
            text += f"{identity.line}\n".encode()
            parse_identities(text)
            try:
                _write(self.key_file(name), _json(key), 0o600)
                if word:
                    _write(self.password_file(name), word + b"\n", 0o600)
                self._replace_list(text)
            except OSError:
                self._delete_secrets(name)
                raise
        return identity

    def remove(self, name: str) -> None:
        """Take an identity off the list, and delete its files here. Raises `NoSuchObject`."""
        with self._locked():
            self.named(name)
            lines = self.list_file.read_bytes().split(b"\n")
            self._replace_list(b"\n".join(line for line in lines if words_of(line)[:1] != [name]))
            self._delete_secrets(name)

    def _text_without_conflict(self, name: str, cert: bytes) -> bytes:
        """The text of the list, to which this identity can be added. Raises `Conflict`."""
        listed = self.identities().by_name if self.list_file.exists() else {}
        if name in listed:
            hint = suggest("kvctl auth rm {} --dir {}", name, self.path)
            raise Conflict(f"{self.list_file} has an identity {name} already", hint)
        for other in listed.values():
            if cert and other.cert == cert:
                raise Conflict(f"this certificate is that of {other.name} already")
        for file in (self.key_file(name), self.password_file(name)):
            if os.path.lexists(file):
                raise Conflict(f"{file} exists, and is not overwritten", "choose another name")
        if not self.list_file.exists():
            return HEADER
        return self.list_file.read_bytes().removesuffix(b"\n") + b"\n"

    def _cluster_key(self) -> CurveKey:
        file = self.path / CLUSTER_SECRET
        if not file.exists():
            if self.list_file.exists():
                raise Invalid(
                    f"{file} is missing, and a key that is made without it reaches no node",
                    "run this where the cluster's first key was made",
                )
            secret = new_secret()
            key = CurveKey(name="cluster", secret=secret, cluster=public_of(secret))
            _write(file, _json(key), 0o600)
        return read_key(file)

    def _replace_list(self, text: bytes) -> None:
        mode = stat.S_IMODE(self.list_file.stat().st_mode) if self.list_file.exists() else 0o644
        target = self.list_file.resolve()
        draft = target.with_name(f".{target.name}.draft")
        draft.unlink(missing_ok=True)
        _write(draft, text, mode)
        draft.replace(target)

    def _delete_secrets(self, name: str) -> None:
        self.key_file(name).unlink(missing_ok=True)
        self.password_file(name).unlink(missing_ok=True)

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Keep other commands out, and sync the directory at the end."""
        directory = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            yield
            os.fsync(directory)
        finally:
            os.close(directory)


def _json(key: CurveKey) -> bytes:
    return msgspec.json.format(msgspec.json.encode(key), indent=1) + b"\n"


def _write(path: Path, content: bytes, mode: int) -> None:
    """Make a new file and sync it. If that fails, none is left."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with open(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(descriptor)
    except OSError as error:
        error.filename = str(path)
        path.unlink()
        raise


@contextmanager
def _as_invalid() -> Iterator[None]:
    try:
        yield
    except AuthProblem as problem:
        raise Invalid(str(problem)) from None
