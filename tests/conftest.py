"""Fixtures of the command line: real clusters by the real `kvctl up`, in homes of their own.

Whatever a test leaves running is ended at the end of its module, and once more at the end of the
session: only processes that are recorded in these homes, by pid and start time.
"""

from __future__ import annotations

import gc
import json
import os
import signal
from collections import Counter
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pytest
from hypothesis import HealthCheck, Phase, settings

from kvctl.local import processes
from kvctl.local.spec import DOOR_PORTS
from kvnode.sim.world import machine
from tools.live.procs import RESERVED, SPARE, free_ports
from tools.live.warm import warm
from tools.live.watching import eventually as eventually

COMMAND_S = 60
HOMES: list[Path] = []
collect_ignore = ["apps", "hosts", "peers", "ops", "kube", "moves", "workloads", "failover"]
"""Those tests need root or further programs, and have targets of their own."""
LONG_FOLDERS = ("live", "console", "sim", "kvctl", "shell", "tests")

# A job that a shell runs in the background has Ctrl-C ignored, and one under nohup SIGHUP. So would all
# that the tests start.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, signal.SIG_DFL)

# Tests make many objects and few circles. By itself Python looks for circles after 700 new objects.
# Older objects are looked at between tests only: that takes long enough to break a deadline.
gc.set_threshold(50_000, 1_000_000)

# It costs a quarter more to check the invariants after every simulated turn.
if os.environ.get("TEST_ALL"):
    machine.CHECKED_EACH = 1

# A law holds on a busy machine, too.
settings.register_profile(
    "patient", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile(
    "fuzz", settings.get_profile("patient"), derandomize=False, max_examples=20_000
)
settings.register_profile(
    "unshrunk",
    settings.get_profile("patient"),
    phases=(Phase.explicit, Phase.generate, Phase.target),
)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "patient"))


class Ran(NamedTuple):
    """A command that has run."""

    code: int
    out: bytes
    err: bytes

    @property
    def text(self) -> str:
        """Its stdout."""
        return self.out.decode("utf-8", "surrogateescape")

    @property
    def errors(self) -> str:
        """Its stderr."""
        return self.err.decode("utf-8", "surrogateescape")

    @property
    def json(self) -> Any:
        """Its stdout, which is one JSON value."""
        return json.loads(self.out)

    @property
    def error(self) -> Any:
        """The error object on its stderr, which is the last line there."""
        return json.loads(self.err.splitlines()[-1])


class Kvctl:
    """`kvctl` with a home of its own."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self._forked = False
        HOMES.append(home)
        hidden = ("KVCTL_", "NO_COLOR", "FORCE_COLOR")
        self.env = {k: v for k, v in os.environ.items() if not k.startswith(hidden)} | {
            "KVCTL_HOME": str(home)
        }

    def __call__(self, *args: str | bytes, stdin: bytes = b"", **env: str) -> Ran:
        """Run it as a process."""
        words = [os.fsdecode(word) for word in args]
        forks = self._forked and words[:1] in (["up"], ["node"], ["fault"])
        return Ran(*warm().run(words, self.env | env, stdin, COMMAND_S, forks_nodes=forks))

    def up(self, nodes: int = 3, *flags: str, forked: bool = True, first: int = 0) -> Ran:
        """A cluster on ports that nobody else gets, with some to spare for nodes that are added.
        Unless its nodes are `forked`, kvctl starts them in its own way, now and later. `first` is the
        first of ports that the test has reserved.
        """
        self._forked = forked
        fronts = "--fronts" in flags
        beside = DOOR_PORTS if fronts else ()
        first = first or free_ports(nodes + SPARE, in_a_row=True, beside=beside)[0]
        doors = () if fronts else ("--no-fronts",)
        ran = self("up", "--nodes", str(nodes), "--base-port", str(first), *doors, *flags)
        assert ran.code == 0, ran.errors
        return ran

    def end(self) -> None:
        """End every process recorded in this home, and nothing else."""
        for record in (*self.home.glob("clusters/*/*/pid.json"),):
            processes.kill(msgspec.json.decode(record.read_bytes(), type=processes.Process))
        for log in self.home.glob("clusters/*/faults.json"):
            for fault in json.loads(log.read_bytes())["faults"]:
                if fault["timer"] is not None:
                    processes.kill(processes.Process(**fault["timer"]))


@pytest.fixture(scope="module", autouse=True)
def release_ports() -> Iterator[None]:
    """Give up the ports that a module has reserved. Each takes a descriptor, and `select` fails above 1,023."""
    kept = len(RESERVED)
    yield
    while len(RESERVED) > kept:
        RESERVED.pop().close()


@pytest.fixture
def kvctl(tmp_path: Path) -> Iterator[Kvctl]:
    """`kvctl` with an empty home."""
    shell = Kvctl(tmp_path / "home")
    yield shell
    shell.end()


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kvctl]:
    """A cluster of three nodes for a whole module: each key lives on all of them."""
    shell = Kvctl(tmp_path_factory.mktemp("three") / "home")
    try:
        shell.up(3)
        yield shell
    finally:
        shell.end()


def pytest_addoption(parser: pytest.Parser) -> None:
    """`--update` writes down what the nodes say today (`tests/core/test_transcripts.py`)."""
    parser.addoption("--update", action="store_true", help="rewrite the transcripts")


def folder_of(path: Path) -> str:
    """The folder right below `tests` in which a file is, or `tests` itself."""
    *folders, _ = path.relative_to(Path(__file__).parent).parts
    return folders[0] if folders else "tests"


def mix(items: list[pytest.Item]) -> None:
    """Order the files for several workers. The long folders give a file each in turn, so that tests
    which wait run beside tests which compute. Short files come last, and all workers end together.
    """
    files = dict.fromkeys(item.path for item in items)
    turns = {
        path: turn
        for folder in LONG_FOLDERS
        for turn, path in enumerate(path for path in files if folder_of(path) == folder)
    }
    items.sort(key=lambda item: turns.get(item.path, len(files)))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave the long runs to `make test-all`, but for those that are asked for by name."""
    if hasattr(config, "workerinput"):
        mix(items)
    if config.getoption("slow", False):  # `tests/harness/share.py` chooses
        return
    if os.environ.get("TEST_ALL") or any("::" in word for word in config.args):
        return
    long = [item for item in items if item.get_closest_marker("slow")]
    items[:] = [item for item in items if not item.get_closest_marker("slow")]
    config.hook.pytest_deselected(items=long)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test of words where those are replaced. Collect garbage about as often as Python would."""
    if os.environ.get("KV_REWORD") and item.get_closest_marker("wording"):
        pytest.skip("the sentences are reworded")
    _, young, middle = gc.get_count()
    if young >= 10:
        gc.collect(2 if middle >= 10 else 1)


def pytest_collection_finish() -> None:
    """Modules and tests live to the end, so the garbage collector need not look at them again."""
    gc.freeze()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """In CI, name the files that took longest."""
    if not os.environ.get("CI"):
        return
    seconds: Counter[str] = Counter()
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[report.nodeid.partition("::")[0]] += report.duration
    for path, took in seconds.most_common(10):
        terminalreporter.write_line(f"{took:6.0f} s  {path}")


def pytest_sessionfinish() -> None:
    """Should a fixture not have come to its end: the same, for all homes."""
    for home in tuple(HOMES):
        Kvctl(home).end()
    # Pytest runs five full collections after a worker has reported its end, and xdist interrupts a
    # worker that needs over 5 s to exit. So collect now, and leave them nothing to look at.
    gc.collect()
    gc.freeze()


@pytest.fixture
def locks_only(monkeypatch):
    """Simulated transactions take locks, as where their keys have different owners."""
    monkeypatch.setattr("kvnode.config.STAGING_KEYS_MAX", 0)
