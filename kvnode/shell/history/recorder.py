"""The loop's side of the history: it takes the samples, and answers readers.

Promises: a reader gets an answer also while the disk hangs. Never: touches the history's files,
or looks at the list of injected faults.

    meters ─► a sample every 2 s ─► `archive.py`, on its thread ─► `HistoryRows` in a later turn
"""

from __future__ import annotations

import time
import zlib
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Any, NamedTuple

from msgspec.structs import replace

from kvnode import config
from kvnode.core.metering.counts import ClientUsage
from kvnode.core.metering.instruments import Instruments, TimeSpent
from kvnode.core.metering.record import RequestRecord
from kvnode.core.node import Node
from kvnode.core.state.budget import Background
from kvnode.fronts.ports.clients import label_of
from kvnode.protocol import causes, events
from kvnode.protocol.activity import ClientLabel, ProcessPause, SlowRequest
from kvnode.protocol.availability import unheard_peers
from kvnode.protocol.clientfailures import recent_refusals
from kvnode.protocol.history import AskHistory, HistoryRows
from kvnode.protocol.measurements import COUNTERS, LinkFigures, NodeSample
from kvnode.protocol.messages import Failed, NodeReport
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import Address, Millis, NodeId
from kvnode.shell.history import summaries
from kvnode.shell.history.archive import Archive, HistoryRead, is_wanted, sample_record, sample_rows
from kvnode.shell.history.cgroup import CpuThrottling
from kvnode.shell.history.conditions import conditions_of, ring_conditions, silent_peers
from kvnode.shell.history.connections import NativeConnections
from kvnode.shell.history.database import SAMPLE_SERIES, StoredRecord
from kvnode.shell.history.links import LinkMeter
from kvnode.shell.history.process import ProcessMeter
from kvnode.shell.history.traffic import TrafficMeter, charge_commands
from kvnode.shell.synctimer import SyncTimer, overlap_ms
from kvnode.shell.transport import Transport

FAILURES = ("failed_", "refused_")
UNREAD = "its history was not read in time; only the samples of its last minutes are shown"


class MeterTotals(NamedTuple):
    """The sums of all samples of this process, for the metrics. Each sample makes new ones."""

    paused_ms: float = 0
    cpu_wait_ms: float = 0
    syncs: int = 0
    sync_ms: float = 0
    deletes: int = 0
    errors: Mapping[tuple[str, ...], int] = {}
    """By protocol and kind."""
    links: Mapping[str, LinkFigures] = {}
    differing_peers: int = 0
    last_exit: str = ""
    history_failing: bool = False
    throttled_ms: float = 0
    work_ms: float = 0


class Recorder(Instruments):
    """The instruments of a real node."""

    def __init__(
        self, node: Node, transport: Transport, syncs: Sequence[SyncTimer], archive: Archive
    ) -> None:
        """`syncs` has a timer for each layer that a commit passes. The slowest one counts."""
        self._node = node
        self._local = node.local
        self._syncs = syncs
        self.archive = archive
        self.links = LinkMeter(node.local, transport)
        self._process = ProcessMeter()
        self._traffic = TrafficMeter()
        self._throttling = CpuThrottling()
        self._transport = transport
        self._native = NativeConnections()
        self._native_count = 0
        self._judged_ring: Ring | None = None
        self._ring_conditions: set[str] = set()
        self._differing_peers = 0
        self.totals = MeterTotals()
        self.due: Millis = 0.0
        """From when on the loop calls `tend`."""
        self.reads: deque[tuple[Address, Millis, HistoryRead]] = deque()
        """Readers that wait, and until when."""
        self._sample_at: Millis = 0.0
        self._since: Millis = 0.0
        self._until_ms = 0
        self._counts: Counter[str] = Counter()
        self._took: tuple[int, ...] = ()
        """These four are as at the end of the last sample."""
        self._last_spent: dict[tuple[Millis, Millis], TimeSpent] = {}
        self._slow: list[SlowRequest] = []
        self._recent: deque[StoredRecord] = deque(maxlen=config.HISTORY_RECENT_SAMPLES)
        self._last_samples: deque[NodeSample] = deque(maxlen=config.REFUSAL_SAMPLES)
        self._problems: set[str] = set()
        node.local.activity.instruments = self
        transport.on_failed = self._traffic.on_failed

    def start(self) -> None:
        """Start the threads."""
        self._process.start()
        self.archive.start(time.time_ns() // 1_000_000)

    def close(self, *, failed: bool) -> None:
        """Save the last sample, unless the node's state is in doubt."""
        if self._since and not failed and self._local.now >= self._since + 1:
            self._record(self._node.totals())
        self._process.close()
        self.archive.close(failed=failed)

    # ---- what the core tells and asks ------------------------------------------------------

    def usage_of(self, client: ClientLabel) -> ClientUsage:
        """Where a client is counted until the next sample."""
        return self._traffic.usage_of(client)

    def on_request(self, record: RequestRecord) -> None:
        """Count it for its client, its key and its command."""
        self._traffic.on_request(record)
        if record.client.protocol == "redis":
            charge_commands(self._local.requests.doors["redis"], record)

    def on_items(self, client: Address, operation: str, rows: int = 0, deletes: int = 0) -> None:
        """Count them for their client."""
        usage = self._traffic.usage_of(self._local.activity.directory.identify(client, 0)[0])
        usage.rows += rows
        usage.work_us[operation.encode()] += rows * config.ROW_WORK_US
        usage.deletes += deletes

    def on_conflict(self, key: bytes, *, aborted: bool = False) -> None:
        """Count it for its key."""
        self._traffic.on_conflict(key, aborted=aborted)

    def on_slow(self, entry: SlowRequest) -> None:
        """Keep it."""
        entry = replace(entry, key=entry.key[: config.HISTORY_KEY_BYTES])
        self._slow.append(entry)
        self.archive.add(entry)

    def on_echo(self, peer: NodeId, lost: int, rtt_ms: Millis | None) -> None:
        """Count it for its link."""
        self.links.of(peer).on_echo(lost, rtt_ms)

    def on_heartbeat(self) -> None:
        """Note which peers are passed by."""
        self.links.on_heartbeat()

    def on_long_turn(self, began: Millis, ended: Millis) -> None:
        """Tell the node if it has waited for its disk."""
        if blocked_ms := self._process.blocked_ms(began, ended):
            self._node.membership.health.disk.reads.on_blocked(ended, blocked_ms)

    def disk_was_slow(self, began: Millis, ended: Millis) -> bool:
        """Whether slow syncs took half of this time while the process could run."""
        slow_ms = max([timer.slow_ms(began, ended) for timer in self._syncs])
        if not slow_ms:
            return False
        return 2 * (slow_ms - self.time_spent(began, ended).paused_ms) >= ended - began

    def time_spent(self, began: Millis, ended: Millis) -> TimeSpent:
        """What the process did in this time. Requests of one batch ask about the same time."""
        if (began, ended) not in self._last_spent:
            self._last_spent = {(began, ended): self._measure_time(began, ended)}
        return self._last_spent[began, ended]

    def _measure_time(self, began: Millis, ended: Millis) -> TimeSpent:
        paused_ms = overlap_ms(self._process.pauses(), began, ended)
        cpu_ms, wait_ms = self._process.loop_times(began, ended)
        sync_ms = max(overlap_ms(timer.recent, began, ended) for timer in self._syncs)
        return TimeSpent(max(paused_ms, wait_ms), cpu_ms, sync_ms)

    def worked_ms(self, began: Millis, ended: Millis) -> Millis:
        """For how long the loop has computed in this time. On a busy machine it also waits to compute."""
        self._process.check()
        return sum(self._process.loop_times(began, ended))

    def pauses(self) -> tuple[ProcessPause, ...]:
        """The last pauses, in wall time."""
        offset = self._local.cluster_wall - self._local.now
        return tuple(ProcessPause(a + offset, b + offset) for a, b in self._process.pauses())

    # ---- readers ---------------------------------------------------------------------------

    def read_history(self, client: Address, request: AskHistory) -> bool:
        """Hand the request to the thread."""
        local = self._local
        if len(self.reads) >= config.HISTORY_READS_MAX:
            failure = causes.TOO_MANY_PENDING(limit=len(self.reads), what="reads of the history")
            local.outbox.send(client, Failed.of(failure, request.rid, local.routes.epoch))
            return True
        read = HistoryRead(request, local.cluster_wall)
        self.reads.append((client, local.now + config.HISTORY_READ_MS, read))
        self.archive.read(read)
        self.due = 0.0
        return True

    def _from_memory(self, read: HistoryRead) -> HistoryRows:
        records = [record for record in self._recent if is_wanted(record, read.request)]
        return replace(sample_rows(read, config.HISTORY_STEPS_S[0], records), problem=UNREAD)

    def tend(self) -> list[tuple[Address, list[Any]]]:
        """Take a sample if one is due, after a turn. Returns the answers for readers."""
        now = self._local.now
        if now >= self._sample_at:
            self._next_sample()
        answers: list[tuple[Address, list[Any]]] = []
        while self.reads:
            client, deadline, read = self.reads[0]
            if read.reply is None and now < deadline:
                break
            answers.append((client, [read.reply or self._from_memory(read)]))
            self.reads.popleft()
        self.due = now if self.reads else self._sample_at
        return answers

    # ---- samples ---------------------------------------------------------------------------

    def _next_sample(self) -> None:
        local = self._local
        report = self._node.totals()
        self.settings_digest = _settings_digest(report)
        self._differing_peers = self.links.differing(
            self.settings_digest, self._node.membership.settings_digests()
        )
        if self._since:
            self._record(report)
        else:  # the start's work is no part of a sample, but the first turn's requests are
            counts = self._read_counts(report)
            for name in ("cpu_ms", "cpu_wait_ms", "throttled_ms", "keys"):
                self._counts[name] = counts[name]
        self._since = local.now
        self._node.backlogs.read_soon()
        step_ms = config.HISTORY_STEPS_S[0] * 1000
        left_ms = step_ms - local.cluster_wall % step_ms
        self._sample_at = local.now + left_ms + (step_ms if left_ms < step_ms / 4 else 0)
        problems = {self.archive.loss, self.archive.failure} - {""}
        for problem in problems - self._problems:
            local.event(events.HISTORY_FAILED(node=local.me, reason=problem))
        self._problems = problems

    def _record(self, report: NodeReport) -> None:
        """Making the report has collected the counts of all connections."""
        whole = self._measure(report)
        self._add_to_totals(whole)
        sample = replace(
            whole,
            links=summaries.worst_links(whole.links),
            hot_keys=summaries.leading_keys(whole.hot_keys),
            clients=summaries.leading_clients(whole.clients),
        )
        self._last_samples.append(sample)
        self.refusals = recent_refusals(self._last_samples)
        self._slow.clear()
        self._took = report.took
        self._until_ms = sample.until_ms
        self._recent.append(sample_record(SAMPLE_SERIES[0], sample))
        self.archive.add(sample)
        # One commit may be the test of an idle disk.
        active = sample.requests or sample.syncs.count > 1 or sample.pauses.count
        self._process.period_ms = config.PAUSE_CHECK_MS if active else config.PAUSE_CHECK_IDLE_MS

    def _read_counts(self, report: NodeReport) -> Counter[str]:
        """All that is counted since the start of the process."""
        counts = Counter(report.counters)
        reading = self._process.check()
        counts["failures"] = sum(n for name, n in counts.items() if name.startswith(FAILURES))
        counts["cpu_ms"] = int(reading.process_ms)
        counts["cpu_wait_ms"] = int(reading.loop_wait_ms)
        counts["busy_ms"] = self._local.budget.total_busy_us // 1000
        counts["throttled_ms"] = self._throttling.total_ms()
        counts["connections"] = sum(door.connections for door in report.doors)
        counts["keys"] = report.keys
        if report.repair is not None:
            counts["repaired"] = report.repair.keys_repaired + counts["registers_repaired"]
        if report.moves is not None:
            counts["moved_bytes"] = report.moves.bytes_sent + report.moves.bytes_received
        for task, slices in self._local.budget.slices.items():
            counts[task.name] = slices * config.SLOW_TICK_MS
        return counts

    def _measure(self, report: NodeReport) -> NodeSample:
        """The time since the last sample, with all its clients, keys and links."""
        now = self._local.now
        lasted = now - self._since
        since_ms = self._local.cluster_wall - round(lasted)
        if abs(since_ms - self._until_ms) < lasted / 10:  # otherwise the clock has been set
            since_ms = self._until_ms
        before = self._counts
        self._counts = self._read_counts(report)
        grown = self._counts - before
        stops = self._process.pauses()
        pauses = self._process.take_pauses()
        native_connections = self._count_connections(grown)
        clients = self._traffic.take_clients()
        buckets = enumerate(zip_longest(report.took, self._took, fillvalue=0))
        return NodeSample(
            since_ms=since_ms,
            until_ms=self._local.cluster_wall,
            boot=report.boot,
            cpu_ms=grown["cpu_ms"],
            busy_ms=max(0, min(grown["busy_ms"], round(lasted - pauses.total_ms))),
            cpu_wait_ms=grown["cpu_wait_ms"],
            pauses=pauses,
            syncs=max((timer.take(stops) for timer in self._syncs), key=lambda t: t.mean_ms),
            pending_sync_ms=round(max(timer.pending_ms(now, stops) for timer in self._syncs)),
            requests=grown["requests"],
            errors=sum(sum(client.errors.values()) for client in clients),
            deletes=sum(client.deletes for client in clients),
            failures=grown["failures"],
            overloaded=grown["refused_overloaded"],
            latency={bucket: new - old for bucket, (new, old) in buckets if new > old},
            slow=dict(Counter(entry.waited_for for entry in self._slow)),
            expired=grown["expired"] + grown["registers_expired"],
            keys_removed=max(0, before["keys"] - report.keys),
            repaired=grown["repaired"],
            moved_bytes=grown["moved_bytes"],
            background_ms={t.name.lower(): grown[t.name] for t in Background if grown[t.name]},
            counters={name: grown[name] for name in COUNTERS if grown[name]},
            keys=report.keys,
            hints=sum(hints.count for hints in report.hints),
            rss_bytes=report.rss_bytes,
            disk_bytes=report.disk_bytes,
            disk_free_bytes=report.disk_free_bytes,
            disk_headroom_bytes=report.disk_headroom_bytes,
            connections=self._counts["connections"],
            min_disk_free_bytes=report.disk_free_bytes,
            links=tuple(self.links.take(lasted)),
            hot_keys=tuple(self._traffic.take_keys()),
            clients=tuple(clients),
            slowest=max(self._slow, key=lambda entry: entry.took_ms, default=None),
            queues=summaries.longest_queues(self._local.queues.lengths()),
            throttled_ms=grown["throttled_ms"],
            silent_peers=dict.fromkeys(silent_peers(report), round(lasted)),
            conditions=dict.fromkeys(self._conditions(report), round(lasted)),
            stream_backlogs=summaries.longest_queues(self._node.backlogs.take()),
            native_connections=native_connections,
            epoch=report.epoch if self._local.routes.is_member else 0,
            version=report.version,
            clock_error_ms=self._node.membership.clock_error_ms(),
            unheard_peers=dict.fromkeys(
                unheard_peers(report)[: config.SAMPLE_LINKS], round(lasted)
            ),
        )

    def _count_connections(self, grown: Counter[str]) -> int:
        """Count each client's, if they have grown or any was refused. Returns the number of native ones."""
        is_full = grown["connections_refused"] > 0
        native = self._native.clients(self._transport.unread.lines.values())
        labels = Counter(native if is_full or len(native) > self._native_count else ())
        self._native_count = len(native)
        if (is_full or grown["connections"]) and self._transport.doors is not None:
            labels.update(map(label_of, self._transport.doors.clients.values()))
        for label, count in labels.items():
            self._traffic.usage_of(label).connections += count
        return len(native)

    def _conditions(self, report: NodeReport) -> list[str]:
        ring = self._node.ring
        if ring is not self._judged_ring:
            self._judged_ring = ring
            self._ring_conditions = ring_conditions(ring) if self._local.routes.is_member else set()
        own = conditions_of(report, ring, self._local.clocks_apart, self._differing_peers)
        return sorted(own | self._ring_conditions)

    def _add_to_totals(self, sample: NodeSample) -> None:
        old = self.totals
        errors = Counter(old.errors)
        for client in sample.clients:
            for kind, count in client.errors.items():
                errors[client.client.protocol, kind] += count
        links = {peer: link for peer, link in old.links.items() if peer in self._local.routes.known}
        for link in sample.links:
            links[link.peer] = summaries.combined_link(links.get(link.peer, LinkFigures("")), link)
        self.totals = MeterTotals(
            paused_ms=old.paused_ms + sample.paused_ms,
            cpu_wait_ms=old.cpu_wait_ms + sample.cpu_wait_ms,
            syncs=old.syncs + sample.syncs.count,
            sync_ms=old.sync_ms + sample.syncs.total_ms,
            deletes=old.deletes + sample.deletes,
            errors=errors,
            links=links,
            differing_peers=self._differing_peers,
            last_exit=self.archive.last_exit,
            history_failing=bool(self.archive.failure),
            throttled_ms=old.throttled_ms + sample.throttled_ms,
            work_ms=old.work_ms + sum(client.work_ms for client in sample.clients),
        )


def _settings_digest(report: NodeReport) -> int:
    """A number above 0 for the settings on which all nodes should agree."""
    names = config.MUST_AGREE + config.SHOULD_AGREE
    values = sorted((each.name, each.value) for each in report.settings if each.name in names)
    return 1 + zlib.crc32(repr(values).encode())
