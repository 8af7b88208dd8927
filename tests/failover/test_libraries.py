"""Each library starts while its first Sentinel names nobody, and goes on while the named node is stopped,
killed, paused, cut off or late, or its disk hangs.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import pytest
import redis

from kvctl.testing import cluster
from tests.conftest import eventually
from tests.failover.manual import block_of

LIBRARIES = Path(sys.prefix) / "failover"
FAULTS = {"stop": (), "kill": (), "pause": (), "partition": (), "delay": (2,), "slow_disk": (20,)}
"""Each method of the fixture, and its amount."""
SICK = "delay", "slow_disk"
"""The node serves some requests until it is passed over, so any pop until then may be its last."""
WITHIN_S = 60
PREFETCHED = 6
"""A job that is being popped is at most so far ahead of the last one that has run."""
SUFFIXES = {"python": "py", "js": "js", "ruby": "rb", "php": "php"}
PREAMBLES = {"php": "<?php\n"}


class Library(NamedTuple):
    heading: str
    client: str
    worker: str = ""
    prefix: str = ""
    """Of the keys that a client without a worker writes."""
    pops: int = 0
    """How many jobs its workers pop at once without keeping them anywhere."""
    crash: str = ""
    """The only error with which its worker may exit. It is then started again, as by a supervisor."""


CELERY_WORKER = "python -m celery -A with_celery worker --concurrency 1"
KOMBU_CRASH = (
    """Unrecoverable error: AttributeError("'NoneType' object has no attribute 'hostname'")"""
)
"""kombu 5.7 closes a broken connection, and then uses it to put unacknowledged jobs back. A killed
Redis causes that too."""
CASES = {
    "redis-py": Library("redis-py", "python with_redis.py"),
    "asyncio": Library("redis-py with asyncio", "python with_asyncio.py"),
    "django-redis": Library("django-redis", "python with_django.py", prefix=":1:"),
    "ioredis": Library("ioredis", "node with_node.js ioredis"),
    "node-redis": Library("node-redis", "node with_node.js redis"),
    "predis": Library("Predis", "php with_predis.php"),
    "bullmq": Library("ioredis", "node with_node.js add", "node with_node.js work"),
    "celery": Library("Celery", "python with_celery.py", CELERY_WORKER, pops=1, crash=KOMBU_CRASH),
    "sidekiq": Library(
        "Sidekiq", "ruby with_sidekiq.rb", "ruby -S sidekiq -c 2 -r ./with_sidekiq.rb", pops=2
    ),
}


@contextmanager
def started(line, folder):
    gems = LIBRARIES / "ruby/usr"
    environment = os.environ | {
        "PYTHONPATH": str(LIBRARIES / "python"),
        "NODE_PATH": str(LIBRARIES / "node_modules"),
        "GEM_PATH": f"{gems}/share/rubygems-integration/all:",
        "RUBYLIB": f"{gems}/lib/ruby/vendor_ruby",
        "PREDIS": str(LIBRARIES / "php/usr/share/php/Predis"),
        "RUBYPATH": f"{gems}/bin",
    }
    words = [sys.executable if word == "python" else word for word in line.split()]
    with (
        (folder / "output").open("ab") as log,
        subprocess.Popen(
            words, cwd=folder, env=environment, stdout=log, stderr=log, process_group=0
        ) as process,
    ):
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def names_nobody(address):
    with redis.Redis(*address, protocol=2) as sentinel:
        return not sentinel.info("sentinel")["sentinel_masters"]


@pytest.mark.parametrize(("name", "nodes"), [*((name, 3) for name in CASES), ("redis-py", 5)])
def test_an_application_goes_on_during_each_fault_of_the_named_node(name, nodes, tmp_path):
    library = CASES[name]
    folder = shutil.copytree(Path(__file__).parent / "programs", tmp_path / "programs")

    def noted(kind):
        (folder / kind).touch()
        return {int(line) for line in (folder / kind).read_text().split()}

    def output():
        return (folder / "output").read_text(errors="replace")[-4_000:]

    def supervise():
        if workers and workers[-1].poll() is not None:
            log = (folder / "output").read_text(errors="replace")
            assert library.crash and log.count(library.crash) == len(workers), output()
            print(f"{name}: the worker has crashed, and is started again")
            workers.append(programs.enter_context(started(library.worker, folder)))

    def goes_on():
        """Ten further requests succeed, or ten further jobs are sent and run."""
        last, began = max(noted("accepted"), default=0), time.monotonic()
        kind = "done" if library.worker else "accepted"

        def has_ten_more():
            supervise()
            return sum(n > last for n in noted(kind)) >= 10

        assert eventually(has_ten_more, WITHIN_S), output()
        return time.monotonic() - began

    with (
        cluster(nodes, settings={"preset": "redis"}, sentinel=True) as running,
        ExitStack() as programs,
    ):
        language, text = block_of(library.heading, running.sentinels)
        (folder / f"manual.{SUFFIXES[language]}").write_text(PREAMBLES.get(language, "") + text)
        running.partition("n1")
        assert eventually(lambda: names_nobody(running.sentinels[0]), WITHIN_S)
        client = programs.enter_context(started(library.client, folder))
        workers = []
        if library.worker:
            workers.append(programs.enter_context(started(library.worker, folder)))
        print(f"{name}: the first ten {goes_on():.1f} s after a start beside a cut-off n1")
        running.heal()
        goes_on()
        popped = set()
        for fault, amount in FAULTS.items():
            getattr(running, fault)(named := running.named_node(), *amount)
            first = last = max(noted("done"), default=0)
            if fault in SICK:
                assert eventually(
                    lambda sick=named: running.named_node() not in (sick, None), WITHIN_S
                )
                last = max(noted("done"), default=0)
            popped.update(range(first - library.pops, last + PREFETCHED + 1))
            moment = f"switch for the {fault}" if fault in SICK else fault
            print(f"{name}: ten more {goes_on():.1f} s after the {moment} of {named}")
            running.heal()
            goes_on()
        (folder / "enough").touch()
        assert client.wait(WITHIN_S) == 0, output()

        accepted = noted("accepted")
        with redis.from_url(running.redis_url) as direct:
            if not library.worker:
                assert all(direct.mget([f"{library.prefix}key:{n}" for n in accepted]))
            elif library.pops:
                assert eventually(lambda: max(accepted) in noted("done"), WITHIN_S), output()
                lost = sorted(accepted - noted("done"))
                print(f"{name}: {len(lost)} of {len(accepted)} jobs were lost: {lost}")
                assert popped.issuperset(lost) and len(lost) <= library.pops * len(FAULTS)
            else:
                # BullMQ looks for jobs whose lock has expired every 30 s.
                assert eventually(lambda: accepted <= noted("done"), 2 * WITHIN_S), output()
        print(f"{name}: {len(accepted)} accepted")
