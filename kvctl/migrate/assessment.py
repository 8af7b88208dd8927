"""Whether an application can move from its Redis: by its data, and by the commands that it has sent.

Promises: it reads every key as an import would. Never: needs a cluster.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from kvctl.migrate.capacity import measure_key
from kvctl.migrate.migration import about_key
from kvctl.migrate.origin import replicated_from
from kvctl.migrate.values import KeyValue, MigrationSource, Unreadable
from kvctl.output import show, suggest
from kvnode import config
from kvnode.fronts.redis.table import SPECS

if TYPE_CHECKING:
    from kvctl.migrate.server import RedisServer

UP = "kvctl up --preset redis"
NOTIFICATIONS = "keyspace notifications"
CACHE_KEY_OVERHEAD = 200
"""What a key counts in the budget of a cache beside its name and value, with a margin."""
SENT_BY_IMPORT = ("hpttl",)
"""Commands that nodes lack, and that an earlier run may have sent."""


def missing_commands(server: RedisServer) -> tuple[dict[str, int], list[str]]:
    """What Redis has served and nodes lack: the calls of applications, and administrative commands."""
    of_applications, administrative = {}, []
    for row, calls in sorted(server.totals("commandstats", "calls").items()):
        name = row.removeprefix("cmdstat_").lower()
        if name in SPECS or name in SENT_BY_IMPORT:
            continue
        (reply,) = server.primaries[0].pipeline([("COMMAND", "INFO", name)])
        shown = name.upper().replace("|", " ")
        match reply:
            case [[_, _, flags, *_]] if b"admin" in flags:
                administrative.append(shown)
            case _:
                of_applications[shown] = calls
    return of_applications, administrative


def missing_features(server: RedisServer) -> tuple[dict[str, str], list[str]]:
    """The features in use that have no command of their own, each with its sign; and what is unseen."""
    features = {}
    unseen = []
    for primary in server.primaries:
        events, channels = primary.pipeline(
            [("CONFIG", "GET", "notify-keyspace-events"), ("PUBSUB", "CHANNELS", "__key*@*__:*")]
        )
        match events:
            case [_, bytes(flags)]:
                # Redis sends events only with a kind of channel and a class of events.
                if set(flags) & set(b"KE") and set(flags) - set(b"KE"):
                    features[NOTIFICATIONS] = f"notify-keyspace-events is {show(flags)}"
            case _ if isinstance(channels, list) and channels:
                features[NOTIFICATIONS] = "a client has subscribed to them"
            case _:
                unseen.append(f"whether {NOTIFICATIONS} are on: CONFIG GET does not tell this user")
        if primary.info("clients").get("tracking_clients", "0") != "0":
            features["client-side caching"] = "a client has CLIENT TRACKING on"
    return features, list(dict.fromkeys(unseen))


def unseen_commands(server: RedisServer) -> list[str]:
    """The commands of the application that these servers cannot tell."""
    unseen = []
    if primary := replicated_from(server):
        unseen.append(f"the commands, clients and settings of the primary: run this on {primary}")
    if any(each.about.get("connected_slaves", "0") != "0" for each in server.primaries):
        unseen.append("the commands that clients send to its replicas")
    if not server.totals("commandstats", "calls"):
        unseen.append("the commands that it has served: INFO commandstats is empty")
    elif server.version < (7,):
        unseen.append("subcommands, such as those of CLIENT: Redis counts them from version 7 on")
    return unseen


def eviction(server: RedisServer) -> tuple[str, int]:
    """The most protective policy among the primaries, and the sum of their memory limits."""
    policies = []
    total = 0
    for primary in server.primaries:
        memory = primary.info("memory")
        limit = int(memory.get("maxmemory", "0"))
        policies.append(memory.get("maxmemory_policy", "noeviction") if limit else "noeviction")
        total += limit
    return min(policies, key=lambda policy: policy.startswith("allkeys-")), total


def up_line(server: RedisServer, caches: Mapping[int, int]) -> str:
    """The command that starts a cluster for this server's clients. `caches`: database -> MB."""
    line = f"KVNODE_REDIS_CLUSTER_ENABLED=true {UP}" if server.is_cluster else UP
    for place, (db, budget) in enumerate(caches.items()):
        if place:
            line += " && " + suggest("kvctl cache set {} {}", db, f"{budget}MB")
        else:
            line += f" --cache {db}={budget}MB"
    return line


class DataAssessment:
    """What the keys of a source need."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self.keys = 0
        self.left_out = 0
        self.largest_pair_bytes = 0
        """Of a key with its string, or with one element."""
        self._cache_bytes: Counter[int] = Counter()
        self._cache_problems: dict[int, str] = {}
        """For each database, the first key that only an ordinary one can hold."""

    def leave_out(self, what: str) -> None:
        """Report and count something that an import would not copy."""
        self.left_out += 1
        self._report(f"would be left out: {what}")

    def read(self, source: MigrationSource, tick: Callable[[int], None]) -> None:
        """Judge all keys of a database."""
        for keys in source.batches():
            for value in source.read(keys):
                self.keys += 1
                tick(1)
                if problem := self._problem(source.db, value):
                    self.leave_out(about_key(source.db, value.key, problem))

    def _problem(self, db: int, value: KeyValue | Unreadable) -> str:
        if isinstance(value, Unreadable):
            return value.reason
        sizes = measure_key(value)
        if problem := sizes.problem():
            return problem
        self.largest_pair_bytes = max(self.largest_pair_bytes, sizes.pair_bytes)
        self._cache_bytes[db] += sizes.total_bytes + CACHE_KEY_OVERHEAD
        if problem := sizes.cache_problem():
            self._cache_problems.setdefault(db, about_key(db, value.key, problem))
        return value.loss

    def advise_caches(self, server: RedisServer, chosen: Mapping[int, int]) -> dict[int, int]:
        """Our databases that should be caches, with budgets in MB that hold all keys that were read."""
        policy, maxmemory = eviction(server)
        if policy.startswith("volatile-"):
            self._report(
                f"{policy} evicts only keys with a TTL, and a cache here evicts any key. "
                "Use an ordinary database: its keys expire, and none is evicted"
            )
        if not policy.startswith("allkeys-"):
            return {}
        caches = {}
        for db in list(self._cache_bytes) or list(chosen)[:1]:
            if problem := self._cache_problems.get(db):
                self._report(
                    f"no cache is advised, so nothing will be evicted, because of {problem}"
                )
                continue
            needed = self._cache_bytes[db] / config.CACHE_EVICT_SHARE
            budget = max(maxmemory, needed, config.CACHE_BUDGET_BYTES_MIN)
            caches[chosen[db]] = math.ceil(min(budget, config.CACHE_BUDGET_BYTES_MAX) / 1e6)
        if caches:
            self._report(
                f"this Redis evicts any key ({policy}). Here only a cache does: see --cache"
            )
        return caches
