"""Real nodes that allow large values, and may have 1 GB each."""

import resource
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from kvctl.testing import cluster

ON_LINUX = pytest.mark.skipif(
    sys.platform != "linux", reason="limits and reads the memory of a process"
)
MB = 1024 * 1024
CAP = 1_000_000_000
LARGE = 900_000


def peak(pid):
    """The most memory of a process, plus that of its children."""
    own = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024
    return own + sum(map(peak, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def connect(running, db=0):
    url = f"{running.node('n1').redis_url}/{db}"
    return redis.from_url(url, socket_timeout=300, retry=Retry(NoBackoff(), 0))


@contextmanager
def capped(nodes=1, most=CAP, **settings):
    with cluster(nodes, settings={"max_pair_bytes": 1_000_000, **settings}) as running:
        pids = [running._cluster.process(name).pid for name in running.nodes]
        for pid in pids:
            resource.prlimit(pid, resource.RLIMIT_DATA, (CAP, CAP))
        yield running
        print("peak MB:", [peak(pid) // MB for pid in pids])
        assert max(map(peak, pids)) < most
