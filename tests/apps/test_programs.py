"""Each program runs against n1 on a whole cluster, and again with n2 killed in the middle.
Consumers of queues and messages use n3.
"""

from __future__ import annotations

import re
import secrets
import shutil
import socket
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path

import pytest
import redis

from tests.apps import python_apps
from tests.apps.programs import HEAD, HERE, PROGRAMS, Program, table
from tests.conftest import eventually
from tests.suites.servers import HOST, three_nodes

RUNNERS = {"js": "node", "php": "php", "rb": "ruby"}
PAGE = Path(__file__).parents[2] / "docs/internals/suites.md"


def run(program: Program, site: python_apps.Site) -> None:
    """Programs in other languages print `middle`, wait for a line, and print `done` in the end."""
    if program.language == "py":
        getattr(python_apps, program.name)(site)
        return
    runner = RUNNERS[program.language]
    if shutil.which(runner) is None:
        pytest.skip(f"{runner} is not installed")
    words = [
        runner,
        HERE / f"apps.{program.language}",
        program.name,
        site.door,
        str(site.port),
        site.key,
        str(site.other_port),
    ]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(words, stderr=errors, **pipes) as process,
    ):
        try:
            if (said := process.stdout.readline()) == b"middle\n":
                site.middle()
                said = process.communicate(b"\n")[0]
        finally:
            process.kill()
        errors.seek(0)
        assert said == b"done\n", (said + errors.read()).decode()


@contextmanager
def subscribers(ports: list[int], channel: str):
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection((HOST, p), 60)) for p in ports]
        for each in sockets:
            each.sendall(f"SUBSCRIBE {channel}\r\n".encode())
            each.recv(1_000)
        yield sockets


def reaches_subscribers(publisher: redis.Redis, ports: list[int]) -> bool:
    channel = secrets.token_hex(4)
    with subscribers(ports, channel) as sockets:
        counted = publisher.pubsub_numsub(channel)[0][1] == len(ports)
        return counted and publisher.publish(channel, "") and all(s.recv(1_000) for s in sockets)


@contextmanager
def subscribers_disconnected(ports: list[int]):
    """Ends once these nodes have sent their subscribers away. A program must work on after that."""
    with subscribers(ports, "gap") as sockets:
        yield
        assert [each.recv(1_000) for each in sockets] == [b""] * len(ports)
    with subscribers(ports, "gap"):
        pass  # confirmed, so the nodes no longer count each other's old subscriptions


def cases():
    """Each kill costs a restart, so only one program of each kind and port has it without `TEST_ALL`."""
    killed = {(program.kind, program.door): program for program in PROGRAMS}.values()
    for program in PROGRAMS:
        name = f"{program.language}-{program.name}-{program.door}"
        yield pytest.param(program, False, id=f"{name}-whole")
        marks = () if program in killed else pytest.mark.slow
        yield pytest.param(program, True, id=f"{name}-killed", marks=marks)


@pytest.mark.parametrize(("program", "kills"), [*cases()])
def test_a_program_runs_as_its_docs_show(nodes, program, kills) -> None:
    reached = []
    ports = nodes.ports(program.door)[::2]
    listens = program.kind in ("queue", "pub/sub")
    if listens:
        # The return of n2 after the last test disconnects subscribers, too.
        with redis.Redis(HOST, nodes.ports("redis")[1]) as n2:
            assert eventually(lambda: reaches_subscribers(n2, ports))

    def middle() -> None:
        if kills:
            with subscribers_disconnected(ports) if listens else nullcontext():
                nodes.do("fault kill n2 --yes")
        reached.append(True)

    site = python_apps.Site(program.door, HOST, ports[0], secrets.token_hex(4), middle, ports[1])
    try:
        run(program, site)
    finally:
        if kills and reached:
            nodes.do("fault restart n2")
    assert reached == [True]


def test_django_redis_sets_and_deletes_ten_thousand_keys_at_once() -> None:
    """On a cluster of its own: the tombstones would slow the scans of the other programs."""
    from django.conf import settings
    from django_redis.cache import RedisCache

    if not settings.configured:
        settings.configure()
    with three_nodes() as nodes:
        cache = RedisCache(f"redis://{HOST}:{nodes.ports('redis')[0]}/1?socket_timeout=60", {})
        cache.set_many({f"page_{number}": number for number in range(10_000)}, 600)
        assert cache.get("page_9999") == 9999
        assert cache.delete_pattern("page_*", itersize=1_000) == 10_000
        assert cache.get_many(["page_0", "page_9999"]) == {}


def test_the_docs_have_the_table_of_these_programs(request) -> None:
    """`make test-apps ARGS=--update` writes it."""
    text = PAGE.read_text()
    wanted = re.sub(re.escape(HEAD) + r"(\|.*\n)*", lambda _: table(), text)
    if request.config.getoption("--update"):
        PAGE.write_text(wanted)
    assert table() in PAGE.read_text()
    assert PAGE.read_text() == wanted
