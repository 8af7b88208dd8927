"""The sampler with real nodes: it polls the cluster through any node that answers, in bounded time."""

from __future__ import annotations

import json
import os
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from kvctl.console.model.sample import GONE, RUNS, Sample
from kvctl.console.model.sampler import Poller, Sampler
from kvctl.console.model.troubles import availability_of
from kvctl.console.model.view import ClusterView, advance
from kvctl.local.cluster import load
from kvnode.protocol import events
from kvnode.protocol.ring import Ring
from tests.conftest import Kvctl, eventually
from tests.harness.clocks import Stopwatch
from tools.live.procs import free_ports

LOOK_S_MAX = 3.0


def view_of(poller: Poller) -> ClusterView:
    """Poll once, and return the view."""
    with Stopwatch() as watch:
        sample, ring = poller.poll()
    assert watch.running_s < LOOK_S_MAX
    return advance(ClusterView(), sample, ring)


@pytest.fixture
def local(three: Kvctl, monkeypatch: pytest.MonkeyPatch) -> Kvctl:
    """A running cluster of three nodes on this machine."""
    monkeypatch.setenv("KVCTL_HOME", str(three.home))
    three("fault", "heal", "--all")
    assert three("wait", "converged").code == 0
    return three


def test_one_look_tells_all_of_a_cluster(local: Kvctl, monkeypatch: pytest.MonkeyPatch) -> None:
    """One poll through one address finds all nodes, their processes, the ring and the events."""
    for limit in ("STATUS_S", "REQUEST_S", "EVENTS_S"):  # a node that stalls is not left out
        monkeypatch.setattr(f"kvctl.console.model.sampler.{limit}", LOOK_S_MAX)
    cluster = load("local")
    poller = Poller(cluster.addresses[:1], cluster)
    view = view_of(poller)
    assert availability_of(view).word == "READ-WRITE"
    assert [row.id for row in view.rows] == ["n1", "n2", "n3"]
    assert all(
        row.fresh and row.process is not None and row.process.state == RUNS for row in view.rows
    )
    assert {event.node for event in view.events} <= {"kvctl", "n1", "n2", "n3"}
    sample, _ = poller.poll()
    again = {(event.node, event.number) for event in sample.events}
    assert not again & {(event.node, event.number) for event in view.events}, (
        "an event is told once"
    )
    poller.close()


def test_it_goes_on_when_the_node_it_is_connected_to_dies(local: Kvctl) -> None:
    """The poller learns the other members from the ring, and asks one of them."""
    cluster = load("local")
    poller = Poller(cluster.addresses[:1], cluster)
    assert view_of(poller).sample.asked == "n1"
    assert local("fault", "kill", "n1", "--yes").code == 0
    assert eventually(lambda: poller.poll()[0].asked in ("n2", "n3"))
    view = view_of(poller)
    row = view.row("n1")
    assert row is not None
    assert not row.fresh
    assert row.process is not None
    assert row.process.state == GONE
    assert [fault.kind for fault in view.faults] == ["kill"]
    poller.close()


def test_no_look_is_lost_when_the_node_it_asks_stands_still(local: Kvctl) -> None:
    """If the node is paused during a poll, the same poll asks other nodes, and the paused one is
    not asked first any more.
    """
    cluster = load("local")
    poller = Poller(cluster.addresses[:1], cluster)
    assert view_of(poller).sample.asked == "n1"
    victim = cluster.process("n1")
    assert victim is not None
    os.kill(victim.pid, signal.SIGSTOP)
    try:
        view = view_of(poller)
        assert view.sample.asked in ("n2", "n3")
        assert not view.sample.problem
        assert [row.fresh for row in view.rows] == [False, True, True]
        assert view_of(poller).sample.asked in ("n2", "n3")
        assert poller._addresses[0] != cluster.addresses[0]
    finally:
        os.kill(victim.pid, signal.SIGCONT)
    assert eventually(lambda: all(report is not None for report in poller.poll()[0].reports))
    poller.close()


def test_those_cut_off_from_the_node_asked_are_asked_directly(local: Kvctl) -> None:
    """During a network partition, the view shows both sides."""
    cluster = load("local")
    poller = Poller(cluster.addresses[:1], cluster)
    assert local("fault", "partition", "n1", "n2,n3", "--for", "20s", "--yes").code == 0
    assert eventually(lambda: set(poller.poll()[0].direct) == {"n2", "n3"})

    def split() -> bool:
        view = view_of(poller)
        return all(row.fresh for row in view.rows) and availability_of(view).word == "SPLIT"

    assert eventually(split)
    poller.close()


@contextmanager
def rude(answer: bytes) -> Iterator[str]:
    """Listen on a port and send these bytes to every client. Yields the address."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        held: list[socket.socket] = []

        def serve() -> None:
            while True:
                try:
                    each, _ = server.accept()
                except OSError:
                    return
                held.append(each)
                each.sendall(answer)

        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{server.getsockname()[1]}"
        for each in held:
            each.close()


@pytest.mark.parametrize("answer", [b"", b"\xff" * 200], ids=["nothing", "noise"])
def test_who_answers_nonsense_or_nothing_costs_bounded_time(answer: bytes) -> None:
    """The poll ends in time, and the view says why nothing can be seen."""
    with rude(answer) as address:
        view = view_of(poller := Poller([address]))
        poller.close()
    assert availability_of(view).word == "CANNOT SEE"
    assert address in availability_of(view).text


def test_without_any_node_it_goes_on_looking_and_finds_them_when_they_come(kvctl: Kvctl) -> None:
    """The sampler posts samples without any node, and finds a node that starts later."""
    (port,) = free_ports(1)
    poller = Poller([f"127.0.0.1:{port}"])
    got: list[tuple[Sample, Ring | None]] = []
    sampler = Sampler(poller, 0.1)
    sampler.start(lambda sample, ring: got.append((sample, ring)))
    try:
        assert eventually(lambda: bool(got))
        assert got[0][0].problem
        assert (
            kvctl("up", "--nodes", "1", "-n", "1", "--no-fronts", "--base-port", str(port)).code
            == 0
        )
        assert eventually(lambda: got[-1][0].asked == "n1")
    finally:
        sampler.stop()


def test_a_dead_owner_gets_no_hints_and_its_events_outlive_it(local: Kvctl) -> None:
    """A console that opens after a restart has the events that `kvctl events` has."""

    def faults_of_n2() -> int:
        rows = local("events", "-o", "jsonl", "--kind", "fault").out.splitlines()
        return sum(json.loads(row)["node"] == "n2" for row in rows)

    assert local("fault", "delay", "n2", "1ms").code == local("fault", "heal", "--all").code == 0
    before = faults_of_n2()
    assert before and local("fault", "stop", "n2", "--yes").code == 0
    assert local("put", "hinted", "v").code == 0
    assert eventually(lambda: local("hints", "deliver", "n2").code == 6)
    assert local("fault", "heal", "--all").code == local("wait", "converged").code == 0
    assert local("hints", "deliver", "n2").code == 0
    assert faults_of_n2() == before

    def has_fault() -> bool:
        with closing(Poller(load("local").addresses)) as poller:
            found = [event for event in poller.poll()[0].events if event.node == "n2"]
        assert len(set(found)) == len(found)
        return events.FAULT_STARTED in map(events.type_of, found)

    assert eventually(has_fault)
