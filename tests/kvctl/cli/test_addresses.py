"""Addresses: each form that people write works wherever an address is typed, or is refused at once."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl import Client
from kvctl.client import endpoints
from kvctl.client.errors import NoEndpoint
from kvnode.protocol.names import NotAnAddress, read_address, read_addresses
from tests.conftest import Kvctl, eventually
from tools.live.procs import free_ports


@pytest.mark.parametrize(
    ("typed", "read"),
    [
        ("10.0.0.1:7001", "10.0.0.1:7001"),
        (" kv1:7001 , kv2:7001,", "kv1:7001 kv2:7001"),
        ("kv1:7001;kv2:7001 kv3:7001", "kv1:7001 kv2:7001 kv3:7001"),
        ("tcp://kv1:7001/", "kv1:7001"),
        ("http://[::1]:7001", "[::1]:7001"),
        ("[fe80::1%eth0]:7001", "[fe80::1%eth0]:7001"),
        ("0.0.0.0:7001", "127.0.0.1:7001"),
        ("*:7001", "127.0.0.1:7001"),
        ("[::]:7001", "[::1]:7001"),
        ("kv1:07001,kv1:7001", "kv1:7001"),
    ],
)
def test_what_people_write_is_understood(typed: str, read: str) -> None:
    """Schemes, blanks, semicolons, brackets, and what they have copied from `--listen` elsewhere."""
    assert read_addresses(typed) == tuple(read.split())


@pytest.mark.parametrize(
    "typed",
    ["", " , ", "kv1", "kv1:", ":7001", "kv1:0", "kv1:65536", "kv1:x", "::1:7001", "[::1]",
     "http://kv1:7001/path", "kv1:7001:7002", "k v:7001", "-x:7001"],
)  # fmt: skip
def test_anything_else_is_refused_in_the_same_words(typed: str) -> None:
    """The text is named, so that one sees which of several it was."""
    with pytest.raises(NotAnAddress, match="is not HOST:PORT"):
        read_addresses(typed)
    with pytest.raises(NotAnAddress, match="is not HOST:PORT"):
        read_address(typed)


def test_every_place_that_takes_an_address_reads_it_so(three: Kvctl, kvctl: Kvctl) -> None:
    """The flag, the environment, a context and the Python client; and exit 2 at once for nonsense."""
    here = three("status", "-o", "json").json["nodes"][0]["address"]
    port = here.rpartition(":")[2]
    assert three("put", "k", "v").code == 0

    for typed in (f"tcp://{here}", f" 127.0.0.1:1; *:{port}", f"localhost:{port}"):
        assert kvctl("--connect", typed, "get", "k").out == b"v\n", typed
        assert kvctl("get", "k", KVCTL_CONNECT=typed).out == b"v\n", typed
        with Client(typed) as client:
            assert client.get("k").value == b"v"
    assert kvctl("config", "set", "connect", f"http://{here}/").code == 0
    assert kvctl("get", "k").out == b"v\n"

    assert kvctl("config", "set", "connect", "here").code == 2
    for ran in (kvctl("get", "k", "--connect", "here"), kvctl("get", "k", KVCTL_CONNECT="here")):
        assert ran.code == 2
        assert "'here' is not HOST:PORT" in ran.errors


def test_a_name_may_stand_for_several_machines(
    three: Kvctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As that of a headless service does in Kubernetes. One of them answers."""
    port = int(three("status", "-o", "json").json["nodes"][0]["address"].rpartition(":")[2])

    def resolve(host: str, port: None, **_: object) -> list[tuple[object, ...]]:
        if host != "kv":
            raise socket.gaierror(host)
        return [(socket.AF_INET, 1, 6, "", (ip, 0)) for ip in ("127.9.9.9", "127.0.0.1")]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)

    assert endpoints.dialled((f"kv:{port}",)) == (f"127.9.9.9:{port}", f"127.0.0.1:{port}")
    with Client(f"kv:{port}") as client:
        assert client.admin.ring().members
    with pytest.raises(NoEndpoint, match="elsewhere"):
        Client("elsewhere:7001")


@pytest.mark.skipif(not Path("/proc/net/if_inet6").exists(), reason="this machine has no IPv6")
def test_a_cluster_may_live_on_ipv6(kvctl: Kvctl, tmp_path: Path) -> None:
    """Nodes listen there, join each other and answer."""
    first, second = (f"[::1]:{port}" for port in free_ports(2))
    run = [sys.executable, "-m", "kvnode", "run"]

    def start(name: str, *words: str) -> subprocess.Popen[bytes]:
        data = ["--name", name, "--data", str(tmp_path / name)]
        return subprocess.Popen([*run, *data, *words], stderr=subprocess.DEVNULL)

    nodes = [start("n1", "--listen", f"tcp://{first}")]
    try:
        assert eventually(lambda: kvctl("--connect", first, "put", "k", "v").code == 0, 30)
        nodes.append(start("n2", "--listen", second, "--join", f"tcp://{first}/"))
        assert eventually(lambda: kvctl("--connect", second, "get", "k").out == b"v\n", 30)
    finally:
        for node in nodes:
            node.terminate()
            node.wait(20)
