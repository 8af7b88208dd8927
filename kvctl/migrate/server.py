"""A Redis server or a Redis Cluster, reached through the connections of redis-py.

Promises: the name in a certificate is checked unless the URL says otherwise. Never: puts the URL into
a message, because it may hold a password.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from kvctl.client.errors import Invalid, KvError, NoEndpoint, Refused
from kvctl.migrate.primary import PASSWORD, RedisPrimary, server_changed
from kvctl.migrate.redisstreams import pairs
from kvnode.protocol.ring import SLOTS, hash_slot

TLS_FILES = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")
ANY_NAME = "ssl_check_hostname=false"
RELATIVE_EXPIRY_MS = 2_000
"""How inexact an expiry time may be that was computed from a time to live."""


def parse_url(url: str) -> tuple[dict[str, Any], int | None]:
    """The arguments of a connection, and the database if the URL names one. Raises `Invalid`."""
    malformed = Invalid(
        "the URL is not of the form redis://[USER@]HOST[:PORT][/DB], or the same with rediss://",
        f"put a password into {PASSWORD}; only rediss:// takes options: {', '.join(TLS_FILES)}, "
        f"and beside ssl_ca_certs {ANY_NAME}",
    )
    try:
        parts = urlsplit(url)
        port = 6379 if parts.port is None else parts.port
        host = (parts.hostname or "").encode("idna").decode()
    except ValueError:
        raise malformed from None
    path = re.fullmatch(r"/?([0-9]{1,9})?", parts.path)
    if parts.scheme not in ("redis", "rediss") or not host or not path or parts.fragment:
        raise malformed
    options: dict[str, Any] = dict(parse_qsl(parts.query, keep_blank_values=True))
    any_name = (
        options.get("ssl_ca_certs") and options.get("ssl_check_hostname", "").lower() == "false"
    )
    if any_name:
        del options["ssl_check_hostname"]
    if options.keys() - (TLS_FILES if parts.scheme == "rediss" else ()):
        raise malformed
    if parts.scheme == "rediss":
        options["ssl_check_hostname"] = not any_name
    password = unquote(parts.password or "", errors="surrogateescape") or os.environ.get(PASSWORD)
    if parts.username and not password:
        raise Invalid("the URL names a user without a password", f"set {PASSWORD}")
    options |= {
        "host": host,
        "port": port,
        "username": unquote(parts.username or "") or None,
        "password": password or None,
    }
    return options, int(path[1]) if path[1] else None


def _connect_member(node: list[Any], options: dict[str, Any]) -> RedisPrimary:
    """Connect to a node of CLUSTER SLOTS. Its certificate may name a host in place of its address."""
    address, port, *details = node
    options = options | {"port": port}
    try:
        return RedisPrimary(options | {"host": address.decode() if address else options["host"]})
    except NoEndpoint as error:
        if not options.get("ssl_check_hostname") or not details:
            raise
        failure = error.message
    node_id, *metadata = details
    announced = pairs(metadata[0]).get(b"hostname", b"") if metadata else b""
    for host in filter(None, (announced.decode(), options["host"])):
        with suppress(NoEndpoint):
            primary = RedisPrimary(options | {"host": host})
            if primary.call("CLUSTER", "MYID") == node_id:
                return primary
            primary.close()
    hint = "if its certificate has another name, set cluster-announce-hostname"
    raise NoEndpoint(failure, f"{hint}, or add {ANY_NAME} beside ssl_ca_certs")


def _is_member(primary: RedisPrimary, node: list[Any], others: Iterable[RedisPrimary]) -> bool:
    """Whether a connection leads to this node of CLUSTER SLOTS. A server that does not tell its id must at
    least be a primary, and none of the others.
    """
    if node[2:]:
        with suppress(Refused):
            return bool(primary.call("CLUSTER", "MYID") == node[2])
    run_id = primary.about.get("run_id")
    is_other = bool(run_id) and any(other.about.get("run_id") == run_id for other in others)
    return not is_other and primary.about.get("role") != "slave"


def _misdirected(primary: RedisPrimary, low: int, high: int) -> Refused:
    return Refused(
        f"{primary.address} is the address of the primary of slots {low}-{high}, but another "
        "Redis node answers there",
        "let each primary announce an address of its own (cluster-announce-ip, "
        "cluster-announce-port, cluster-preferred-endpoint-type)",
    )


def _slot_owners(ranges: list[Any]) -> list[Any]:
    """Each range of CLUSTER SLOTS with the id of its primary."""
    return sorted((low, high, node[2:3]) for low, high, node, *_ in ranges)


def _sentinel_refusal(sentinel: RedisPrimary) -> Refused:
    rows = "\n".join(sentinel.info("sentinel").values())
    watched = re.findall(r"name=([^,]+),.*address=([^,]+)", rows)
    urls = ", ".join(f"{name} is at {address}" for name, address in watched)
    text = f"{sentinel.address} is a Sentinel, which holds no keys"
    return Refused(text, f"use the URL of the primary: {urls or 'this Sentinel watches none'}")


class RedisServer:
    """The server of a URL, or all primaries of its cluster."""

    def __init__(self, url: str) -> None:
        """Connect. Raises `KvError`."""
        options, self.url_db = parse_url(url)
        first = RedisPrimary(options)
        about = first.about
        modes = about.get("redis_mode"), about.get("server_mode")
        if "sentinel" in modes:
            raise _sentinel_refusal(first)
        self.version = tuple(map(int, re.findall(r"\d+", about.get("redis_version", ""))))
        self.is_cluster = "cluster" in modes
        self.primaries = [first]
        self._owners = dict.fromkeys(range(SLOTS), first)
        self._ranges: list[Any] = []
        if self.is_cluster:
            self._ranges = first.call("CLUSTER", "SLOTS")
            first.close()
            self._find_primaries(options)

    def _find_primaries(self, options: dict[str, Any]) -> None:
        found: dict[tuple[Any, ...], RedisPrimary] = {}
        self._owners = {}
        with ExitStack() as undo:
            for low, high, node, *_ in self._ranges:
                name = tuple(node[2:3] or node[:2])  # its id; before Redis 4, its address
                if name not in found:
                    primary = undo.enter_context(closing(_connect_member(node, options)))
                    if not _is_member(primary, node, found.values()):
                        raise _misdirected(primary, low, high)
                    found[name] = primary
                self._owners |= dict.fromkeys(range(low, high + 1), found[name])
            if len(self._owners) < SLOTS:
                raise KvError(f"the Redis Cluster serves only {len(self._owners)} of {SLOTS} slots")
            undo.pop_all()
        self.primaries = list(found.values())

    def require_unchanged(self) -> None:
        """Raise `Invalid` if a server has restarted or changed its role, or slots have moved."""
        for primary in self.primaries:
            primary.require_unchanged()
        if self.is_cluster:
            ranges = self.primaries[0].call("CLUSTER", "SLOTS")
            if _slot_owners(ranges) != _slot_owners(self._ranges):
                raise server_changed("slots of the Redis Cluster have moved meanwhile")

    @property
    def tolerance_ms(self) -> int:
        """How inexact its expiry times are. PEXPIRETIME came with Redis 7."""
        return 0 if self.version >= (7,) else RELATIVE_EXPIRY_MS

    def select(self, db: int) -> None:
        """Use this database from now on. Raises `Refused` if there is none."""
        for primary in self.primaries:
            primary.select(db)

    def by_primary(self, keys: Iterable[bytes]) -> dict[RedisPrimary, list[bytes]]:
        """The keys that each primary serves."""
        groups: dict[RedisPrimary, list[bytes]] = {}
        for key in keys:
            groups.setdefault(self._owners[hash_slot(key)], []).append(key)
        return groups

    def totals(self, section: str, field: str) -> Counter[str]:
        """For the rows of INFO such as `db0:keys=5,...`: one field, summed over the primaries, unless 0."""
        totals: Counter[str] = Counter()
        for primary in self.primaries:
            for name, row in primary.info(section).items():
                if found := re.search(rf"\b{field}=(\d+)", row):
                    totals[name] += int(found[1])
        return +totals

    def key_counts(self) -> dict[int, int]:
        """How many keys each database has that has any."""
        return {int(name[2:]): count for name, count in self.totals("keyspace", "keys").items()}

    def has_functions(self) -> bool:
        """Whether it stores libraries of FUNCTION LOAD."""
        return self.primaries[0].info("memory").get("number_of_libraries", "0") != "0"

    def close(self) -> None:
        """Disconnect."""
        for primary in self.primaries:
            primary.close()
