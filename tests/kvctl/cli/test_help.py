"""The pages of `kvctl help`: whole sentences, examples that work, and each command in a group."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Any

import pytest

from kvctl import cli
from kvctl.cli.line.examples import EXAMPLES
from kvctl.cli.line.tree import tree_of


@pytest.fixture(scope="module")
def tree() -> Any:
    """Every command."""
    return tree_of()


def commands(tree: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Each command that does something, with its words."""
    for name, command in tree.commands.items():
        words = f"{path} {name}".strip()
        if hasattr(command, "commands"):
            yield from commands(command, words)
        else:
            yield words, command


def test_every_command_has_two_examples_that_the_command_line_accepts(tree: Any) -> None:
    """They are read as if they had been typed, and not run."""
    for words, _ in commands(tree):
        lines = [line.strip() for line in EXAMPLES.get(words, "").strip().splitlines()]
        assert len(lines) >= 2, f"kvctl {words} has fewer than two examples"
        for line in lines:
            typed = shlex.split(line.replace("source <(", "").partition(")")[0], comments=True)
            typed = typed[: next((i for i, w in enumerate(typed) if w in "|>"), None)]
            assert typed[0] == "kvctl", line
            understood(tree, typed[1:], line)
            assert " ".join(typed[1:]).startswith(words), line


def understood(tree: Any, typed: list[str], line: str) -> None:
    """Read a command line down to its last word."""
    command, context = tree, None
    while command is not None:
        context = command.make_context(typed[0] if typed else "", [*typed], parent=context)
        rest = [*context._protected_args, *context.args]
        command = getattr(command, "commands", {}).get(rest[0]) if rest else None
        typed = rest[1:]
    assert not typed, line


def page(capsys: pytest.CaptureFixture[str], *argv: str) -> str:
    """What a command line prints."""
    assert cli.run([*argv]) == 0
    return capsys.readouterr().out


def test_no_summary_is_cut_and_pages_are_as_wide_as_the_terminal(
    tree: Any, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """At 60 columns sentences go on in the next line; at 120 they use the room."""
    for width in (60, 120):
        monkeypatch.setenv("COLUMNS", str(width))
        widest = 0
        for argv in (["-h"], ["fault", "-h"], ["help", "cluster"]):
            text = page(capsys, *argv)
            assert "..." not in text.replace("HOST:PORT,...", "")
            widest = max(widest, *map(len, text.splitlines()))
        assert width * 0.7 < widest <= width


def test_h_help_and_the_command_help_show_the_same_page(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Whatever fingers type first."""
    pages = [page(capsys, *argv.split()) for argv in ("put -h", "put --help", "help put")]
    assert pages[0] == pages[1] == pages[2]
    assert "[default: quorum]" in pages[0]
    assert "kvctl put cart:1 milk" in pages[0]
    assert "--connect" not in pages[0], "options of every command stand on the first page only"
    assert "--connect" in page(capsys, "-h")


def test_limits_are_said_in_words(tree: Any, capsys: pytest.CaptureFixture[str]) -> None:
    """Nobody has to find out what x is."""
    for words, _ in commands(tree):
        text = page(capsys, *words.split(), "-h")
        assert "x<" not in text and "x>" not in text, f"kvctl {words} -h"
    assert "1 to 99" in page(capsys, "up", "-h")


def test_kvctl_alone_shows_five_commands_and_the_help_begins_with_them(capsys) -> None:
    assert cli.run([]) == 2
    first = capsys.readouterr().err.rpartition("\n\n")[0]
    shown = [line.split()[1] for line in first.splitlines() if line.startswith("  kvctl")]
    assert shown == ["up", "put", "get", "dashboard", "down"]
    assert page(capsys, "--help").startswith(first)


@pytest.mark.parametrize("percent", ["0", "101", "half"])
def test_a_wrong_budget_names_its_help(kvctl, percent) -> None:
    ran = kvctl("cluster", "budget", percent)
    assert ran.code == 2
    assert "from 1 to 100" in ran.errors and "kvctl cluster budget -h" in ran.errors
