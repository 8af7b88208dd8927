"""Flags from the command line, the environment and a file; the log; the modes of files."""

from __future__ import annotations

import json
import logging
import os
import signal
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvnode import config
from kvnode.shell import log as logs
from kvnode.shell.flags import FLAGS, BadFlag, Configured, command_line, configure, option
from tests.conftest import Kvctl, eventually
from tests.harness.live.nodes import Nodes

NEEDED = {"KVNODE_NAME": "n1", "KVNODE_LISTEN": "127.0.0.1:1"}


def configured(*words: str, **environment: str) -> Configured:
    return configure(command_line().parse_args(["run", *words]), NEEDED | environment)


def test_a_flag_goes_before_the_environment_and_that_before_the_file(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('rack = "file"\nweight = 2\nq = 32\ndata = "d"\nmax_pair_bytes = 77\n')
    found = configured("--rack", "flag", KVNODE_RACK="env", KVNODE_Q="64", KVNODE_CONFIG=str(file))
    sources = {one.name: (one.value, one.source) for one in found.sources}
    assert [sources[name] for name in ("rack", "q", "weight", "n", "max_pair_bytes")] == [
        ("flag", "flag"),
        (64, "env"),
        (2, "file"),
        (3, "default"),
        (77, "file"),
    ]
    assert (found.flags.data, found.settings.max_pair_bytes) == (tmp_path / "d", 77)


@pytest.mark.parametrize("name", sorted(FLAGS.keys() - {"config"}))
def test_every_flag_means_the_same_in_all_three_places(name: str, tmp_path: Path) -> None:
    default = FLAGS[name].default
    value = True if isinstance(default, bool) else 5 if isinstance(default, int) else "/x"
    file = tmp_path / "node.toml"
    file.write_text(f"{name} = {json.dumps(value)}")
    words = [option(name)] if value is True else [option(name), str(value)]
    variable = f"KVNODE_{name.upper()}"
    ways = (
        configured(*words),
        configured(**{variable: str(value)}),
        configured("--config", str(file), **{variable: ""}),
    )
    assert {getattr(way.flags, name) for way in ways} == {Path("/x") if default is None else value}


@pytest.mark.parametrize(
    ("text", "environment", "says"),
    [
        ("host-label = 'a'", {}, "did you mean `host_label`"),
        ("weight = 'two'", {}, "weight: Expected `int`"),
        ("config = 'other.toml'", {}, "unknown key `config`"),
        ("", {"KVNODE_WEIGHT": "two"}, "KVNODE_WEIGHT must be a 64-bit whole number"),
        ("", {"KVNODE_INSECURE_LISTEN": "maybe"}, "must be true or false"),
        ("", {"KVNODE_MAX_PAIR_BYTES": "0"}, "^max_pair_bytes must be 1"),
        ("", {"KVNODE_NAME": ""}, "--name is required"),
    ],
)
def test_what_cannot_be_used_is_refused_by_its_name(
    text: str, environment: dict[str, str], says: str, tmp_path: Path
) -> None:
    (tmp_path / "node.toml").write_text(text)
    with pytest.raises(BadFlag, match=says):
        configured("--config", str(tmp_path / "node.toml"), **environment)


@settings(derandomize=True, max_examples=60)
@given(st.sampled_from(["N", "RACK", "ALLOW_FAULTS", "CACHE_BYTES", "DATA"]), st.text())
def test_any_text_in_a_variable_is_taken_or_refused_by_its_name(name: str, text: str) -> None:
    try:
        configured(**{f"KVNODE_{name}": text})
    except BadFlag as refusal:
        assert name.lower() in str(refusal).lower()


def test_a_misspelt_variable_is_warned_of_and_those_of_kubernetes_are_not() -> None:
    found = configured(KVNODE_RAK="a", KVNODE_PORT_7001_TCP_ADDR="x", KVNODE_SERVICE_HOST="x")
    assert found.warnings == ("KVNODE_RAK is not used: did you mean `KVNODE_RACK`?",)


def test_a_node_tells_what_it_runs_with_keeps_its_files_private_and_reopens_its_log(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """SIGHUP is what logrotate sends."""
    log = tmp_path / "text.log"
    monkeypatch.setenv("KVNODE_HINTS_PER_S", "77")
    (tmp_path / "n1").mkdir()
    (tmp_path / "n1" / "log.db").touch(0o644)
    node = nodes.start("n1", "--log-file", str(log))
    nodes.wait_whole(1)
    shown = Kvctl(tmp_path)("node", "config", "n1", "--connect", nodes.at["n1"], "-o", "json")
    assert {"name": "hints_per_s", "value": 77, "source": "env"} in shown.json["settings"]
    for path in (tmp_path / "n1").iterdir():
        assert path.stat().st_mode & 0o777 == (0o700 if path.is_dir() else 0o600)

    old = log.rename(tmp_path / "text.old")
    node.send_signal(signal.SIGHUP)
    assert eventually(log.exists)
    nodes.stop("n1")
    assert "n1 stopped" in log.read_text() and "n1 stopped" not in old.read_text()
    assert log.stat().st_mode == old.stat().st_mode


# ---- the log -----------------------------------------------------------------------------------


def line(text: str) -> logging.LogRecord:
    return logging.makeLogRecord({"msg": text})


def test_a_log_that_nobody_reads_blocks_nobody_and_counts_what_it_drops(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    reads, writes = os.pipe()
    monkeypatch.setattr(logs, "STDERR", writes)
    monkeypatch.setattr(config, "LOG_LINES_MAX", 100)
    writer = logs.LogWriter(None)
    for _ in range(1_000):
        writer.emit(line("x" * 1_000))
    read = b""
    while b"lines were dropped, because the log was not read" not in read:
        read += os.read(reads, 1 << 16)
        writer.emit(line("more"))
    writer.flush()
    os.close(reads)
    os.close(writes)


def test_a_full_log_file_is_rotated_and_the_oldest_goes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(config, "LOG_FILE_BYTES_MAX", 10)
    monkeypatch.setattr(config, "LOG_FLUSH_S", 30)
    writer = logs.LogWriter(tmp_path / "log")
    for number in range(6):
        writer.emit(line(f"line {number}"))
    writer.flush()
    files = {file.name: file.read_text() for file in tmp_path.iterdir()}
    assert files == {
        "log": "line 5\n",
        "log.1": "line 4\n",
        "log.2": "line 3\n",
        "log.3": "line 2\n",
    }
