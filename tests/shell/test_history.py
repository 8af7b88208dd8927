"""The stored history of a node, on good and bad disks; and the meters that fill it."""

from __future__ import annotations

import os
import socket
import threading
from contextlib import ExitStack, closing
from random import Random

import pytest

from kvctl.client.admin.history import node_history
from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.history import AskHistory
from kvnode.protocol.measurements import OTHER_CLIENTS, ClientFigures, NodeSample, Timing
from kvnode.protocol.messages import Event
from kvnode.shell.history.archive import FILE, Archive, HistoryRead
from kvnode.shell.history.cgroup import CpuThrottling
from kvnode.shell.history.connections import NativeConnections
from kvnode.shell.history.links import LinkCounts, LinkMeter
from kvnode.shell.history.process import CpuReading, ProcessMeter
from kvnode.shell.history.recorder import UNREAD, Recorder
from kvnode.shell.history.summaries import leading_clients
from kvnode.shell.history.traffic import TrafficMeter
from kvnode.shell.synctimer import SyncTimer
from kvnode.shell.transport import Transport
from kvnode.shell.unread import Line
from tests.harness.core.hand import Hand

T0, HOUR = 1_800_000_000_000, 3_600_000


def sample(number, **figures):
    since_ms = T0 + 2_000 * number
    usual = {"requests": 10, "syncs": Timing.of(100, 200, 3)}
    return NodeSample(since_ms=since_ms, until_ms=since_ms + 2_000, **usual | figures)


def save(archive, records):
    for record in records:
        archive.take(record)
    archive.save()
    archive.close_file()


def read(archive, since_ms=0, until_ms=T0 + HOUR // 2):
    rows = archive.answer(HistoryRead(AskHistory(1, since_ms, until_ms, 0, True), T0 + 30 * HOUR))
    archive.close_file()
    return node_history(rows)


def test_a_short_incident_shows_in_the_summaries_of_a_day_and_then_in_detail(tmp_path):
    cleaner = ClientFigures(ClientLabel("redis", name=b"cleaner"), {"del": 5}, deletes=500)
    samples = [sample(number) for number in range(300)]
    samples[70] = sample(70, syncs=Timing.of(10, 1_500, 160), deletes=500, clients=(cleaner,))
    save(Archive(tmp_path, 1), samples)

    restarted = Archive(tmp_path, 2)
    bad, good = read(restarted, 0, T0 + 24 * HOUR).samples
    assert (bad.seconds, bad.requests, bad.clients) == (300, 1_500, (cleaner,))
    assert (bad.syncs.peak_mean_ms, bad.syncs.max_ms, bad.peak_per_s("deletes")) == (150, 160, 250)
    assert (good.syncs.peak_mean_ms, good.peak_per_s("deletes")) == (2, 0)
    assert read(restarted, T0 + 140_500, T0 + 141_000).samples == (samples[70],)

    save(restarted, [sample(26 * 1_800)])
    assert read(restarted).samples == ()


def test_a_flood_keeps_within_the_size_and_displaces_no_other_series(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "HISTORY_BYTES", 300_000)
    archive, rng = Archive(tmp_path, 1), Random(1)
    flush = Event(1, T0, "n1", "audit", "FLUSHDB")
    save(archive, [sample(0), flush])
    for second in range(1, 40):
        save(
            archive, [Event(n, T0 + second, "n1", "x", rng.randbytes(900).hex()) for n in range(30)]
        )
    history = read(archive)
    assert (tmp_path / FILE).stat().st_size < 400_000
    assert (history.samples, history.events[0]) == ((sample(0),), flush)
    assert history.events[-1].wall_ms == T0 + 39


def test_summaries_stand_in_for_samples_that_had_to_make_room(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "HISTORY_BYTES", 72_000)
    archive = Archive(tmp_path, 1)
    save(archive, map(sample, range(600)))
    history = read(archive)
    assert (history.step_s, sum(each.requests for each in history.samples)) == (30, 6_000)


def test_records_wait_in_memory_while_they_cannot_be_saved(tmp_path):
    folder = tmp_path / "history"
    folder.touch()
    archive = Archive(folder, 1)
    save(archive, [sample(0)])
    assert "not being saved" in read(archive).problem
    assert read(archive, T0).samples == (sample(0),)
    folder.unlink()
    save(archive, [])
    assert (read(Archive(folder, 2)).samples, archive.failure) == ((sample(0),), "")


def test_the_last_space_of_a_disk_is_left_to_the_data(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "HISTORY_UNSAVED_BYTES", 1_000)
    archive = Archive(tmp_path, 1, spare_bytes=1 << 60)
    save(archive, map(sample, range(100)))
    assert not any(tmp_path.iterdir())
    history = read(archive, T0)
    assert "nearly full" in history.problem
    assert len(history.samples) < 20 and history.samples[-1] == sample(99)


@pytest.mark.parametrize("seed", range(int(os.environ.get("HISTORY_SEEDS", "25"))))
def test_random_damage_gives_no_wrong_sample_and_the_history_goes_on(tmp_path, seed):
    samples, rng = [sample(number) for number in range(64)], Random(seed)
    save(Archive(tmp_path, 1), samples[:60])
    content = bytearray((tmp_path / FILE).read_bytes())
    reach = rng.choice((100, 4_096, len(content)))
    for _ in range(rng.choice((1, 5, 200))):
        content[rng.randrange(reach)] = rng.randrange(256)
    (tmp_path / FILE).write_bytes(content[: rng.choice((None, None, rng.randrange(reach)))])

    archive = Archive(tmp_path, 2)
    for new in samples[60:]:
        save(archive, [new])
        history = read(archive, T0)
        assert all(each.requests == 5 * each.seconds for each in history.samples)
    assert not archive.failure
    assert samples[-1].until_ms in [each.until_ms for each in history.samples]


def test_each_start_knows_how_the_process_before_has_ended(tmp_path, monkeypatch):
    monkeypatch.setattr(config, "HISTORY_CLOSE_S", 60)
    for boot, failed in enumerate((True, False, False), 1):
        archive = Archive(tmp_path, boot)
        archive.start(T0 + boot)
        archive.close(failed=failed)
    assert [start.last_exit for start in read(archive).starts] == ["first", "failed", "clean"]


def test_a_read_too_many_is_refused(tmp_path):
    hand = Hand()
    with closing(Transport("n1", 1, "127.0.0.1:0")) as transport:
        recorder = Recorder(hand.node, transport, [SyncTimer()], Archive(tmp_path, 1))
        hand.node.begin(hand.node.local.now + 1, T0, 0)
        for rid in range(config.HISTORY_READS_MAX + 1):
            recorder.read_history(b"client", AskHistory(rid, 0, 1 << 62))
        (refusal,) = hand.node.end().sends[b"client"]
    assert refusal.rid == len(recorder.reads) == config.HISTORY_READS_MAX
    assert refusal.cause == causes.TOO_MANY_PENDING


def test_a_node_starts_and_answers_while_the_disk_of_its_history_hangs(tmp_path, monkeypatch):
    hand, released = Hand(), threading.Event()
    monkeypatch.setattr(Archive, "_record_start", lambda _: released.wait())
    local = hand.node.local
    with closing(Transport("n1", 1, "127.0.0.1:0")) as transport:
        recorder = Recorder(hand.node, transport, [SyncTimer()], Archive(tmp_path, 1))
        recorder.start()
        try:
            local.now += 1
            recorder.read_history(b"client", AskHistory(1, 0, 1 << 62))
            assert recorder.tend() == []
            local.now += 3_000
            ((_, (rows,)),) = recorder.tend()
        finally:
            released.set()
            recorder.close(failed=False)
    assert (len(node_history(rows).samples), rows.problem) == (1, UNREAD)


def test_among_thousands_of_clients_the_one_with_errors_is_named_and_nothing_is_lost():
    traffic, failing = TrafficMeter(), ClientLabel(name=b"failing")
    traffic.usage_of(failing).errors["WRONGTYPE"] += 1
    for number in range(3_000):
        traffic.usage_of(ClientLabel(host=str(number))).commands["get"] += 2
    clients = leading_clients(traffic.take_clients())
    assert [each.client for each in clients[config.SAMPLE_LEADERS :]] == [failing, OTHER_CLIENTS]
    assert sum(each.requests for each in clients) == 6_000


@pytest.mark.parametrize(("cpu_ms", "paused_ms"), [(5, 450), (465, 0)])
def test_a_process_that_works_is_not_paused(monkeypatch, cpu_ms, paused_ms):
    readings = iter([CpuReading(0, 0, 0, 0)] * 2 + [CpuReading(470, cpu_ms, cpu_ms, 0)] * 2)
    monkeypatch.setattr(ProcessMeter, "_read", lambda _: next(readings))
    with closing(ProcessMeter()) as meter:
        meter.check(20)
        meter.check()
        meter.check(20)
        assert meter.take_pauses().total_ms == paused_ms


def test_a_pause_during_a_sync_is_not_the_time_of_the_disk():
    timer, pauses = SyncTimer(), [(101, 551)]
    for began, ended in (10, 12), (100, 553), (600, 750):
        timer.began = began
        timer.end(ended)
    timer.began = 800
    assert timer.take(pauses) == Timing.of(3, 2 + 3 + 150, 150)
    assert (timer.take(pauses), timer.pending_ms(5_800, pauses)) == (Timing(), 5_000)


def test_settings_that_all_nodes_change_together_never_differ():
    """A peer's digest is a sample old, as after each `kvctl auth new`. One that stays behind differs."""
    links = LinkMeter(None, None)
    found = []
    for own, other in (1, 1), (2, 1), (3, 2), (3, 3), (4, 3), (4, 3), (4, 3):
        found.append(links.differing(own, {"n2": other}))
    assert found == [0, 0, 0, 0, 0, 1, 1]


def test_late_and_lost_echoes_are_told_apart():
    counts = LinkCounts()
    for lost, rtt_ms in (0, 2), (0, None), (1, 210):
        counts.on_echo(lost, rtt_ms)
    link = counts.take("n2", 250, 0, 0)
    assert link.probes == 4
    assert (link.rtt, link.min_rtt_ms, link.outliers, link.lost) == (
        Timing.of(2, 212, 210),
        2,
        1,
        1,
    )


@pytest.mark.parametrize(
    ("groups", "folder", "stat", "expected_ms"),
    [
        ("0::/", "", "nr_throttled 9\nthrottled_usec 7000", 7),
        ("0::/system.slice/kv.service", "system.slice/kv.service", "throttled_usec 7000", 7),
        ("5:cpuset:/\n4:cpu,cpuacct:/docker/1", "cpu,cpuacct", "throttled_time 7000000", 7),
        ("0::/", "", "usage_usec 7000", 0),
        ("nonsense", "", "throttled_usec 7000", 0),
    ],
)
def test_throttling_is_read_from_the_own_cgroup(tmp_path, groups, folder, stat, expected_ms):
    assert CpuThrottling(tmp_path).total_ms() == 0
    for name, text in ("proc/self/cgroup", groups), (f"sys/fs/cgroup/{folder}/cpu.stat", stat):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text + "\n")
    assert CpuThrottling(tmp_path).total_ms() == expected_ms


def test_closed_native_connections_are_noticed_in_turns(monkeypatch):
    monkeypatch.setattr(config, "SAMPLE_CONNECTION_CHECKS", 2)
    connections = NativeConnections()
    with socket.create_server(("127.0.0.1", 0)) as server, ExitStack() as stack:
        ends = [
            stack.enter_context(socket.create_connection(server.getsockname())) for _ in range(6)
        ]
        lines = [Line(end.fileno()) for end in ends]
        for line in lines[1:]:  # The first is a member's, which gets no replies.
            line.sent = 1
        assert connections.clients(lines) == [ClientLabel("native", "127.0.0.1")] * 5
    assert [len(connections.clients(lines)) for _ in range(4)] == [3, 1, 0, 0]
