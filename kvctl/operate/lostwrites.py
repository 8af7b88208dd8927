"""Makes one replica miss a few writes, so that only a comparison of Merkle trees can find them.

Promises: nothing is written unless every owner of the chosen partition allows faults. The keys have
a random prefix, are in no cache, and expire. Never: touches another key or a hint, or pauses repair.

The replica acknowledges the marked writes and discards them, so no node keeps a hint. Owners compare
the roots of a partition once it has been idle for a second or two. Until then the difference is visible.
"""

from __future__ import annotations

import random
from itertools import cycle

from msgspec import Struct

from kvctl.client.blocking import Client
from kvctl.client.errors import Indeterminate, Invalid, KvError, NoSuchObject, Unavailable
from kvctl.facts.caches import caches_of
from kvctl.facts.health import reports_of
from kvctl.operate import nodefaults
from kvctl.operate.orders import worst
from kvnode import config
from kvnode.protocol.faultkinds import LOSE_WRITES
from kvnode.protocol.faults import Fault, FaultList, HealFault, lost_marker
from kvnode.protocol.requests import ClusterReport, Status
from kvnode.protocol.ring import SLOTS, partition_of
from kvnode.protocol.types import NodeId

KEYS = 1_000
LOST_KEYS = 3
"""An exchange compares at most about 160 hashes to find so many: under a fifth of `KEYS`."""
TTL_S = 600
BATCH_KEYS = 125
BATCH_GAP_S = 75
"""Each batch expires so much later than the last, so that `diagnose` sees no mass removal."""
TTL_S_MAX = TTL_S + (KEYS - LOST_KEYS - 1) // BATCH_KEYS * BATCH_GAP_S
REPORT_MS = 1_000
WRITE_S = 10.0


class LossPlan(Struct, frozen=True, kw_only=True):
    """Where the keys will be written."""

    node: NodeId
    coordinator: NodeId
    partition: int
    db: int
    fault_id: str

    @property
    def prefix(self) -> str:
        """What all keys of this plan begin with."""
        return f"{LOSE_WRITES}:{self.fault_id}:"


def plan_loss(client: Client, node: str) -> LossPlan:
    """Choose a partition of the node, and a database. Changes nothing. Raises `KvError`."""
    target = NodeId(node)
    cluster = _cluster_seen_by(client, target)
    ring = cluster.ring
    owners = {p: ring.owner_ids(p) for p in range(ring.q)}
    shared = [p for p, nodes in owners.items() if target in nodes and len(nodes) > 1]
    if not shared:
        raise Invalid(f"{node} shares no partition with another replica", "kvctl ring show")
    reached = {report.id for report in reports_of(cluster)}
    moving = {move.partition for move in ring.moves}
    usable = [p for p in shared if p not in moving and reached.issuperset(owners[p])]
    if not usable:
        raise Unavailable(
            f"each partition of {node} is moving, or has a replica that {node} cannot reach",
            "kvctl status",
        )
    caches = caches_of(cluster)
    databases = [db for db in (client.db, *range(config.DATABASES)) if db not in caches]
    if not databases:
        raise Invalid("every database is a cache, where new keys evict others", "kvctl cache ls")
    partition = random.choice(usable)
    return LossPlan(
        node=target,
        coordinator=next(owner for owner in owners[partition] if owner != target),
        partition=partition,
        db=databases[0],
        fault_id=nodefaults.new_id(),
    )


def lose_writes(client: Client, plan: LossPlan) -> list[bytes]:
    """Write the keys, and return those that the node has discarded. Raises `KvError`."""
    ring = client.admin.ring()
    _require_faults(client, plan.fault_id, ring.owner_ids(plan.partition))
    fault = Fault(plan.fault_id, LOSE_WRITES, (plan.node,))
    tags = _hash_tags(plan.partition, ring.q)
    prefixes = [lost_marker(fault)] * LOST_KEYS + [plan.prefix.encode()] * (KEYS - LOST_KEYS)
    keys = [b"%s%d{%s}" % parts for parts in zip(prefixes, range(KEYS), cycle(tags))]
    database = client.database(plan.db)
    nodefaults.inflict_on(client, fault, fault.nodes, config.FAULT_FOR_MS, WRITE_S, WRITE_S)
    try:
        for batch, start in enumerate(range(LOST_KEYS, KEYS, BATCH_KEYS)):
            ttl_s = TTL_S + batch * BATCH_GAP_S
            _write(database, keys[start : start + BATCH_KEYS], plan.coordinator, ttl_s)
        _write(database, keys[:LOST_KEYS], plan.coordinator, TTL_S)
    finally:
        healed = client.admin.ask_each(
            lambda rid, _: HealFault(rid, fault.id), fault.nodes, WRITE_S
        )[plan.node]
    if not isinstance(healed, FaultList) or not healed.faults:
        raise Indeterminate(f"the fault ended early, so {plan.node} may have all the keys")
    return keys[:LOST_KEYS]


def _cluster_seen_by(client: Client, node: NodeId) -> ClusterReport:
    members = [member.id for member in client.admin.ring().members]
    if node not in members:
        raise NoSuchObject(
            f"the cluster has no node {node}: it has {', '.join(members)}", "kvctl node ls"
        )
    timeout = 3 * REPORT_MS / 1000
    reply = client.admin.ask_each(lambda rid, _: Status(rid, REPORT_MS), [node], timeout)[node]
    if isinstance(reply, KvError):
        raise worst({node: reply}, f"{LOSE_WRITES} was not set", "kvctl status")
    assert isinstance(reply, ClusterReport)
    return reply


def _require_faults(client: Client, unused_id: str, nodes: tuple[NodeId, ...]) -> None:
    """Healing an unused id changes nothing, but only a node that allows faults accepts it."""
    replies = client.admin.ask_each(lambda rid, _: HealFault(rid, unused_id), nodes, WRITE_S)
    failed = {node: reply for node, reply in replies.items() if isinstance(reply, KvError)}
    if failed:
        hint = next(iter(failed.values())).hint
        raise worst(failed, f"{LOSE_WRITES} was not set", hint or "kvctl status")


def _hash_tags(partition: int, q: int) -> list[bytes]:
    """Hash tags that spread keys over the slots of one partition."""
    tags: list[bytes] = []
    start = 0
    while not tags:
        candidates = (b"%d" % number for number in range(start, start + 2 * SLOTS))
        tags = [tag for tag in candidates if partition_of(tag, q) == partition]
        start += 2 * SLOTS
    return tags


def _write(client: Client, keys: list[bytes], coordinator: NodeId, ttl_s: int) -> None:
    pairs = dict.fromkeys(keys, b"x")
    results = client.put_many(
        pairs, w="all", mode="eventual", ttl=ttl_s, via=coordinator, timeout=WRITE_S
    )
    for result in results.values():
        if isinstance(result, KvError):
            raise result
