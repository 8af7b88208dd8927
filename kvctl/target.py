"""The cluster, credential and database that a command works on, resolved once.

Promises: a later `kvctl up` or `kvctl config use` in another terminal does not redirect a program that
holds a target, nor the commands that it starts. Never: holds a secret: it names the key file.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec

from kvctl.client import endpoints
from kvctl.client.errors import Invalid, NoEndpoint, NoSuchObject
from kvctl.credentials import NamedKey, configured_key, key_source

if TYPE_CHECKING:
    from kvctl.client.blocking import Client

INHERITED = "KVCTL_PINNED_TARGET"
"""The variable by which the console and `serve` pass their target to the commands they start."""


class Target(msgspec.Struct, frozen=True):
    """Where requests go."""

    seeds: tuple[str, ...]
    origin: str = "flag"
    """`flag`, `env`, `context NAME` or `cluster NAME`."""
    key: NamedKey = (None, "default")
    db: int = 0

    @property
    def name(self) -> str:
        """The name of the context or local cluster; empty for bare addresses."""
        return self.origin.partition(" ")[2]

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses to dial. Those of a local cluster follow its nodes as they come and go."""
        if self.origin.startswith("cluster "):
            with suppress(NoEndpoint):
                return endpoints.of_local(self.name).addresses
        return self.seeds

    def key_file(self) -> str:
        """The credential to present; empty for none. Raises `Refused`."""
        return key_source(self.addresses, self.key)[0] or ""

    def reachable(self) -> str:
        """`HOST:PORT,...`. Raises `NoEndpoint` for a local cluster that is stopped."""
        addresses = self.addresses
        endpoints.raise_if_stopped(endpoints.Endpoints(addresses, self.origin))
        return ",".join(addresses)

    def is_stopped(self) -> bool:
        """Whether this is a local cluster that has no process."""
        try:
            self.reachable()
        except NoEndpoint:
            return True
        return False

    def client(self, timeout_s: float = 2.0) -> Client:
        """Open a new connection. Raises `KvError`."""
        from kvctl.client.blocking import Client

        return Client(self.reachable(), timeout_s, key=self.key_file(), db=self.db)

    def in_database(self, db: int) -> Target:
        """The same cluster and credential with another database."""
        return msgspec.structs.replace(self, db=db)

    def environment(self) -> dict[str, str]:
        """The variables that make this the target of a child process."""
        import json

        return {INHERITED: json.dumps(msgspec.to_builtins(self))}


def inherited_target() -> Target | None:
    """The target of the program that started this one, if it has one. Raises `Invalid`."""
    if not os.environ.get(INHERITED):
        return None
    import json

    try:
        return msgspec.convert(json.loads(os.environ[INHERITED]), Target)
    except (ValueError, msgspec.MsgspecError) as error:
        raise Invalid(f"{INHERITED} cannot be read: {error}", f"unset {INHERITED}") from None


def resolve_target(connect: str | None, use_context: str | None = None) -> Target:
    """The target that `--connect`, `--use-context` or the settings select now. Raises `KvError`."""
    if use_context is not None:
        return named_target(use_context)
    if connect is None and (inherited := inherited_target()):
        return inherited
    found = endpoints.resolve(connect)
    return Target(found.addresses, found.origin, configured_key())


def target_names() -> list[str]:
    """The contexts that name a cluster, and the local clusters. Raises `Invalid`."""
    contexts = endpoints.read_config().contexts
    local = (file.parent.name for file in endpoints.home().glob("clusters/*/cluster.json"))
    return sorted({*local, *(name for name, context in contexts.items() if context.connect)})


def named_target(name: str) -> Target:
    """A context or a local cluster, with its own credential. Raises `KvError`."""
    known = target_names()
    if name not in known:
        raise NoSuchObject(
            f"there is no context or local cluster {name}; known: {', '.join(known) or 'none'}"
        )
    context = endpoints.read_config().contexts.get(name)
    if context is None or not context.connect:
        return Target(*endpoints.of_local(name))
    origin = f"context {name}"
    key = context.key or os.environ.get("KVCTL_KEY")
    return Target(endpoints.parse(context.connect, origin), origin, (key, origin))
