"""Ctrl-C, SIGTERM and SIGKILL: long commands end at once, and nothing that they started outlives
them."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import termios
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from tests.conftest import Kvctl, eventually
from tests.harness.cases import later
from tests.harness.kvctl.terminal import Terminal

SOON_S = 6.0
"""It takes two seconds at most, on a machine that has nothing else to do."""
SIMULATE = ("simulate", "--seed", "1..50", "--minutes", "600", "--jobs", "2")
SCENARIO = ("scenario", "run", "everything", "--on", "cluster")


@contextmanager
def started(kvctl: Kvctl, *args: str) -> Iterator[subprocess.Popen[bytes]]:
    """A command in a session of its own, as a terminal has it. Temporary files are in its home."""
    kvctl.home.mkdir(parents=True, exist_ok=True)
    with subprocess.Popen(
        [sys.executable, "-m", "kvctl", *args],
        env=kvctl.env | {"TMPDIR": str(kvctl.home)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def offspring(kvctl: Kvctl, process: subprocess.Popen[bytes]) -> set[psutil.Process]:
    """The children of a command, and the nodes of its temporary cluster."""
    found = set(psutil.Process(process.pid).children(recursive=True))
    for each in psutil.process_iter():
        try:
            if any(word.startswith(f"{kvctl.home}/kvctl-") for word in each.cmdline()):
                found.add(each)
        except psutil.Error:
            continue
    return found


def gone(processes: set[psutil.Process]) -> Callable[[], bool]:
    def runs(process: psutil.Process) -> bool:
        try:
            return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:  # it went between the two questions
            return False

    return lambda: not any(map(runs, processes))


COMMANDS = {"simulate": (SIMULATE, 2), "scenario": (SCENARIO, 4), "demo": (("demo", "quorum"), 5)}
"""Commands, and how many processes each starts."""


@pytest.mark.parametrize(
    ("command", "number"),
    [
        *((command, signal.SIGKILL) for command in COMMANDS),
        *(("simulate", signal.SIGINT), ("scenario", signal.SIGTERM), ("demo", signal.SIGINT)),
        *later(("simulate", signal.SIGTERM), ("scenario", signal.SIGINT), ("demo", signal.SIGTERM)),
    ],
)
def test_what_a_command_has_started_ends_with_it(
    kvctl: Kvctl, command: str, number: signal.Signals
) -> None:
    """Also if it is killed, and cannot do anything about it."""
    args, children = COMMANDS[command]
    with started(kvctl, *args) as process:
        assert eventually(lambda: len(offspring(kvctl, process)) >= children, 30)
        started_by_it = offspring(kvctl, process)

        if number == signal.SIGINT:  # a terminal sends it to all of them
            os.killpg(process.pid, number)
        else:
            process.send_signal(number)

        _, err = process.communicate(timeout=SOON_S)
        assert process.returncode == (-9 if number == signal.SIGKILL else 128 + number)
        assert b"Traceback" not in err
        assert eventually(gone(started_by_it), SOON_S)


def test_the_second_ctrl_c_ends_it_without_cleaning_up(kvctl: Kvctl) -> None:
    """Whoever presses it twice does not want to wait, and wants no traceback either."""
    with started(kvctl, *SIMULATE) as process:
        assert eventually(lambda: len(offspring(kvctl, process)) >= 2, 30)
        workers = offspring(kvctl, process)

        process.send_signal(signal.SIGINT)
        process.send_signal(signal.SIGINT)

        _, err = process.communicate(timeout=SOON_S)
        assert (process.returncode, err) == (130, b"")
        assert eventually(gone(workers), SOON_S)


def test_an_import_says_where_to_go_on(three: Kvctl) -> None:
    """Every line before that one is written."""
    with started(three, "import", "-") as process:
        assert process.stdin is not None
        for number in range(1100):
            process.stdin.write(b'{"key":"i:%d","value":"v"}\n' % number)
        process.stdin.flush()
        assert eventually(lambda: three("get", "i:512").code == 0, 30)

        process.send_signal(signal.SIGTERM)

        _, err = process.communicate(timeout=SOON_S)
        assert process.returncode == 143
        assert re.search(rb"to resume, run kvctl import - --from (513|1025)", err)


def test_a_bench_that_is_stopped_names_the_keys_that_it_leaves(three: Kvctl) -> None:
    """Deleting ten thousand keys would take longer than its user wants to wait."""
    with started(three, "bench") as process:
        assert eventually(lambda: three("scan", "bench:", "--limit", "1").text != "", 30)

        process.send_signal(signal.SIGINT)

        _, err = process.communicate(timeout=SOON_S)
        assert process.returncode == 130
        assert b"kept: kvctl delete --prefix bench:" in err


def test_a_bench_that_is_stopped_while_it_measures_names_them_too(three: Kvctl) -> None:
    command = [sys.executable, "-m", "kvctl", "bench", "--keys", "100", "--duration", "10m"]
    with Terminal(command, three.env) as terminal:
        terminal.until(r"\d+ done")

        terminal.type("\x03")

        terminal.until("OPS")
        terminal.until("kept: kvctl delete --prefix bench:")
        assert terminal.ended() == 130


EDITOR = """
import pathlib, signal, sys, tty
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
signal.signal(signal.SIGINT, getattr(signal, sys.argv[1]))
tty.setcbreak(0)
try:
    print("editing", flush=True)
    sys.stdin.read(1)
finally:
    pathlib.Path(sys.argv[2]).write_text("typed")
"""
"""An editor that ends at any key, saves when it ends, and leaves the terminal without echo. Its first
argument names what it does at Ctrl-C."""


@contextmanager
def editing(kvctl: Kvctl, folder: Path, at_ctrl_c: str) -> Iterator[Terminal]:
    """`kvctl edit` of the key `edited`, once the editor runs. Its file is in `folder`."""
    assert kvctl("put", "edited", "old").code == 0
    (folder / "editor.py").write_text(EDITOR)
    env = {"VISUAL": f"{sys.executable} {folder}/editor.py {at_ctrl_c}", "TMPDIR": str(folder)}
    with Terminal([sys.executable, "-m", "kvctl", "edit", "edited"], kvctl.env | env) as terminal:
        terminal.until("editing")
        yield terminal


def test_an_editor_may_use_ctrl_c(three: Kvctl, tmp_path: Path) -> None:
    with editing(three, tmp_path, "SIG_IGN") as terminal:
        terminal.type("\x03q")

        assert terminal.ended() == 0
    assert three("get", "edited").text.strip() == "typed"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_an_edit_that_is_stopped_names_the_text_and_leaves_the_terminal_usable(
    three: Kvctl, tmp_path: Path, number: signal.Signals
) -> None:
    with editing(three, tmp_path, "default_int_handler") as terminal:
        if number == signal.SIGINT:
            terminal.type("\x03")
        else:
            terminal.process.send_signal(number)

        draft = terminal.until(r"stopped: your text is in \S+\s").split()[-1]
        assert terminal.ended() == 128 + number
        assert terminal.modes[3] & termios.ECHO
    assert Path(draft).read_text() == "typed"
    assert three("get", "edited").text.strip() == "old"


SLOW_CLEANING = """
import signal, kvctl.cli, kvctl.cli.keys.get as get
def show_values(ctl, words):
    try:
        signal.raise_signal(signal.SIGINT)
    finally:
        print("ends in", signal.getitimer(signal.ITIMER_REAL)[0], "s", flush=True)
get.show_values = show_values
kvctl.cli.main()
"""
"""kvctl, whose `get` is interrupted and says how long it may clean up. 0 is no limit."""


@pytest.mark.parametrize("term", ["xterm", "dumb"])
def test_a_slow_clean_up_after_ctrl_c_does_not_end_the_shell(three: Kvctl, term: str) -> None:
    command = ["env", f"TERM={term}", sys.executable, "-c", SLOW_CLEANING, "shell"]
    with Terminal(command, three.env) as terminal:
        terminal.type("get k\n")

        assert terminal.until(r"ends in [\d.]+ s").endswith("ends in 0.0 s")


def test_a_script_has_a_limit_for_its_clean_up(three: Kvctl) -> None:
    command = [sys.executable, "-c", SLOW_CLEANING, "shell"]

    done = subprocess.run(command, env=three.env, input=b"get a\nget b\n", capture_output=True)

    assert done.returncode == 130
    assert re.fullmatch(rb"ends in (?!0\.0 )[\d.]+ s\n", done.stdout)


SLOW_END = """
import signal, sys, time
from kvctl.cli.line import signals
class Slow:
    def __del__(self, sleep=time.sleep):
        sleep(0.6)
slow, signals.CLEAN_S = Slow(), 0.3
signals.ending.listen()
try:
    signal.raise_signal(signal.SIGTERM)
except KeyboardInterrupt:
    sys.exit(signals.ending.exit)
"""


def test_the_exit_code_names_the_signal_even_if_python_is_slow_to_end() -> None:
    """Python drops its handlers before it frees its objects. The timer then ended it with SIGALRM."""
    assert subprocess.run([sys.executable, "-c", SLOW_END], check=False).returncode == 143


STRUCK = """
import signal, sys, kvctl.cli, kvctl.cli.dispatch
def strike(*_):
    signal.raise_signal(signal.SIGTERM)
def changing(error):
    try:
        strike()
    except KeyboardInterrupt:
        raise error
class Finalized:
    __del__ = strike
kvctl.cli.dispatch.run_plain = lambda *_: {}
kvctl.cli.main()
"""
"""kvctl with another command in the place of `get`."""


@pytest.mark.parametrize(
    ("command", "said"),
    [
        pytest.param("changing(RuntimeError())", "", id="another-error"),
        pytest.param("changing(OSError(5, 'gone', 'file'))", "kvctl: file: gone\n", id="system"),
        pytest.param("Finalized() and __import__('time').sleep(60)", "", id="finalizer"),
    ],
)
def test_the_exit_code_names_the_signal_whatever_becomes_of_the_interrupt(
    kvctl: Kvctl, command: str, said: str
) -> None:
    program = [sys.executable, "-c", STRUCK.format(command), "get", "k"]

    ran = subprocess.run(program, env=kvctl.env, capture_output=True, text=True, check=False)

    assert (ran.returncode, ran.stderr) == (128 + signal.SIGTERM, said)


def test_an_error_after_a_signal_leaves_a_report(kvctl: Kvctl) -> None:
    """It may be a bug in a clean-up."""
    command = STRUCK.format("changing(RuntimeError('in the clean-up'))")

    subprocess.run([sys.executable, "-c", command, "get", "k"], env=kvctl.env, check=False)

    (report,) = (kvctl.home / "reports").iterdir()
    assert "RuntimeError: in the clean-up" in report.read_text()
