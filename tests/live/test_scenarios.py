"""Scenarios on real processes: judged as in the simulator, planted bugs found there too, nothing
left behind.

The runs are short; `kvctl scenario run NAME --on cluster` runs the shipped ones.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

import kvnode
from kvctl.client.session import Session
from kvctl.local import processes
from kvctl.local.cluster import load
from kvctl.scenarios.live import LiveClients
from kvnode.protocol import messages as m
from kvnode.protocol.authors import TO_BE_NAMED, Name
from kvnode.protocol.types import NodeId
from kvnode.sim.judge.history import Fate
from kvnode.sim.world.clients import Call, Context
from tests.conftest import Kvctl, eventually
from tests.harness.cases import ALL, some
from tests.harness.kvctl.sessions import RING, owners, session
from tests.harness.kvctl.sessions import sent as said

CHAOS = """
about = "Some of everything, on three nodes"
nodes = 3
seconds = 7
quiet = 1
[workload]
rate = 150
clients = 12
keys = 12
timeout = "1s"
[[fault]]
at = "200ms"
kind = "kill"
node = "n1"
for = "1s"
[[fault]]
at = "1s"
kind = "partition"
from = "n2"
for = "1s"
[[fault]]
at = "2s"
kind = "full-disk"
node = "n3"
for = "800ms"
[[fault]]
at = "3s"
kind = "wipe"
node = "n1"
for = "500ms"
[[fault]]
at = "1s"
kind = "drop"
node = "n2"
peer = "n3"
amount = "30%"
for = "2s"
[[fault]]
at = "3500ms"
kind = "skew"
node = "n2"
amount = "-3s"
for = "2s"
[[fault]]
at = "4800ms"
kind = "pause"
node = "n3"
for = "700ms"
[[fault]]
at = "5700ms"
kind = "stop"
node = "n2"
for = "300ms"
"""

SPLIT = """
about = "One node here, two there"
nodes = 3
seconds = 2
quiet = 1
[workload]
rate = 150
keys = 8
timeout = "500ms"
mode = "{mode}"
gets = 40
puts = 60
deletes = 0
scans = 0
[[fault]]
at = "300ms"
kind = "partition"
from = "n1"
for = "1700ms"
"""
"""The split lasts as long as the load, because a later write of a key can hide that one was lost."""

BUGS = {
    "the later record wins": (
        "core/values/versions.py",
        "    if len(mine) == len(theirs) == 1:\n        return _merge_single(mine, theirs)\n",
        "    return max(mine, theirs, key=lambda record: (record[-1].time, record[-1].actor))\n",
        "eventual",
        "lost",
    ),
    "one owner is enough for a quorum write": (
        "core/requests/rules.py",
        '    need, problem = _resolve(asked, mode, owners, "w")\n    if not problem and mode == QUORUM',
        '    need, problem = 1, ""\n    if not mode',
        "quorum",
        "other",
    ),
}
"""What -> the file, the text in it, what stands there instead, a mode that shows it, where a
verdict tells it."""


def kvctl(*words: str, **env: str) -> subprocess.CompletedProcess[str]:
    """The command, in a process of its own; not run here, where Python would take the package
    from.
    """
    command = [sys.executable, "-m", "kvctl", *words]
    return subprocess.run(
        command,
        env=os.environ | env,
        cwd=tempfile.gettempdir(),
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )


def of(directory: Path) -> list[psutil.Process]:
    """The processes that were told of a directory."""
    return [
        p
        for p in psutil.process_iter(["cmdline"])
        if str(directory) in " ".join(p.info["cmdline"] or ())
    ]


def test_a_real_cluster_is_broken_as_a_simulated_one_is_and_keeps_its_promises(
    tmp_path: Path,
) -> None:
    """The same file in both worlds: the same faults, all of them done; a pass; no process and no
    file left.
    """
    path = tmp_path / "chaos.toml"
    path.write_text(CHAOS)
    home = tmp_path / "tmp"
    home.mkdir()

    told = {}
    for on in ("sim", "cluster"):
        ran = kvctl(
            "scenario", "run", str(path), "--on", on, "--seed", "5", "-o", "json", TMPDIR=str(home)
        )
        assert ran.returncode == 0, ran.stdout + ran.stderr
        told[on] = json.loads(ran.stdout)

    real, simulated = told["cluster"], told["sim"]
    assert real.keys() == simulated.keys()
    assert real["faults"] == simulated["faults"]
    assert sum(real["faults"].values()) == 8
    assert real["acked"] == real["survivors"] > 50
    assert (real["verdict"], real["on"], real["trace_hash"], real["linearizable"]) == (
        "pass",
        "cluster",
        None,
        None,
    )
    assert not of(home)
    assert not list(home.iterdir())


@pytest.mark.parametrize("bug", BUGS)
def test_each_bug_can_be_planted(bug: str) -> None:
    file, text, *_ = BUGS[bug]
    assert (Path(kvnode.__file__).parent / file).read_text().count(text) == 1


@pytest.fixture(params=some(BUGS, "the later record wins"))
def patched(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[str, str, Path]]:
    """A mode that shows a bug, where it shows, and a copy of kvnode that has it."""
    file, text, instead, mode, where = BUGS[request.param]
    copy = tmp_path / "patched"
    shutil.copytree(Path(kvnode.__file__).parent, copy / "kvnode")  # with its bytecode
    source = (copy / "kvnode" / file).read_text()
    assert source.count(text) == 1
    (copy / "kvnode" / file).write_text(source.replace(text, instead))
    return mode, where, copy  # type: ignore[return-value]


def test_a_planted_bug_turns_both_worlds_red_and_the_printed_command_shows_it_again(
    patched: tuple[str, str, Path], tmp_path: Path
) -> None:
    """Nodes are run from a copy of the package with one line changed; the checker is the same."""
    mode, where, copy = patched
    path = tmp_path / "split.toml"
    path.write_text(SPLIT.format(mode=mode))
    env = {"PYTHONPATH": str(copy), "TMPDIR": str(tmp_path)}

    for on in ("sim", "cluster"):
        ran = kvctl("scenario", "run", str(path), "--on", on, "-o", "json", **env)
        assert ran.returncode == 1, ran.stdout + ran.stderr
        told = json.loads(ran.stdout)
        assert told["verdict"] == "fail"
        assert told[where], told
        assert told["replay"] in ran.stderr

        assert told["replay"].endswith(f"--on {on}")
        if on == "cluster" and (where == "other" or not ALL):
            break  # once is enough: it takes seconds
        again = kvctl(*shlex.split(told["replay"])[1:], "-o", "json", **env)
        assert again.returncode == 1
        assert json.loads(again.stdout)[where]
    left = next(
        Path(line.split()[-1]) for line in ran.stderr.splitlines() if "data and logs are in" in line
    )
    assert {"n1", "n2", "n3"} <= {entry.name for entry in left.iterdir()}, (
        "a failing run keeps what it leaves"
    )
    assert not of(left)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_however_a_run_ends_its_nodes_end(tmp_path: Path, number: signal.Signals) -> None:
    """Ctrl-C exits 130 once all is gone; after a SIGKILL the warden does it."""
    path, home = tmp_path / "chaos.toml", tmp_path / "tmp"
    path.write_text(CHAOS)
    home.mkdir()
    command = [sys.executable, "-m", "kvctl", "scenario", "run", str(path), "--on", "cluster"]
    # Whoever runs the tests in the background may have them ignore Ctrl-C.
    heed = partial(signal.signal, signal.SIGINT, signal.SIG_DFL)
    run = subprocess.Popen(
        command, env=os.environ | {"TMPDIR": str(home)}, stderr=subprocess.DEVNULL, preexec_fn=heed
    )
    try:
        soon(lambda: len([p for p in of(home) if "kvnode" in p.cmdline()]) == 3, "three nodes")
        run.send_signal(number)
        assert run.wait(30) == (130 if number == signal.SIGINT else -signal.SIGKILL)
        soon(lambda: not of(home) and not list(home.iterdir()), "nothing is left")
    finally:
        run.kill()
        run.wait()


def soon(true: object, what: str, within_s: float = 20.0) -> None:
    """Until this holds."""
    assert eventually(lambda: ask(true), within_s), f"never: {what}"


def ask(true: object) -> bool:
    """Whether it holds; a process that has just gone is asked again."""
    try:
        return bool(true())  # type: ignore[operator]
    except psutil.Error:
        return False


# ---- on a cluster of `kvctl up` ----------------------------------------------------------------


def test_a_cluster_of_ones_own_is_broken_only_if_told_to_and_healed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`--name` wants `--yes`; what was there stays, the faults are over; what does not fit is
    refused.
    """
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    own = Kvctl(tmp_path)
    path = tmp_path / "split.toml"
    path.write_text(
        SPLIT.format(mode="eventual")
        + '[[fault]]\nat = "900ms"\nkind = "kill"\nnode = "n2"\nfor = "1s"\n'
    )
    run = ("scenario", "run", str(path), "--on", "cluster", "--name", "mine")
    own.up(3, "--name", "mine", "-q", "16")
    cluster = load("mine")
    try:
        assert own("put", "before", "it").code == 0
        assert own(*run).code == 8
        assert own(*run, "--dry-run").code == 0
        assert (
            own("scenario", "run", "bridge", "--on", "cluster", "--name", "mine", "--yes").code == 9
        )

        ran = own(*run, "--yes", "-o", "json")

        assert ran.code == 0, ran.text + ran.errors
        assert json.loads(ran.text)["faults"] == {"kill": 1, "partition": 1}
        assert json.loads(own("fault", "ls", "-o", "json").text)["faults"] == []
        assert cluster.running() == ["n1", "n2", "n3"]
        assert own("get", "before").text == "it\n"
    finally:
        cluster.end_all()
    assert not any(
        processes.alive(p) for p in [cluster.process(n.name) for n in cluster.spec.nodes] if p
    )


# ---- the history -------------------------------------------------------------------------------


def live(made: Session) -> tuple[LiveClients, list[int]]:
    """Clients on a session that nobody carries anything for, and their clock."""
    clock = [10_000]
    addresses = {str(member.id): member.address for member in RING.members}
    pump = SimpleNamespace(session=made)
    return LiveClients(pump, addresses, lambda: clock[0], lambda _: made.author), clock  # type: ignore[arg-type]


def test_a_put_that_the_session_tried_twice_is_one_write_in_the_history() -> None:
    """By its name the checker knows the versions of both attempts."""
    made = session()
    clients, clock = live(made)
    done: list[Call] = []
    ask = m.Put(
        rid=clients.next_number(),
        key=b"k",
        value=b"v",
        w=0,
        mode=0,
        timeout_ms=2_000,
        author=TO_BE_NAMED,
    )
    call = clients.call(b"c1", NodeId(""), ask)
    call.on_done = done.append
    address, first = said(made)

    made.lost(address)  # its answer will not come
    other, again = said(made)
    assert isinstance(again, m.Put)
    clock[0] = 10_500
    made.receive(
        other, [m.Written(rid=again.rid, epoch=1, acked=2, w=2, actor=7, time=70, past={})]
    )

    assert other != address
    assert done == clients.calls == [call]
    (op,) = call.ops()
    assert (op.outcome, op.invoked, op.ended, op.dot) == (Fate.OK, 10_000, 10_500, (7, 70))
    assert op.name == Name(made.author.id, first.number) == Name(again.author, again.number)
    assert clients.waiting == 0
    assert call.context.saw == {(7, 70)}


def test_a_pinned_operation_goes_to_its_node_and_no_other() -> None:
    """A side of a partition is a place: whoever asks there must not be answered elsewhere."""
    made = session()
    clients, _ = live(made)
    stranger = next(member for member in RING.members if member.address not in owners(b"k"))
    call = clients.call(
        b"c1",
        stranger.id,
        m.Get(rid=clients.next_number(), key=b"k", r=0, mode=0, timeout_ms=2_000),
    )
    address, _ = said(made)

    made.lost(address, used=False)

    assert address == stranger.address
    assert call.done()
    assert isinstance(call.result, m.Failed)
    assert not call.result.maybe_applied
    assert call.ops() == []


def test_what_was_refused_is_known_not_to_be_done() -> None:
    """And what was refused after it may have been done is not."""
    made = session()
    clients, _ = live(made)
    for maybe, outcome in ((False, Fate.FAILED), (True, Fate.UNKNOWN)):
        token = Context(b"", frozenset())
        call = clients.call(
            b"c1",
            NodeId("n1"),
            m.Put(
                rid=clients.next_number(),
                key=b"k",
                value=b"v",
                w=0,
                mode=1,
                timeout_ms=2_000,
                context=token.token,
            ),
        )
        address, ask = said(made)
        made.receive(
            address, [m.Failed(ask.rid, 1, m.Error.INDETERMINATE, "no", maybe_applied=maybe)]
        )
        assert [op.outcome for op in call.ops()] == [outcome]
