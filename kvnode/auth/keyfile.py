"""Key files and the list of identities on disk.

Promises: a secret is read only from a file that others cannot read, and a list only from one that
they cannot write. Never: shows a secret in an error or a `repr`.

A cluster has one CURVE key pair, with which each node answers on its port. So whoever dials needs to
know no key for each address. A key file has an identity's own secret key and the public key of the
cluster; that of a node has the cluster's secret key, too. While the cluster's key is being changed,
a key file has a second public key, and whoever dials accepts a node that has either.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Annotated, Literal, TypeAlias

import msgspec
import zmq
from msgspec import Meta, Struct
from zmq.utils import z85

from kvnode import config
from kvnode.auth.identities import KEY_BYTES, AuthProblem, Identities, parse_identities

KeyBytes: TypeAlias = Annotated[bytes, Meta(min_length=KEY_BYTES, max_length=KEY_BYTES)]


class CurveKey(Struct, frozen=True, kw_only=True):
    """The content of a key file, which is JSON."""

    format: Literal[1] = 1
    name: str
    """For people. A node goes by the name in its own list."""
    secret: KeyBytes
    cluster: KeyBytes
    """The public key of the cluster."""
    cluster_secret: KeyBytes | None = None
    other_cluster: KeyBytes | None = None
    """The cluster's next or last public key, while it is being changed."""

    def __repr__(self) -> str:
        return f"CurveKey({self.name!r})"

    @property
    def public(self) -> bytes:
        """The public key that stands in the list."""
        return public_of(self.secret)

    @property
    def trusted(self) -> tuple[bytes, ...]:
        """The public keys with which a node of the cluster may answer."""
        return (self.cluster, self.other_cluster) if self.other_cluster else (self.cluster,)

    def present_on(self, socket: zmq.Socket[bytes], server: bytes | None = None) -> None:
        """Make a socket prove this key, and accept only nodes of its cluster: those that answer with
        `server`, which is one of `trusted`. It counts from the next `connect` on.
        """
        socket.setsockopt(zmq.CURVE_SERVERKEY, server or self.cluster)
        socket.setsockopt(zmq.CURVE_PUBLICKEY, self.public)
        socket.setsockopt(zmq.CURVE_SECRETKEY, self.secret)


def new_secret() -> bytes:
    """A new secret CURVE key."""
    return bytes(z85.decode(zmq.curve_keypair()[1]))


def public_of(secret: bytes) -> bytes:
    """The public key of a secret one."""
    return bytes(z85.decode(zmq.curve_public(z85.encode(secret))))


def read_key(path: Path) -> CurveKey:
    """The key in a key file. Raises `AuthProblem`."""
    try:
        key = msgspec.json.decode(read_secret(path), type=CurveKey)
    except (msgspec.MsgspecError, RecursionError, UnicodeDecodeError) as error:
        raise AuthProblem(f"{path} is not a key file of `kvctl auth new`: {error}") from None
    if key.cluster_secret is not None and public_of(key.cluster_secret) != key.cluster:
        raise AuthProblem(f"{path} is damaged: its public and secret cluster keys do not match")
    return key


def read_secret(path: Path) -> bytes:
    """The content of a file that only its owner may read. Raises `AuthProblem`.

    Root may hand a secret to a service by its group, as Kubernetes does for mounted secrets.
    """
    content, status = read_bounded(path)
    by_group = status.st_uid == 0 and os.geteuid() != 0
    if status.st_mode & (0o037 if by_group else 0o077):
        mode = f"{stat.S_IMODE(status.st_mode):04o}"
        raise AuthProblem(
            f"{path} has a secret, and its mode {mode} gives other users access: chmod 600 it"
        )
    return content


def read_identities(path: Path) -> Identities:
    """The list in a file. Raises `AuthProblem`."""
    content, status = read_bounded(path)
    if status.st_mode & 0o022:
        mode = f"{stat.S_IMODE(status.st_mode):04o}"
        raise AuthProblem(f"{path} has the mode {mode}, so others can add keys: chmod go-w it")
    try:
        return parse_identities(content)
    except AuthProblem as problem:
        raise AuthProblem(f"{path}: {problem}") from None


def read_bounded(path: Path) -> tuple[bytes, os.stat_result]:
    """Content and status of a small regular file. It never waits for a pipe. Raises `AuthProblem`."""
    try:
        with open(path, "rb", opener=lambda p, flags: os.open(p, flags | os.O_NONBLOCK)) as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode):
                raise AuthProblem(f"{path} is not a regular file")
            content = file.read(config.AUTH_FILE_BYTES_MAX + 1)
    except OSError as error:
        raise AuthProblem(f"cannot read {path}: {error.strerror}") from error
    if len(content) > config.AUTH_FILE_BYTES_MAX:
        raise AuthProblem(f"{path} is larger than {config.AUTH_FILE_BYTES_MAX:,} bytes")
    return content, status
