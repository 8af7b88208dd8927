"""Systems other than Linux, as far as Linux can stand in for them."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pymemcache
import pytest
import redis

from kvctl.local.cluster import MEMCACHED_PORTS, REDIS_PORTS
from kvctl.local.reserve import HOST, Reservation
from kvctl.local.spec import DOOR_PORTS
from kvnode.shell.disk.directory import LOG
from kvnode.shell.disk.worker import Worker
from tests.conftest import Kvctl, Ran
from tools.live.procs import free_ports

AS_ON_MACOS = """
import errno, os, select, signal, socket, sys, sysconfig, types
# Each of these has its own way on macOS, and keeps that of Linux here.
import ctypes, psutil, selectors, ssl, urllib.request, uuid, zmq

sysconfig.get_config_vars()
sys.platform = "darwin"
selectors.select = types.SimpleNamespace(**vars(select))
for module, names in (
    (os, "eventfd pidfd_open memfd_create fdatasync posix_fadvise posix_fallocate pipe2 "
         "sched_getaffinity sched_setaffinity O_TMPFILE O_DIRECT"),
    (select, "epoll EPOLLIN EPOLLOUT EPOLLERR EPOLLHUP EPOLLRDHUP POLLRDHUP"),
    (signal, "pidfd_send_signal sigtimedwait sigwaitinfo"),
    (socket, "TCP_INFO SO_PEERCRED TCP_USER_TIMEOUT TCP_KEEPIDLE TCP_QUICKACK TCP_CORK "
             "SOCK_NONBLOCK SOCK_CLOEXEC MSG_MORE"),
):
    for name in names.split():
        vars(module).pop(name, None)

def hide_proc(path):
    if str(path).startswith("/proc/") and not sys._getframe(2).f_globals["__name__"].startswith("psutil"):
        raise FileNotFoundError(errno.ENOENT, "No such file or directory", str(path))

def audit(event, args):
    if event == "open":
        hide_proc(args[0])
    if event == "ctypes.dlsym" and args[1] == "prctl":
        raise AttributeError("prctl")

def stat(path, *, real=os.stat, **options):
    hide_proc(path)
    return real(path, **options)

sys.addaudithook(audit)
os.stat = stat
"""
"""The module `sitecustomize` that takes away from each Python process what macOS lacks."""


@pytest.fixture
def mac(kvctl: Kvctl, tmp_path: Path) -> Kvctl:
    """`kvctl` whose commands, and all that they start, lack what macOS lacks."""
    (tmp_path / "sitecustomize.py").write_text(AS_ON_MACOS)
    kvctl.env["PYTHONPATH"] = str(tmp_path)
    return kvctl


def python(mac: Kvctl, *args: str, code: int = 0) -> Ran:
    """Run a new interpreter, which must exit with this code."""
    done = subprocess.run([sys.executable, *args], env=mac.env, capture_output=True, check=False)
    assert done.returncode == code, done.stderr.decode()
    return Ran(done.returncode, done.stdout, done.stderr)


def test_a_cluster_is_started_used_broken_and_stopped_without_linux(mac: Kvctl) -> None:
    """With both doors. It is known to run, and to be stopped, without /proc."""
    port = free_ports(1, beside=DOOR_PORTS)[0]

    def kvctl(line: str, code: int = 0) -> Ran:
        return python(mac, "-m", "kvctl", *line.split(), code=code)

    kvctl(f"up --nodes 1 --base-port {port} --fronts")
    assert "/" not in (mac.home / "clusters/local/n1/pid.json").read_text(), "/proc was read"
    kvctl("put k v --mode strong --timeout 20s")
    with redis.Redis(HOST, port + REDIS_PORTS) as door:
        assert door.get("k") == b"v"
    other = pymemcache.Client((HOST, port + MEMCACHED_PORTS))
    assert other.get("k") == b"v"
    other.close()
    kvctl("fault kill n1 --yes")
    assert "cluster local is stopped" in kvctl("get k", code=3).errors
    kvctl("node start n1")
    assert kvctl("get k --mode strong --timeout 20s").text == "v\n"
    kvctl("down")


def test_workers_of_the_simulator_run_without_linux(mac: Kvctl) -> None:
    """They are forked, and watch their parent."""
    line = "simulate --seed 1..2 --jobs 2 --nodes 3 --minutes 1 --rate 1 --profile calm -o json"
    assert python(mac, "-m", "kvctl", *line.split()).json["passed"] == 2


def test_processor_time_is_known_without_linux(mac: Kvctl) -> None:
    """The console shows it for each node."""
    code = "import os, kvctl.local.processes as p; print(p.cpu_ms(os.getpid()))"
    assert int(python(mac, "-c", code).text) > 0


def test_a_reserved_port_is_free_for_a_node_where_it_cannot_be_shared(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """On macOS SO_REUSEADDR does not let two sockets bind one address and port."""
    monkeypatch.setattr(sys, "platform", "darwin")
    with Reservation(2) as reserved:
        assert len(set(reserved.ports)) == 2
        assert all(held.fileno() == -1 for held in reserved._held)


def test_commits_ask_for_a_sync_that_reaches_the_drive(tmp_path: Path) -> None:
    """SQLite keeps the setting on every system, and acts on it on macOS."""
    worker = Worker(tmp_path / LOG, "FULL", autocommit=True)
    try:
        assert worker.ask("PRAGMA fullfsync") == (1,)
    finally:
        worker.close(10)


@pytest.mark.parametrize("program", ["kvctl", "kvnode"])
def test_on_windows_the_error_names_wsl(program: str) -> None:
    """It comes before the import of a module that Windows lacks."""
    code = (
        "import runpy, sys; sys.platform = 'win32';"
        "sys.modules.update(fcntl=None, resource=None, termios=None);"
        f"runpy.run_module('{program}', run_name='__main__')"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.count("\n")) == (1, 1), done.stderr
    assert "WSL" in done.stderr
