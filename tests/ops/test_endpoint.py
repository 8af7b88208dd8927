"""The HTTP port of real nodes: what it counts, what the probes say, and clients that misbehave."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, IncompleteRead
from pathlib import Path
from random import Random

import pytest
import redis
from prometheus_client.parser import text_string_to_metric_families

from kvctl import Client, Conflict
from kvctl.local.cluster import REDIS_PORTS
from kvnode import __version__, config
from kvnode.shell.monitoring.metrics import METRICS
from kvnode.shell.monitoring.monitor import Monitor
from kvnode.shell.monitoring.server import MetricsServer
from kvnode.shell.unread import Unread
from tests.conftest import Kvctl, eventually
from tests.harness.core.hand import Hand
from tests.harness.live.nodes import free_address, running
from tests.hosts.conftest import reason_to_skip
from tools.live.procs import START_S, Cluster, free_ports

METRICS_PORTS = 3_000


def get(port: int, path: str) -> tuple[int, str]:
    """Status and body; 0 if nobody listens, or the process ends meanwhile."""
    connection = HTTPConnection("127.0.0.1", port, timeout=START_S)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except ConnectionError, IncompleteRead:
        return 0, ""
    finally:
        connection.close()


class Watched:
    """A cluster of `kvctl up --metrics`."""

    def __init__(self, kvctl: Kvctl) -> None:
        self.kvctl = kvctl
        kvctl.env["KVNODE_DEADLINE_MS"] = "30000"
        self.first = free_ports(4, in_a_row=True, beside=(REDIS_PORTS, METRICS_PORTS))[0]
        flags = f"--base-port {self.first} --metrics {self.port(1)} --no-memcached"
        self.run(f"up --nodes 3 -q 16 {flags}")
        self.wait_ready(1, 2, 3)

    def run(self, line: str) -> None:
        ran = self.kvctl(*line.split(), "--timeout", "30s")
        assert ran.code == 0, ran.errors

    def port(self, node: int) -> int:
        return self.first + METRICS_PORTS + node - 1

    def client(self) -> Client:
        return Client(f"127.0.0.1:{self.first}", 30)

    def wait_ready(self, *nodes: int) -> None:
        assert eventually(lambda: all(self.probes(n) == (200, 200) for n in nodes), START_S)

    def probes(self, node: int) -> tuple[int, int]:
        return get(self.port(node), "/healthz")[0], get(self.port(node), "/readyz")[0]

    def value(self, node: int, name: str, /, **labels: str) -> float | None:
        """The sum of the series that have these labels; None if there is none."""
        status, text = get(self.port(node), "/metrics")
        found = [
            sample.value
            for family in (text_string_to_metric_families(text) if status == 200 else ())
            for sample in family.samples
            if sample.name == f"kvnode_{name}" and labels.items() <= sample.labels.items()
        ]
        return sum(found) if found else None

    def reaches(self, node: int, name: str, wanted: float, **labels: str) -> None:
        def value() -> float | None:
            return self.value(node, name, **labels)

        assert eventually(lambda: value() == wanted, START_S), (name, labels, value())


@pytest.fixture
def watched(kvctl: Kvctl) -> Watched:
    return Watched(kvctl)


def test_each_request_counts_once_where_its_client_sent_it(watched: Watched) -> None:
    """By kind, mode and outcome, from the Python client and from Redis clients. No key shows."""
    with watched.client() as kv:
        for number in range(5):
            kv.put(f"secret:{number}", b"v", mode="quorum", via="n1")
        kv.put("secret:lock", b"v", mode="strong", via="n1")
        with pytest.raises(Conflict):
            kv.put("secret:lock", b"v", mode="strong", if_absent=True, via="n1")
        with watched.client() as other:
            context = kv.put("secret:both", b"0", via="n3").context
            kv.put("secret:both", b"1", context=context, via="n3")
            other.put("secret:both", b"2", context=context, via="n3")
        assert len(kv.fetch("secret:both", r="all", via="n1").siblings) == 2
        kv.get("secret:0", mode="quorum", via="n1")
    for labels, count in (
        ({"kind": "put", "mode": "quorum", "outcome": "ok"}, 5),
        ({"kind": "put", "mode": "strong", "outcome": "ok"}, 1),
        ({"kind": "put", "mode": "strong", "outcome": "conflict"}, 1),
        ({"kind": "get", "mode": "eventual", "outcome": "ok"}, 1),
        ({"kind": "get", "mode": "quorum", "outcome": "ok"}, 1),
    ):
        watched.reaches(1, "requests_total", count, **labels)
    assert watched.value(1, "sibling_reads_total") == 1
    assert watched.value(2, "requests_total") == 0
    with redis.Redis("127.0.0.1", watched.first + REDIS_PORTS + 1) as door:
        door.mset({"secret:a": 1, "secret:b": 2})
        watched.reaches(2, "connections", 1, protocol="redis")
    watched.reaches(2, "requests_total", 1, kind="transaction", outcome="ok")
    assert watched.value(2, "requests_total", kind="put") == 0, (
        "those of the transaction are its own"
    )
    watched.reaches(2, "keys", 9)
    watched.reaches(2, "connections", 4, protocol="native")
    assert watched.value(1, "info", node="n1", version=__version__) == 1
    for name in ("request", "commit", "turn"):
        assert watched.value(1, f"{name}_duration_seconds_sum") > 0

    text = get(watched.port(1), "/metrics")[1]
    assert "secret" not in text
    assert [m.name for m in METRICS if f"# TYPE kvnode_{m.name} " not in text] == []
    if shutil.which("promtool"):
        ran = subprocess.run(
            ["promtool", "check", "metrics"], input=text, text=True, capture_output=True
        )
        assert (ran.returncode, ran.stdout + ran.stderr) == (0, "")


def test_listeners_errors_and_differing_settings_have_metrics(watched: Watched) -> None:
    port = watched.first + REDIS_PORTS
    with (
        socket.create_connection(("127.0.0.1", port)) as subscriber,
        socket.create_connection(("127.0.0.1", port)) as waiter,
    ):
        subscriber.sendall(b"SUBSCRIBE a b\r\n")
        waiter.sendall(b"NONSENSE\r\nBLPOP jobs 0\r\n")
        for name, count in {"subscribers": 1, "subscriptions": 2, "waiters": 1}.items():
            watched.reaches(1, name, count)
    watched.reaches(1, "subscribers", 0)
    watched.reaches(1, "waiters", 0)
    watched.reaches(1, "client_errors_total", 1, protocol="redis", kind="ERR")
    assert eventually(lambda: watched.value(1, "link_round_trips_total", peer="n2"), START_S)
    assert watched.value(1, "peers_with_other_settings") == 0

    watched.run("fault kill n2 --yes")
    watched.kvctl.env["KVNODE_DEADLINE_MS"] = "20000"
    watched.run("node start n2")
    watched.reaches(1, "peers_with_other_settings", 1)
    watched.reaches(2, "last_exit_unclean", 1)


def test_probes_hold_through_a_ring_change_and_the_loss_of_the_quorum(watched: Watched) -> None:
    """A node is not ready before it has joined, nor after a start until others have answered it."""
    watched.run("node add n4")
    assert get(watched.port(4), "/readyz") == (503, "it is not a member: kvctl cluster join\n")
    for line in ("join n4", "plan", "commit --yes"):
        watched.run(f"cluster {line}")

    def joined() -> bool:
        assert [watched.probes(node) for node in (1, 2, 3)] == [(200, 200)] * 3
        return watched.value(4, "ready") == 1 and watched.value(4, "moving_partitions") == 0

    assert eventually(joined, START_S)
    watched.run("fault kill n2 --yes")
    with watched.client() as kv:
        for number in range(20):
            kv.put(f"k{number}", b"v")
    assert eventually(lambda: sum(watched.value(n, "hints") or 0 for n in (1, 3, 4)) > 0, START_S)
    watched.run("node stop n3 n4 --yes")
    watched.reaches(1, "members", 3, state="down")
    watched.reaches(1, "partitions_without_quorum", 16)
    assert watched.probes(1) == (200, 200)

    watched.run("node stop n1 --yes")
    watched.run("node start n1")
    assert watched.probes(1) == (200, 503)
    watched.run("node start n2 n3 n4")
    watched.wait_ready(1, 2, 3, 4)


def test_a_full_disk_shows_in_the_metrics_and_fails_no_probe(tmp_path: Path) -> None:
    """On a tmpfs of 40 MB, which only the node sees, 8 MB are free."""
    if reason_to_skip():
        pytest.skip(reason_to_skip())
    (port,), disk = free_ports(1), tmp_path / "n1"
    disk.mkdir()
    script = 'mount -t tmpfs -o size=40m none "$0"; head -c 32M /dev/zero > "$0/other"; exec "$@"'
    with closing(Cluster(tmp_path, 1, "--metrics", f"127.0.0.1:{port}")) as cluster:
        cluster.start("n1", wrap=("unshare", "--mount", "sh", "-ec", script, str(disk)))
        assert eventually(lambda: "kvnode_disk_full 1.0" in get(port, "/metrics")[1], START_S)
        assert "kvnode_writable 0.0" in get(port, "/metrics")[1]
        assert eventually(lambda: get(port, "/readyz")[0] == 200, START_S)
        assert get(port, "/healthz")[0] == 200


def test_a_node_with_a_wrong_clock_is_not_writable(kvctl: Kvctl) -> None:
    watched = Watched(kvctl)
    watched.reaches(3, "writable", 1)
    watched.run("fault skew n3 5m --yes")
    watched.reaches(3, "writable", 0)
    watched.reaches(1, "writable", 1)
    watched.run("fault heal --all")
    watched.reaches(3, "writable", 1)


def test_status_calls_no_node_killed_that_left_or_stopped_cleanly(watched: Watched) -> None:
    """One that left is not to be started again, so nothing is said of it."""
    pid = json.loads((watched.kvctl.home / "clusters/local/n2/pid.json").read_text())["pid"]
    for line in ("leave n3 --yes", "plan", "commit --yes"):
        watched.run(f"cluster {line}")
    assert eventually(lambda: watched.probes(3) == (0, 0), START_S)
    os.kill(pid, signal.SIGTERM)

    def status() -> str:
        return watched.kvctl("status", "-o", "table").text

    assert eventually(lambda: "n2 ended: it stopped cleanly" in status(), START_S), status()
    assert "n3 ended" not in status()


def test_a_loop_that_stands_still_fails_the_probes_and_the_scrape(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Here the node's last turn is as old as the machine."""
    monkeypatch.setattr(config, "SAMPLE_S_MAX", 0.01)
    monkeypatch.setattr(config, "TURN_AGE_S_MAX", 1)
    hand, monitor = Hand(), Monitor()
    monitor.attach(hand.node, Unread())
    hand.node.local.now = 1.0
    with MetricsServer("127.0.0.1:0", monitor) as server, ThreadPoolExecutor(1) as pool:
        for path in ("/healthz", "/readyz", "/metrics"):
            answer = pool.submit(get, server.server_address[1], path)
            server.handle_request()
            status, text = answer.result()
            assert status == 503 and "loop" in text


@pytest.fixture
def alone(tmp_path: Path) -> Iterator[tuple[str, int]]:
    """The address of a cluster of one, and its HTTP port."""
    (port,) = free_ports(1)
    with running(tmp_path) as nodes:
        nodes.start("n1", "--metrics", f"127.0.0.1:{port}")
        assert eventually(lambda: get(port, "/readyz")[0] == 200, START_S)
        yield nodes.at["n1"], port
        nodes.stop("n1")
        assert "Traceback" not in nodes.log("n1") and "a bug" not in nodes.log("n1")


def test_scrapers_that_never_read_or_write_keep_nobody_out(alone: tuple[str, int]) -> None:
    """Requests, probes and other scrapes are served, the oldest are closed, and the node can stop."""
    address, port = alone
    with ExitStack() as stack, Client(address, 30) as kv:
        links = []
        for number in range(3 * config.HTTP_CONNECTIONS_MAX):
            link = stack.enter_context(socket.socket())
            link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
            link.settimeout(START_S)
            link.connect(("127.0.0.1", port))
            link.sendall((b"", b"GET /metr", b"GET /metrics HTTP/1.1\r\n\r\n")[number % 3])
            links.append(link)
        assert get(port, "/healthz") == (200, "ok\n")
        assert kv.incr("served") == 1
        assert eventually(lambda: "kvnode_keys 1.0" in get(port, "/metrics")[1], START_S)
        assert links[0].recv(1) == b""


def test_what_is_no_request_gets_an_error_and_harms_nothing(alone: tuple[str, int]) -> None:
    _, port = alone

    def answer(request: bytes) -> bytes:
        with (
            socket.create_connection(("127.0.0.1", port), START_S) as link,
            suppress(ConnectionError),
        ):
            link.sendall(request)
            with suppress(OSError):  # the node has closed it already
                link.shutdown(socket.SHUT_WR)
            return link.makefile("rb").read()
        return b""

    assert get(port, "/") == (404, "there are /metrics, /healthz and /readyz\n")
    assert get(port, "/readyz?verbose")[0] == 200
    assert answer(b"HEAD /healthz HTTP/1.1\r\n\r\n").endswith(b"Content-Length: 3\r\n\r\n")
    assert answer(b"POST /metrics HTTP/1.1\r\n\r\n").startswith(b"HTTP/1.0 501")
    assert answer(b"G" * (config.HTTP_HEAD_BYTES_MAX + 1)).startswith(b"HTTP/1.0 431")
    rng, good = Random(1), b"GET /healthz HTTP/1.1\r\nHost: kv\r\n\r\n"
    for _ in range(200):
        at = rng.randrange(len(good))
        answer(good[:at] + rng.randbytes(rng.randrange(8)) + good[at + rng.randrange(4) :])
    assert get(port, "/healthz")[0] == 200


def test_a_founder_that_waits_is_alive_and_says_why_it_is_not_ready(tmp_path: Path) -> None:
    (port,) = free_ports(1)
    with running(tmp_path) as nodes:
        nodes.start("n1", "--bootstrap", nodes.bootstrap, "--metrics", f"127.0.0.1:{port}")
        waits = (503, "it is waiting for the other bootstrap nodes\n")
        assert eventually(lambda: get(port, "/readyz") == waits, START_S)
        assert get(port, "/healthz")[0] == 200
        assert "kvnode_ready 0.0" in get(port, "/metrics")[1]

        for flag, code, text in (
            (f"127.0.0.1:{port}", 1, f"cannot listen for --metrics on 127.0.0.1:{port}"),
            ("nonsense", 2, "nonsense"),
        ):
            second = nodes.start("n2", "--metrics", flag, at=free_address())
            assert second.wait(START_S) == code and text in nodes.log("n2")
        assert not (tmp_path / "n2").exists()
