"""Tab: what bash, zsh and fish are offered, without a cluster. The shells themselves are asked where
they are installed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kvctl.cli.line.completion import SCRIPTS, answer
from kvctl.cli.line.slots import slot_of
from kvctl.cli.line.tree import tree_of

CLUSTER = """{"name": "local", "nodes": [{"name": "n1", "address": "127.0.0.1:1"},
 {"name": "n2", "address": "127.0.0.1:2"}, {"name": "n3", "address": "127.0.0.1:3"}], "n": 3, "q": 16}"""


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A stopped cluster of three nodes, and a context."""
    folder = tmp_path / "clusters" / "local"
    folder.mkdir(parents=True)
    (folder / "cluster.json").write_text(CLUSTER)
    (tmp_path / "config.toml").write_text('[contexts.prod]\nconnect = "10.0.0.1:7001"\n')
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    for name in ("KVCTL_CONNECT", "KVCTL_OUTPUT", "KVCTL_TIMEOUT"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("fault kill ", "n1 n2 n3"),
        ("fault partition n1,", "n1,n2 n1,n3"),
        ("get k --via n", "n1 n2 n3"),
        ("get -o ", "table wide json jsonl yaml tsv csv name"),
        ("-o j", "json jsonl"),
        ("get --mode=s", "--mode=strong"),
        ("get -r ", "one quorum all"),
        ("wait ", "ring-ready hints-drained converged"),
        ("config use ", "prod"),
        ("config set ", "connect output timeout key"),
        ("down --name ", "local"),
        ("simulate --profile ", "calm rough hostile"),
        ("scenario run every", "everything"),
        ("demo hi", "hints"),
        ("help fau", "fault"),
        ("fault sl", "slow-disk"),
        ("get --ra", "--raw"),
        ("completion ", "bash zsh fish"),
        ("import ", ":files"),
        ("put k --file ", ":files"),
        ("put k ", ""),
        ("get ", ""),
        ("nonsense ", ""),
        ("ring show ", ""),
    ],
)
def test_tab_offers_what_may_stand_there(home: Path, line: str, offered: str) -> None:
    """And never the files of the directory where no file is wanted."""
    assert [word.partition("\t")[0] for word in answer("fish", f"kvctl {line}")] == offered.split()


def test_bash_gets_only_what_follows_a_character_at_which_it_breaks(home: Path) -> None:
    """It would otherwise write the beginning of the word twice."""
    assert answer("bash", "kvctl fault delay n1>") == ["n2", "n3"]
    assert answer("bash", "kvctl fault delay 'n1>") == ["n1>n2", "n1>n3"]
    assert answer("bash", "kvctl get --mode=e") == ["eventual"]


def test_an_option_and_its_value_do_not_shift_the_arguments(home: Path) -> None:
    """The third word may be the first argument."""
    tree = tree_of()
    for words in (["put"], ["put", "-w", "2"], ["-o", "json", "put", "--if-absent"], ["put", "--"]):
        slot = slot_of(tree, words, "")
        assert slot is not None
        assert (slot.path, slot.param.name) == ("put", "key")
    assert slot_of(tree, ["put", "a", "b"], "") is None


def test_bash_completes(home: Path) -> None:
    """The script, as bash runs it."""
    assert in_bash("kvctl fault kill ") == ["n1", "n2", "n3"]
    assert in_bash("kvctl config u") == ["use"]
    assert in_bash("kvctl put k ") == []


def in_bash(line: str) -> list[str]:
    """What bash would offer for this line."""
    told = "COMP_LINE=$1 COMP_POINT=${#1}; _kvctl kvctl; printf '%s\\n' \"${COMPREPLY[@]}\""
    return in_a_shell("bash", f"{SCRIPTS['bash']}\n{told}", line)


def in_a_shell(shell: str, script: str, line: str) -> list[str]:
    """The lines that a script prints. `kvctl` is this one."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        [shell, "-c", script, shell, line],
        env={**os.environ, "PATH": path},
        capture_output=True,
        check=True,
        text=True,
        timeout=60,
    )
    assert done.stderr == ""
    return done.stdout.split()


@pytest.mark.skipif(shutil.which("fish") is None, reason="fish is not installed")
def test_fish_completes(home: Path) -> None:
    """The script, as fish runs it."""
    script = f"{SCRIPTS['fish']}\ncomplete -C 'kvctl fault kill '"
    assert in_a_shell("fish", script, "")[::2] == ["n1", "n2", "n3"]


@pytest.mark.skipif(shutil.which("zsh") is None, reason="zsh is not installed")
def test_zsh_completes(home: Path) -> None:
    """The function of the script, with what zsh hands to a completion."""
    stubs = "compdef() { }; _describe() { print -l -- ${(P)3} }; _files() { print files }"
    script = f"{stubs}\n{SCRIPTS['zsh']}\nwords=(kvctl fault kill '') CURRENT=4 PREFIX=''; _kvctl"
    assert [line.partition(":")[0] for line in in_a_shell("zsh", script, "")] == ["n1", "n2", "n3"]
