"""Systems that are not Linux: a node starts and serves without what only Linux has."""

from __future__ import annotations

import sys
from contextlib import closing
from pathlib import Path

import pytest
import zmq

from kvnode.core.values.store import CUT
from kvnode.shell import unread
from kvnode.shell.disk import directory
from kvnode.shell.wake import Wake
from tests.harness.shell.sqlite import NO_FLUSH, TURNS, keys, opened, written
from tests.harness.shell.wire import ANSWER, SHARE, Wire
from tools.live.procs import Cluster

LINUX_ALONE = """
import os, runpy, select, socket, sys
for place, names in (
    (os, "eventfd eventfd_read eventfd_write pidfd_open memfd_create fdatasync posix_fadvise posix_fallocate"),
    (select, "epoll"),
    (socket, "TCP_INFO SO_PEERCRED TCP_USER_TIMEOUT"),
):
    for name in names.split():
        if hasattr(place, name):
            delattr(place, name)
sys.argv = sys.argv[3:]
runpy.run_module("kvnode", run_name="__main__")
"""
"""Runs a node, as `python -m kvnode` does, in a Python that lacks what macOS lacks."""


def test_a_node_starts_and_serves_without_what_only_linux_has(tmp_path: Path) -> None:
    """Python has no name for such a call elsewhere: using one ends the process."""
    cluster = Cluster(tmp_path, 1)
    try:
        cluster.start("n1", wrap=(sys.executable, "-c", LINUX_ALONE))
        cluster.wait_up()
        with cluster.client() as client:
            for mode in ("eventual", "quorum", "strong"):
                client.put(mode, b"v" * 5_000, mode=mode)
                assert client.get(mode, mode=mode).value == b"v" * 5_000
        assert cluster.stop("n1") == 0, cluster.log("n1")
    finally:
        cluster.close()


@pytest.mark.parametrize("told", ["nothing", "too little"])
def test_who_does_not_read_is_not_cut_off_where_the_kernel_does_not_tell(
    told: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may have read everything: nobody is refused on a guess."""
    monkeypatch.setattr(unread, "TCP_INFO", None) if told == "nothing" else monkeypatch.setattr(
        unread, "INFO_BYTES", 1 << 10
    )
    with closing(Wire()) as wire:
        socket, name = wire.client()
        assert isinstance(socket, zmq.Socket)
        count = wire.tell(name, 2 * SHARE)
        assert count > 2 * SHARE // len(ANSWER.record)
        assert not wire.transport.unread.timed
        for _ in range(count):
            assert socket.poll(5_000)
            socket.recv()


def test_the_end_of_a_process_may_be_that_of_its_machine_where_nobody_can_tell(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No /proc: what was acknowledged below `fsync` may be lost with each end but a clean one."""
    monkeypatch.setattr(directory, "BOOT_ID", tmp_path / "missing")
    for durability in ("os", "none"):
        copy = written(tmp_path / durability / "n1", durability)
        with closing(opened(copy, NO_FLUSH, durability)) as engine:
            assert (keys(engine), engine.fact(CUT)) == (TURNS, b"2")
        with closing(opened(copy, NO_FLUSH, durability)) as engine:
            assert engine.fact(CUT) == b"2", "the last end was clean"


def test_a_bell_that_was_rung_too_often_blocks_nobody() -> None:
    """The loop may be busy for long while commits return."""
    with closing(Wake()) as wake:
        poller = zmq.Poller()
        poller.register(wake.fileno(), zmq.POLLIN)

        def heard() -> bool:
            return not poller.poll(0)

        assert heard()
        for _ in range(100_000):
            wake.ring()
        assert not heard()
        while not heard():
            wake.hear()
        wake.hear()
        wake.ring()
        assert not heard()
