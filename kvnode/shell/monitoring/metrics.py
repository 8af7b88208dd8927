"""Every metric of a node, and its text for Prometheus. docs/monitoring.md "Metrics" has a row for each.

Promises: names follow Prometheus' conventions: base units, and `_total` for counters. Labels take their
values from short fixed lists, or name a member.
Never: has a key, a value or a client as a label, or runs on the loop's thread.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from kvnode.config import keystate
from kvnode.core.metering.counts import COUNTER_PREFIX
from kvnode.protocol.annotations import under_replicated
from kvnode.protocol.availability import (
    DEAD,
    LOSSY,
    SLOW,
    bad_links,
    has_hanging_disk,
    has_slow_disk,
    unserved_at,
)
from kvnode.protocol.checks import repair_age
from kvnode.protocol.dynamodb.errors import COUNTED, INTERNAL, THROTTLED, UNAVAILABLE
from kvnode.protocol.histogram import Histogram
from kvnode.protocol.measurements import FAILED, KILLED, LinkFigures
from kvnode.protocol.reports import LinkView
from kvnode.protocol.shares import rack_limit
from kvnode.shell.monitoring.monitor import Figures

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
BOUNDS_US = (100, 250, 500, *(step * 10**e for e in (2, 3, 4, 5) for step in (10, 25, 50)), 10**7)
"""The upper ends of the buckets of each histogram: from 0.1 ms to 10 s."""
LOGIN_CAUSES = ("key", "password", "certificate", "handshake", "anonymous", "role", "scope")
DROP_REASONS = ("malformed", "foreign", "other_version", "unread")

Value = float | Histogram | Mapping[tuple[str, ...], float] | None


class Declared(NamedTuple):
    """One metric. A name that ends with `_total` is a counter. None leaves a metric out."""

    name: str
    help: str
    read: Callable[[Figures], Value]
    labels: tuple[str, ...] = ()


def _counter(name: str) -> Callable[[Figures], Value]:
    return lambda sample: sample.report.counters.get(name, 0)


def _counters(prefix: str, known: tuple[str, ...]) -> Callable[[Figures], Value]:
    return lambda s: {(name,): s.report.counters.get(prefix + name, 0) for name in known}


def _table_errors(sample: Figures) -> Value:
    met = [name for name in sample.report.counters if name.startswith(COUNTED)]
    names = INTERNAL, UNAVAILABLE, THROTTLED, *(name.removeprefix(COUNTED) for name in met)
    return _counters(COUNTED, names)(sample)


def _client_requests(sample: Figures) -> Value:
    return {
        tuple(name.split(":")[1:]): count
        for name, count in sample.report.counters.items()
        if name.startswith(COUNTER_PREFIX)
    }


def _of_caches(field: str) -> Callable[[Figures], Value]:
    return lambda s: {(str(cache.db),): getattr(cache, field) for cache in s.report.caches}


def _of_links(read: Callable[[LinkFigures], float]) -> Callable[[Figures], Value]:
    return lambda s: {(peer,): read(link) for peer, link in s.totals.links.items()}


def _lookups(sample: Figures) -> Value:
    return {
        (protocol, outcome): sample.report.counters.get(f"{counter}_{protocol}", 0)
        for protocol in ("redis", "memcached")
        for outcome, counter in (("hit", "hits"), ("miss", "misses"))
    }


def _info(sample: Figures) -> Value:
    report = sample.report
    return {(report.id, sample.ring.cluster, report.version, report.engine, report.durability): 1}


def _members(sample: Figures) -> Value:
    states = Counter(peer.state for peer in sample.report.peers)
    states["up"] += sample.ring.member(sample.report.id) is not None
    return {(state,): states[state] for state in ("up", "suspect", "down")}


def _of_live_peers(read: Callable[[LinkView], float]) -> Callable[[Figures], Value]:
    return lambda s: {
        (peer.node,): read(peer.link) for peer in s.report.peers if peer.link and peer.state == "up"
    }


def _links_that_are(kind: str) -> Callable[[Figures], Value]:
    def read(sample: Figures) -> Value:
        found = {peer for peer, state in bad_links(sample.report).items() if state.kind == kind}
        return {(peer.node,): peer.node in found for peer in sample.report.peers if peer.link}

    return read


def _in_one_rack(sample: Figures) -> Value:
    """Where there is one rack, or a partition has fewer than three copies, there is nothing to spread."""
    racks = [member.rack for member in sample.ring.members]
    owner_sets = Counter(sample.ring.owners) if len(set(racks)) > 1 else {}
    return sum(
        partitions
        for owners, partitions in owner_sets.items()
        if len(owners) >= 3
        and max(Counter(racks[i] for i in owners).values()) > rack_limit(len(owners))
    )


def _hint_age(sample: Figures) -> Value:
    report = sample.report
    return max([0, *(report.wall_ms - h.oldest_ms for h in report.hints if h.count)]) / 1000


def _repair_age(sample: Figures) -> Value:
    if len(sample.ring.members) < 2 or sample.ring.n < 2:
        return 0
    return max(0, repair_age(sample.report)[0]) / 1000


def _connections(sample: Figures) -> Value:
    counts = {door.protocol: door.connections for door in sample.report.doors}
    counts["native"] = sum(line.connected for line in sample.lines)
    return {(protocol,): count for protocol, count in counts.items()}


def _sentinel_named(sample: Figures) -> Value:
    return {(door.named,): 1 for door in sample.report.doors if door.protocol == "sentinel"}


def _certificate_dates(sample: Figures, doors: str, clients: str) -> Value:
    uses = {doors: "doors", clients: "clients"}
    return {(uses[s.name],): int(s.value) for s in sample.report.settings if s.name in uses}


def _reload_failed(sample: Figures) -> Value:
    return any(setting.name == keystate.RELOAD_PROBLEM for setting in sample.report.settings)


def _on_disk(read: Callable[[Figures], Value]) -> Callable[[Figures], Value]:
    return lambda sample: None if sample.report.engine == "memory" else read(sample)


METRICS = (
    Declared("info", "Always 1; the labels describe the node.", _info,
             ("node", "cluster", "version", "engine", "durability")),
    Declared("ready", "1 while /readyz succeeds.", lambda s: s.ready),
    Declared("writable", "1 while the node accepts new writes.",
             lambda s: s.report.writable and not s.report.cause),
    Declared("member_protocol", "The protocol version used between members.", lambda s: s.report.protocol),
    Declared("ring_epoch", "The epoch of the ring that the node holds.", lambda s: s.ring.epoch),
    Declared("members", "Members by their state, as this node sees them.", _members, ("state",)),
    Declared("partitions_without_quorum", "Partitions without a quorum, as this node sees them.",
             lambda s: len(unserved_at(s.ring, s.report))),
    Declared("partitions_under_replicated", "Partitions that lack copies after a forced removal.",
             lambda s: under_replicated(s.ring, s.report.annotations or ())),
    Declared("partitions_in_one_rack", "Partitions that would lose their quorum if one rack failed.",
             _in_one_rack),
    Declared("partitions_recovering", "Partitions in which this node does not count for quorums yet.",
             lambda s: max(s.report.recovering, s.report.voteless)),
    Declared("client_requests_total", "Requests of all protocols, counted where they enter.",
             _client_requests, ("protocol", "command")),
    Declared("requests_total", "Requests that clients sent to this node.", lambda s: s.requests,
             ("kind", "mode", "outcome")),
    Declared("request_duration_seconds", "Latency of the gets and puts that this node coordinated.",
             lambda s: s.latency),
    Declared("commit_duration_seconds", "Time until the writes of an event loop iteration are durable.",
             lambda s: s.commits),
    Declared("turn_duration_seconds", "Duration of an event loop iteration.", lambda s: s.turns),
    Declared("sibling_reads_total", "Gets answered with concurrent versions.", lambda s: s.sibling_reads),
    Declared("keys", "Live keys on this node.", lambda s: s.report.keys),
    Declared("data_bytes", "Bytes of live keys and their values.", lambda s: s.report.value_bytes),
    Declared("tombstones", "Deleted and expired keys that are still stored.", _counter("tombstones")),
    Declared("tombstone_bytes", "Estimated disk space of tombstones.", _counter("tombstone_bytes")),
    Declared("hints", "Hints kept for other nodes.", lambda s: sum(h.count for h in s.report.hints)),
    Declared("hints_bytes", "Bytes of stored hints.", lambda s: sum(h.bytes for h in s.report.hints)),
    Declared("hints_age_seconds", "Age of the oldest hint.", _hint_age),
    Declared("hints_delivered_total", "Hints delivered to their owners.", _counter("hints_delivered")),
    Declared("hints_refused_total", "Hints not stored for lack of space.", _counter("hints_refused")),
    Declared("repair_age_seconds", "Longest time since a partition was compared.", _repair_age),
    Declared("repair_differences", "Pairs of partition and owner that are known to differ.",
             lambda s: s.report.needs_repair),
    Declared("repair_keys_total", "Keys repaired by anti-entropy.",
             lambda s: s.report.repair.keys_repaired if s.report.repair else 0),
    Declared("read_repairs_total", "Copies repaired after a read.", _counter("read_repairs")),
    Declared("moving_partitions", "Partitions of the cluster that are moving to other owners.",
             lambda s: len(s.ring.moves)),
    Declared("move_received_bytes_total", "Bytes received in moves.",
             lambda s: s.report.moves.bytes_received if s.report.moves else 0),
    Declared("move_sent_bytes_total", "Bytes sent in moves.",
             lambda s: s.report.moves.bytes_sent if s.report.moves else 0),
    Declared("last_backup_timestamp_seconds", "The time of the last finished backup; 0 for none.",
             lambda s: s.last_backup_ms / 1000),
    Declared("clock_skew_seconds", "How far the wall clocks of the members are apart.",
             lambda s: s.clocks_apart_ms / 1000),
    Declared("clock_error_seconds", "How far this node's clock is ahead, if it is the wrong one.",
             lambda s: s.clock_error_ms / 1000),
    Declared("disk_used_bytes", "Size of the data directory.", _on_disk(lambda s: s.report.disk_bytes)),
    Declared("disk_free_bytes", "Free space on the data directory's file system.",
             _on_disk(lambda s: s.report.disk_free_bytes)),
    Declared("disk_headroom_bytes", "With less free space the node refuses new data.",
             _on_disk(lambda s: s.report.disk_headroom_bytes)),
    Declared("disk_full", "1 while the node refuses new data for lack of space.",
             _on_disk(lambda s: s.report.disk_full)),
    Declared("damaged_rows_total", "Reads of rows that failed their checksum.",
             _on_disk(_counter("unreadable_rows"))),
    Declared("cache_hits_total", "Reads served by the cache.", _on_disk(_counter("cache_hits"))),
    Declared("cache_misses_total", "Reads that went to the table.", _on_disk(_counter("cache_misses"))),
    Declared("lookups_total", "Reads of keys by Redis and memcached clients.", _lookups,
             ("protocol", "outcome")),
    Declared("evictions_total", "Keys that this node has evicted from cache databases.", _counter("evicted")),
    Declared("cache_db_budget_bytes", "The budget of a cache database.", _of_caches("budget_bytes"), ("db",)),
    Declared("cache_db_used_bytes", "Size of a cache database on this node, with tombstones.",
             _of_caches("used_bytes"), ("db",)),
    Declared("cache_db_full", "1 while a cache database refuses writes because of its budget.",
             _of_caches("full"), ("db",)),
    Declared("connections", "Open connections, of clients and of other nodes.", _connections,
             ("protocol",)),
    Declared("commands_total", "Commands of Redis, Sentinel, memcached and DynamoDB clients.",
             lambda s: {(door.protocol,): door.commands for door in s.report.doors}, ("protocol",)),
    Declared("sentinel_named", "1 for the node that the Sentinel port names, or for an empty name.",
             _sentinel_named, ("named",)),
    Declared("sentinel_switches_total", "How often the Sentinel port has named another node.",
             _counter("sentinel_switches")),
    Declared("connections_sent_away_total", "Connections closed so that their clients ask a Sentinel.",
             _counter("connections_sent_away")),
    Declared("dynamodb_errors_total", "Calls of DynamoDB clients that ended with an error.",
             _table_errors, ("error",)),
    Declared("dynamodb_job_failures_total", "Backfills, deletions and expiries that had to restart.",
             _counter("table_jobs_failed")),
    Declared("oversized_writes_total", "Writes of Redis and memcached clients refused for their size.",
             _counter("oversized_writes")),
    Declared("refused_logins_total", "Connections and commands refused for lack of permission.",
             _counters("denied_", LOGIN_CAUSES), ("cause",)),
    Declared("certificate_expiry_timestamp_seconds", "Earliest expiry of a certificate in use.",
             lambda s: _certificate_dates(s, keystate.CERT_ENDS, keystate.CLIENT_CERT_ENDS), ("of",)),
    Declared("certificate_start_timestamp_seconds", "When the certificate that expires first became valid.",
             lambda s: _certificate_dates(s, keystate.CERT_BEGINS, keystate.CLIENT_CERT_BEGINS), ("of",)),
    Declared("key_reload_failed", "1 if the last reload rejected a file.", _reload_failed),
    Declared("key_reload_failures_total", "Files that a reload rejected.",
             _counter("key_reloads_failed")),
    Declared("dropped_frames_total", "Network frames that were dropped.",
             _counters("dropped_", DROP_REASONS), ("reason",)),
    Declared("client_errors_total", "Error replies of all protocols.", lambda s: s.totals.errors,
             ("protocol", "kind")),
    Declared("client_deletes_total", "Keys that clients asked to delete.", lambda s: s.totals.deletes),
    Declared("client_work_seconds_total", "Estimated work that its clients have caused, with Lua.",
             lambda s: s.totals.work_ms / 1000),
    Declared("cpu_throttled_seconds_total", "Time for which a CPU limit throttled the node's cgroup.",
             lambda s: s.totals.throttled_ms / 1000),
    Declared("paused_seconds_total", "Time for which the process did not run.",
             lambda s: s.totals.paused_ms / 1000),
    Declared("cpu_wait_seconds_total", "Time for which the event loop waited for a CPU.",
             lambda s: s.totals.cpu_wait_ms / 1000),
    Declared("disk_syncs_total", "Commits of the log.", _on_disk(lambda s: s.totals.syncs)),
    Declared("disk_sync_seconds_total", "Duration of log commits, without pauses of the process.",
             _on_disk(lambda s: s.totals.sync_ms / 1000)),
    Declared("starts_total", "Starts on this data directory.", lambda s: s.report.boot),
    Declared("last_exit_unclean", "1 if the last process was killed, or stopped by itself.",
             lambda s: s.totals.last_exit in (FAILED, KILLED)),
    Declared("link_round_trips_total", "Round trips to a peer that were measured.",
             _of_links(lambda link: link.rtt.count), ("peer",)),
    Declared("link_round_trip_seconds_total", "The time of those round trips.",
             _of_links(lambda link: link.rtt.total_ms / 1000), ("peer",)),
    Declared("link_outliers_total", "Echoes that were lost, or took 100 ms longer than usual.",
             _of_links(lambda link: link.outliers + link.lost), ("peer",)),
    Declared("link_retransmits_total", "TCP segments retransmitted to a peer.",
             _of_links(lambda link: link.retransmits), ("peer",)),
    Declared("link_dead", "1 while a peer is up, and none of its messages gets to this node.",
             _links_that_are(DEAD), ("peer",)),
    Declared("link_slow", "1 while a peer is up, and its answers are late.", _links_that_are(SLOW), ("peer",)),
    Declared("link_lossy", "1 while a peer is up, and messages between it and this node are lost.",
             _links_that_are(LOSSY), ("peer",)),
    Declared("link_delay_seconds", "How long the messages of a peer take to this node.",
             _of_live_peers(lambda link: link.late_ms / 1000), ("peer",)),
    Declared("link_loss_ratio", "The share of a peer's last echoes that were lost.",
             _of_live_peers(lambda link: link.lost_percent / 100), ("peer",)),
    Declared("commit_wait_seconds", "How long the oldest commit has waited for the disk.",
             lambda s: s.report.commit_wait_ms / 1000),
    Declared("disk_slow", "1 while requests may time out because of the disk.", lambda s: has_slow_disk(s.report)),
    Declared("disk_hangs", "1 while the node counts for no quorum because of its disk.",
             lambda s: has_hanging_disk(s.report)),
    Declared("request_memory_bytes", "Estimated memory of large requests and unread replies.",
             _counter("request_memory_bytes")),
    Declared("memory_waiters", "Requests and connections that wait for request memory.",
             _counter("memory_waiters")),
    Declared("memory_refusals_total", "Requests refused for lack of request memory.", _counter("memory_refusals")),
    Declared("subscribers", "Connections with a subscription.", _counter("subscribers")),
    Declared("connections_abandoned_total", "Connections that were closed while overdue commands waited.",
             _counter("connections_abandoned")),
    Declared("subscribers_cut_off_total", "Subscribers disconnected for reading too slowly.",
             _counter("subscribers_cut_off")),
    Declared("subscriptions", "Subscribed channels and patterns.", _counter("subscriptions")),
    Declared("waiters", "Connections that wait in a blocking command.", _counter("waiters")),
    Declared("watches", "Open watches of keys and prefixes.", _counter("watches")),
    Declared("peers_with_other_settings", "Peers that differ in a setting on which nodes should agree.",
             lambda s: s.totals.differing_peers),
    Declared("history_failing", "1 while the history is not being saved.",
             lambda s: s.totals.history_failing),
)  # fmt: skip


class SampleCollector(Collector):
    """The metrics of one sample. Without one, the node does not serve, and says only that."""

    def __init__(self, sample: Figures | None) -> None:
        self._sample = sample

    def collect(self) -> Iterator[Metric]:
        """One family for each metric that has a value."""
        for metric in METRICS:
            absent = 0 if metric.name == "ready" else None
            value = absent if self._sample is None else metric.read(self._sample)
            if value is not None:
                yield _family(metric, value)


def _family(metric: Declared, value: float | Histogram | Mapping[tuple[str, ...], float]) -> Metric:
    name = f"kvnode_{metric.name}"
    if isinstance(value, Histogram):
        counts, sum_us = value.cumulative(BOUNDS_US)
        buckets = [(str(us / 1e6), count) for us, count in zip(BOUNDS_US, counts, strict=True)]
        buckets.append(("+Inf", value.total))
        return HistogramMetricFamily(name, metric.help, buckets=buckets, sum_value=sum_us / 1e6)
    kind = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    family = kind(name, metric.help, labels=metric.labels)
    for labels, number in value.items() if isinstance(value, Mapping) else [((), value)]:
        family.add_metric(labels, float(number))
    return family


def exposition(sample: Figures | None) -> bytes:
    """The body of `/metrics`: those of the node, and the usual ones of a process."""
    registry = CollectorRegistry()
    registry.register(SampleCollector(sample))
    ProcessCollector(registry=registry)
    return generate_latest(registry)
