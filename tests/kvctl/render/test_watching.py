"""`--watch`, without a cluster: what is drawn, round by round, and what is marked as new."""

from __future__ import annotations

import io

import pytest

from kvctl.cli import run
from kvctl.cli.line.running import Ctl, Shared
from kvctl.cli.line.watching import shown
from kvctl.cli.line.words import with_every
from kvctl.cli.nodes import status
from kvctl.client.errors import NoEndpoint
from kvctl.output import Table, View, table_lines


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def state(word: str) -> View:
    return View("x", {}, Table(("NODE", "STATE"), (("n1", word), ("n2", "up"))))


def watched(monkeypatch: pytest.MonkeyPatch, stdout: io.StringIO, *rounds: View | None) -> None:
    """Watch these rounds, None for one that fails, and press Ctrl-C."""
    monkeypatch.setattr("sys.stdout", stdout)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    left = iter(rounds)

    def make() -> View:
        view = next(left, KeyboardInterrupt)
        if view is KeyboardInterrupt:
            raise KeyboardInterrupt
        if view is None:
            raise NoEndpoint("no node answers")
        assert isinstance(view, View)
        return view

    with pytest.raises(KeyboardInterrupt):
        shown(Ctl(Shared()), make, True, "100ms")


def test_a_change_is_marked_and_a_failed_round_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    """The picture stays in place: the cell that changed is in reverse, for one round."""
    screen = Terminal()
    watched(monkeypatch, screen, state("up"), state("down"), None, state("down"))
    first, second, third, fourth = screen.getvalue().split("\x1b[H")[1:]
    assert "every 100ms" in first
    assert "\x1b[7m" not in first + third + fourth
    assert "\x1b[7mdown" in second
    assert "no node answers" in third
    assert "down" in third, "what was seen last stays on the screen"


def test_in_a_pipe_each_round_follows_the_last(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without anything that only a terminal understands."""
    pipe = io.StringIO()
    watched(monkeypatch, pipe, state("up"), state("down"))
    assert pipe.getvalue() == "n1\tup\nn2\tup\nn1\tdown\nn2\tup\n"


def test_watch_takes_a_time_or_none() -> None:
    """`--watch=5s` is short for `--watch --every 5s`. Values after `--` are left alone."""
    assert with_every(["status", "--watch"]) == ["status", "--watch"]
    assert with_every(["status", "--watch=5s"]) == ["status", "--watch", "--every", "5s"]
    assert with_every(["put", "k", "--", "--watch=5s"]) == ["put", "k", "--", "--watch=5s"]


def test_a_narrow_terminal_drops_the_columns_that_matter_least(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """In the order that the table says, and only as many as it must. `-o wide` has them all."""
    table = Table(
        ("NODE", "ADDRESS", "KEYS"), (("n1", "127.0.0.1:7001", "12"),), shed=("ADDRESS", "KEYS")
    )
    monkeypatch.setenv("NO_COLOR", "1")

    def header(columns: int, *, wide: bool = False) -> list[str]:
        monkeypatch.setenv("COLUMNS", str(columns))
        return table_lines(table, Terminal(), wide=wide)[0].split()

    assert header(80) == ["NODE", "ADDRESS", "KEYS"]
    assert header(20) == ["NODE", "KEYS"]
    assert header(6) == ["NODE"]
    assert header(6, wide=True) == ["NODE", "ADDRESS", "KEYS"]


def test_wait_says_what_it_waits_for(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Once, when it takes long."""
    problems = iter(["n2 keeps 3 hints", "n2 keeps 2 hints", ""])
    monkeypatch.setattr(status, "_unmet", lambda *_: next(problems))
    monkeypatch.setattr(status, "SILENT_S", 0.0)

    assert run(["wait", "hints-drained", "--connect", "127.0.0.1:1"]) == 0

    assert capsys.readouterr().err == "waiting: n2 keeps 3 hints\n"
