"""`kvctl lock` runs a command as a shell would, and ends it before the lock can pass on."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress

import psutil
import pytest

from kvctl import Client
from kvnode.protocol import causes
from tests.conftest import eventually
from tests.harness.kvctl.terminal import Terminal

KVCTL = (sys.executable, "-m", "kvctl")
STUBBORN = "trap 'echo term' TERM; (trap '' TERM; exec sleep 600) & echo $!; while :; do wait; done"

IN_OWN_GROUP = "timeout 600 sh -c 'trap \"\" TERM; echo $$; exec sleep 600'"
"""`timeout` makes a process group of its own."""
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")


@pytest.fixture(scope="module")
def kv(three):
    with Client(three("status", "-o", "json").json["nodes"][0]["address"], timeout=20) as client:
        yield client


@pytest.fixture
def holding(three):
    """Starts `kvctl lock` with a script, and returns it with the script's first line."""
    started = []

    def start(key: str, script: str, *flags: str):
        words = [*KVCTL, "lock", key, "--json", *flags, "--", "sh", "-c", script]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = psutil.Popen(words, env=three.env, stdin=subprocess.DEVNULL, **pipes)
        started.append(process)
        line = process.stdout.readline()
        started.extend(process.children(recursive=True))
        return process, line

    yield start
    for process in started:
        with suppress(psutil.NoSuchProcess):
            process.kill()


def runs(pid: bytes) -> bool:
    with suppress(psutil.NoSuchProcess):
        return psutil.Process(int(pid)).status() != psutil.STATUS_ZOMBIE
    return False


def watchdog_of(process):
    return next(child for child in process.children() if "watch" in child.cmdline())


def test_the_command_gets_stdin_and_a_token_and_gives_its_exit_code(three, kv) -> None:
    script = 'cat; echo " $KVCTL_LOCK_TOKEN $1"; exit 42'
    words = "lock", "job", "--", "sh", "-c", script, "sh", "--json"
    first, second = three(*words, stdin=b"in"), three(*words, stdin=b"in")

    assert (first.code, first.err, first.out.split()[::2]) == (42, b"", [b"in", b"--json"])
    assert 0 < int(first.out.split()[1]) < int(second.out.split()[1])
    assert three("lock", "job", "--", "sh", "-c", "kill -PIPE $$").code == 141
    assert not kv.exists("job")


def test_nothing_runs_without_the_lock_or_a_proper_command(three, kv, tmp_path) -> None:
    mark = tmp_path / "ran"
    with kv.lock("held"):
        ran = three("lock", "held", "--wait", "0", "--json", "--", "touch", str(mark))
    assert (ran.code, ran.error["cause"]) == (7, causes.LOCK_HELD)
    assert three("lock", "free", "touch", str(mark)).code == 2
    assert three("lock", "free", "--", f"touch {mark}").code == 127
    assert three("lock", "free", "--", __file__).code == 126
    assert not mark.exists()


def test_signals_are_passed_on_and_the_lock_waits_for_the_group(holding, kv, tmp_path) -> None:
    os.mkfifo(gate := tmp_path / "gate")
    script = f"trap 'exit 3' TERM; (trap '' TERM; echo; read _ < {gate}) & wait"
    process, _ = holding("signalled", script)

    process.terminate()
    assert process.stderr.readline() and kv.exists("signalled")
    gate.write_text("\n")

    assert process.wait(30) == 3 and not kv.exists("signalled")


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_the_group_is_gone_before_the_lock_passes_on(holding, kv, number) -> None:
    process, grandchild = holding("guarded", STUBBORN, "--ttl", "4s")
    process.send_signal(number)

    with kv.lock("guarded"):
        assert not runs(grandchild)
        assert process.stdout.readline() == b"term\n"
        if number == signal.SIGSTOP:
            process.resume()
            errors = process.communicate(timeout=30)[1].splitlines()
            assert (process.returncode, json.loads(errors[-1])["cause"]) == (7, causes.LEASE_ENDED)


@on_linux
@pytest.mark.parametrize("is_orphan", [False, True])
def test_a_group_that_the_command_has_made_is_guarded_too(holding, kv, is_orphan) -> None:
    process, grandchild = holding("nested", f"{IN_OWN_GROUP}; true", "--ttl", "4s")
    if is_orphan:
        process.terminate()
        assert b"background processes" in process.stderr.readline() and kv.exists("nested")
    process.kill()

    with kv.lock("nested"):
        assert not runs(grandchild)


def test_a_dead_watchdog_is_replaced_and_a_broken_lock_ends_the_command(holding, kv) -> None:
    process, _ = holding("broken", "trap 'echo term; exit' TERM; echo; sleep 600 & wait", "--ttl=6")
    watchdog = watchdog_of(process)
    watchdog.kill()
    assert eventually(lambda: not watchdog.is_running())

    kv.delete("broken")

    out, errors = process.communicate(timeout=30)
    assert (process.returncode, out) == (7, b"term\n")
    assert json.loads(errors.splitlines()[-1])["cause"] == causes.LOCK_REMOVED


@pytest.mark.parametrize("pipe", ["", " | cat"])
def test_the_command_has_the_terminal_also_after_ctrl_z(three, pipe) -> None:
    script = "read a; echo got-$a; read b; echo got-$b; read c"
    with Terminal(["bash", "--norc", "-i"], three.env | {"PS1": "ready>"}) as terminal:
        terminal.until("ready>")
        terminal.type(f"{' '.join(KVCTL)} lock tty --ttl 1m -- sh -c '{script}'{pipe}\none\n")
        terminal.until("got-one")
        terminal.type("\x1a")
        terminal.until("Stopped(?s:.*)ready>")
        terminal.type("fg\ntwo\n")
        terminal.until("got-two")
        terminal.type("\x03")
        terminal.until("ready>")
        terminal.type("echo code-${PIPESTATUS[0]}\n")
        terminal.until("code-(130|0)" if pipe else "code-130")
    assert three("exists", "tty").code == 5
