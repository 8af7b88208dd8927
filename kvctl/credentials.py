"""Which key a client presents: the one it is given, that of the environment, that of the context, or
that of the local cluster which it dials.

Promises: both clients and every command find the same key. Only a local cluster without keys is dialled
without the key that the environment or the context names. Never: connects.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

import msgspec

from kvctl.client import endpoints
from kvctl.client.errors import Refused

if TYPE_CHECKING:
    from kvnode.auth.keyfile import CurveKey

KeyPath: TypeAlias = str | os.PathLike[str] | None
"""A key file. None lets the client look for one, and the empty text means no key."""

NamedKey: TypeAlias = tuple[str | None, str]
"""A key file, if there is one, and the source that names it."""

KEYS_FOLDER = "keys"
"""In the directory of a local cluster with keys."""
CLUSTER_SECRET, ADMIN_IDENTITY = "cluster.secret", "admin"


class LocalNode(msgspec.Struct):
    """What is needed of a node in cluster.json."""

    address: str


class LocalSpec(msgspec.Struct):
    """What is needed of cluster.json."""

    nodes: list[LocalNode]
    secure: bool = False


def find_key(given: KeyPath, addresses: tuple[str, ...]) -> CurveKey | None:
    """The key for the cluster at these addresses; None for none. Raises `Refused`."""
    path = key_source(addresses)[0] if given is None else given
    return load_key(path) if path else None


def configured_key() -> NamedKey:
    """The key file of the environment, or else of the current context. Raises `Invalid`."""
    if of_environment := os.environ.get("KVCTL_KEY"):
        return of_environment, "env"
    config = endpoints.read_config()
    context = config.contexts.get(config.context)
    return (context.key, f"context {config.context}") if context else (None, "default")


def key_source(addresses: tuple[str, ...], configured: NamedKey | None = None) -> NamedKey:
    """The key file for these addresses, if any, and what names it: `env`, `context NAME`,
    `cluster NAME` or `default`. Raises `Invalid` or `Refused`.
    """
    directory, secure = local_cluster_at(addresses)
    if directory is not None and not secure:
        return None, f"cluster {directory.name}"
    path, source = configured or configured_key()
    # A context for a remote cluster stays in use while `--connect` names a local one.
    if path and (source == "env" or directory is None or fits(path, directory)):
        return path, source
    if directory is None:
        return None, "default"
    return str(directory / KEYS_FOLDER / f"{ADMIN_IDENTITY}.key"), f"cluster {directory.name}"


def fits(key_file: str, directory: Path) -> bool:
    """Whether a key was made for the local cluster in this directory. Raises `Refused`."""
    return load_key(directory / KEYS_FOLDER / CLUSTER_SECRET).cluster in load_key(key_file).trusted


def load_key(path: str | os.PathLike[str]) -> CurveKey:
    """The key in a file. Raises `Refused`."""
    from kvnode.auth.identities import AuthProblem
    from kvnode.auth.keyfile import read_key

    try:
        return read_key(Path(os.path.expanduser(path)))
    except AuthProblem as problem:
        raise Refused(str(problem), "kvctl config view --origin") from None


def local_cluster_at(addresses: tuple[str, ...]) -> tuple[Path | None, bool]:
    """The directory of the running local cluster that has one of these addresses, if there is one,
    and whether it has keys.
    """
    here = {address.replace("localhost:", "127.0.0.1:") for address in addresses}
    if not any(address.startswith("127.") for address in here):
        return None, False
    try:
        files = list((endpoints.home() / "clusters").glob("*/cluster.json"))
    except endpoints.NoHome, OSError:
        return None, False
    for file in files:
        try:
            spec = msgspec.json.decode(file.read_bytes(), type=LocalSpec)
        except OSError, msgspec.MsgspecError:
            continue
        if any(node.address in here for node in spec.nodes) and endpoints.has_process(file.parent):
            return file.parent, spec.secure
    return None, False
