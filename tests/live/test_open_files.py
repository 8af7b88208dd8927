"""A node survives its limit of open files, and recovers when the clients leave."""

import os
import resource
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

import psutil
import pytest
import redis

from kvctl import Client, KvError
from tests.conftest import eventually
from tools.live.procs import free_ports

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="uses prlimit and socket filters")
ENGINES = pytest.mark.parametrize("engine", ["sqlite", "rocksdb"])
FILES = 128
VALUE = b"x" * 5_000


class Node:
    """One process with a low limit, and clients that have connected in time."""

    def __init__(self, stack, folder, engine):
        self.port, door, self.metrics = free_ports(3)
        self.address, self.log = f"127.0.0.1:{self.port}", folder / "log"
        command = [sys.executable, "-m", "kvnode", "run", "--name", "n1", "--listen", self.address]
        command += [
            "--data",
            folder / "data",
            "--engine",
            engine,
            "-n",
            "1",
            "--log-file",
            self.log,
        ]
        command += ["--redis", f"127.0.0.1:{door}", "--metrics", f"127.0.0.1:{self.metrics}"]
        self.process = subprocess.Popen(
            command,
            env=os.environ | {"KVNODE_MEMTABLE_BYTES": "100000"},
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (FILES, FILES)),
        )
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        assert eventually(self.serves_new_client, 60)
        self.kv = stack.enter_context(Client(self.address, timeout=30))
        self.redis = stack.enter_context(redis.Redis(port=door, socket_timeout=30))
        self.redis.ping()
        self.written = 0

    def serves_new_client(self):
        assert self.process.poll() is None, self.log.read_text()
        with suppress(KvError), Client(self.address, timeout=3) as client:
            return bool(client.put("new", b"client"))
        return False

    def report(self):
        return self.kv.admin.status(timeout=30).reports[0]

    def write(self):
        """Fill one memtable."""
        self.kv.put_many({f"key:{self.written + number}": VALUE for number in range(25)})
        self.written += 25

    def flushes(self):
        before = self.report().counters["flushes"]
        self.write()
        return eventually(lambda: self.report().counters["flushes"] > before, 30)

    def check_recovered(self):
        assert eventually(self.serves_new_client, 30)
        assert self.flushes() and self.redis.eval("return 1", 0) == 1
        assert sum(1 for _ in self.kv.scan("key:")) == self.written
        assert "bug" not in self.log.read_text()


@pytest.fixture
def node(engine, tmp_path):
    if engine == "rocksdb":
        pytest.importorskip("rocksdict")
    with ExitStack() as stack:
        yield Node(stack, tmp_path, engine)


@ENGINES
def test_native_clients_leave_descriptors_for_all_other_work(node):
    with ExitStack() as clients:
        with pytest.raises(KvError):
            for _ in range(FILES):
                clients.enter_context(Client(node.address, timeout=2)).get("new")
        for _ in range(FILES):
            link = clients.enter_context(socket.socket())
            link.setblocking(False)
            link.connect_ex(("127.0.0.1", node.port))

        assert node.flushes()
        assert node.redis.eval("return 1", 0) == 1
        with urlopen(f"http://127.0.0.1:{node.metrics}/metrics", timeout=30) as page:
            assert b"kvnode_" in page.read()
        assert eventually(lambda: f"limit of {FILES} open files" in node.log.read_text())
        assert psutil.Process(node.process.pid).num_fds() < FILES - 8
    node.check_recovered()


@ENGINES
def test_without_any_descriptor_commits_and_reports_go_on_and_the_rest_waits_or_fails(node):
    used = {int(path.name) for path in Path(f"/proc/{node.process.pid}/fd").iterdir()}
    resource.prlimit(
        node.process.pid, resource.RLIMIT_NOFILE, (min(set(range(FILES)) - used), FILES)
    )

    with pytest.raises(redis.ResponseError, match="Too many open files"):
        node.redis.eval("return 1", 0)
    until = time.monotonic() + 1.5  # the node measures its files each second
    node.write()
    assert eventually(lambda: node.report().rss_bytes and time.monotonic() > until)
    assert node.kv.get("key:0").value == VALUE

    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (FILES, FILES))
    node.check_recovered()
