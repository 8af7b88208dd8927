"""A member of 0.7.0 counts for the majority, is never named, and finds nothing wrong with the heartbeats."""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest
import redis

from kvctl import Client
from tests.conftest import eventually
from tests.ops.builds import TODAY, released
from tools.live.procs import free_ports


def test_only_members_with_the_port_are_named(tmp_path):
    old = released(tmp_path / "old", "0.7.0") or pytest.skip("the history lacks 0.7.0")
    own, data, sentinels = (free_ports(3) for _ in range(3))
    founders = ",".join(f"n{n + 1}=127.0.0.1:{port}" for n, port in enumerate(own))

    def named_by(n):
        with (
            suppress(redis.ConnectionError),
            redis.Redis("127.0.0.1", sentinels[n], retry=None) as r,
        ):
            return r.sentinel_masters().get("mymaster", {}).get("port")
        return None

    with ExitStack() as stack:
        processes = []
        for n, build in enumerate((old, TODAY, TODAY)):
            line = (
                f"-m kvnode run --name n{n + 1} --listen 127.0.0.1:{own[n]} --bootstrap {founders}"
            )
            line += f" --engine memory --redis 127.0.0.1:{data[n]}"
            line += f" --sentinel 127.0.0.1:{sentinels[n]}" * (build is TODAY)
            processes.append(subprocess.Popen([*build.wrap, sys.executable, *line.split()]))
            stack.enter_context(processes[n])
            stack.callback(processes[n].kill)
        assert eventually(lambda: named_by(1) == named_by(2) == data[1])

        processes[1].kill()

        assert eventually(lambda: named_by(2) == data[2])
        with redis.Redis("127.0.0.1", data[2]) as named, Client(f"127.0.0.1:{own[0]}") as client:
            assert named.set("k", "v")
            reports = list(filter(None, client.admin.status().reports))
        assert [(report.protocol, report.nonsense) for report in reports] == [(7, ())] * 2
