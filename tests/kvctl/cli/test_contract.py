"""The table of docs/cli.md: command lines, exit codes, stdout and stderr, on three real nodes.

A row is a claim about one command line. Rows do not depend on each other: what they read is written
once, by `stock`, under keys no row writes.
"""

from __future__ import annotations

import json
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from kvctl import Client, cli
from tests.conftest import Kvctl, Ran, eventually
from tests.harness.kvctl.contract import ROWS, TOO_LARGE, Row, arguments, words
from tests.harness.kvctl.contract_keys import KEY_ROWS


@pytest.fixture(scope="module")
def stock(three: Kvctl) -> dict[str, str]:
    """What the rows read."""
    made = {}
    with Client(",".join(n["address"] for n in three("status", "-o", "json").json["nodes"])) as kv:
        made["one"] = kv.put("one", b"milk", w="all").context
        kv.put("raw", b"\xff\x00\n", w="all")
        kv.put("loud", "\x1b[31mred\u202e".encode(), w="all")
        kv.put(b"ke\x1by", b"v", w="all")
        kv.put(b"bin\xff", b"v", w="all")
        kv.put("empty", b"", w="all")
        before = kv.put("two", b"tea", w="all").context
        for each in (b"tea,eggs", b"tea,jam"):
            kv.put("two", each, context=before, w="all")
        kv.put("gone", b"x", w="all")
        kv.delete("gone", w="all")
        for i in range(12):
            kv.put(f"list:{i:02}", b"v%d" % i, w="all")
        kv.put("timed", b"soon", ttl=1000, w="all")
        kv.put("mortal", b"soon", ttl=1000, w="all")
        for i in range(3):
            kv.put(f"drop:{i}", b"v", w="all")
        kv.put("drop:s", b"v", mode="strong")
        for i in range(1, 5):
            kv.put(f"strong:{i}", b"v", mode="strong")
        kv.put("s:0", b"v", mode="strong")
        kv.put("s:3", b"v", mode="strong")
        kv.delete("s:3", mode="strong")
    return made


@pytest.fixture(scope="module")
def runs(
    request: pytest.FixtureRequest, three: Kvctl, stock: dict[str, str]
) -> Iterator[dict[Row, Future[Ran]]]:
    """Every row that was asked for, started at once: they do not depend on each other."""
    asked = [
        item.callspec.params.get("row")
        for item in request.session.items
        if hasattr(item, "callspec")
    ]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        rows = [row for row in asked if isinstance(row, Row)]
        yield {
            row: pool.submit(
                three,
                *arguments(row, stock),
                stdin=row.stdin,
                KVCTL_TIMEOUT="1s" if "--connect" in row.args else "20s",
            )
            for row in rows
        }
        pool.shutdown(cancel_futures=True)


@pytest.mark.parametrize("row", [*ROWS, *KEY_ROWS], ids=words)
def test_the_command_line_does_as_the_contract_says(
    row: Row, runs: dict[Row, Future[Ran]], stock: dict[str, str]
) -> None:
    """One row of the table."""
    ran = runs[row].result()

    told = f"{arguments(row, stock)}\nexit {ran.code}\n{ran.text}\n{ran.errors}"
    assert ran.code == row.code, told
    assert row.out(ran), told
    assert row.err(ran), told
    assert b"Traceback" not in ran.err, told


def test_a_value_that_is_too_large_is_refused_and_check_warns_of_it(kvctl: Kvctl) -> None:
    kvctl.up(1, "-q", "16")
    for row in TOO_LARGE:
        ran = kvctl(*arguments(row, {}), stdin=row.stdin)
        assert (ran.code, row.out(ran), row.err(ran)) == (row.code, True, True), ran
    assert kvctl("check").code == 10


def test_an_export_imports_into_another_cluster_as_it_was(
    three: Kvctl, stock: dict[str, str], kvctl: Kvctl
) -> None:
    """Values, siblings, odd keys and all: what comes out again is the same."""
    dump = three("export").out
    kvctl.up(1)

    ran = kvctl("import", "-", "-o", "json", stdin=dump)

    assert ran.json["imported"] == dump.count(b"\n") > 15
    again = kvctl("export").out
    wanted, found = ([json.loads(line) for line in raw.splitlines()] for raw in (dump, again))
    for line in (*wanted, *found):
        line.pop("expires_at", None)
    assert found == wanted


def test_who_wins_where_a_setting_comes_from(
    three: Kvctl, kvctl: Kvctl, stock: dict[str, str]
) -> None:
    """Flag over environment over context over the last `kvctl up`; the format likewise."""
    here = three("status", "-o", "json").json["nodes"][0]["address"]

    def origin(*args: str, **env: str) -> Any:
        settings = kvctl("config", "view", "--origin", "-o", "json", *args, **env).json["settings"]
        return {s["name"]: (s["value"], s["origin"]) for s in settings}

    assert kvctl("get", "one").code == 3
    assert kvctl("get", "one", KVCTL_CONNECT=here).out == b"milk\n"
    assert kvctl("config", "set", "connect", here).code == 0
    assert kvctl("get", "one").out == b"milk\n"
    assert origin()["connect"] == (here, "context default")
    assert origin(KVCTL_CONNECT="127.0.0.1:1")["connect"] == ("127.0.0.1:1", "env")
    assert origin("--connect", "127.0.0.1:2", KVCTL_CONNECT="127.0.0.1:1")["connect"] == (
        "127.0.0.1:2",
        "flag",
    )
    assert kvctl("get", "one", KVCTL_CONNECT="127.0.0.1:1").code == 3
    assert kvctl("config", "set", "output", "json").code == 0
    assert kvctl("get", "one").json["value"] == "milk"
    assert kvctl("get", "one", "-o", "tsv").out == b"milk\n"
    assert kvctl("config", "use", "--none").code == 0
    assert kvctl("get", "one").code == 3
    assert kvctl("config", "use", "nobody").code == 5
    assert kvctl("config", "set", "colour", "red").code == 2


def test_a_bug_is_a_report_and_no_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Exit 70, a file under KVCTL_HOME/reports, and no value in it."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    monkeypatch.setattr("kvctl.cli.line.tree.tree_of", lambda _: 1 / 0)

    code = cli.run(["-o", "json", "put", "secret", "word"])

    told = capsys.readouterr()
    assert code == 70
    assert told.out == ""
    assert json.loads(told.err)["error"] == "Bug"
    report = next(tmp_path.glob("reports/*.txt")).read_text()
    assert "ZeroDivisionError" in report
    assert "word" not in report.partition("Traceback")[0]


def test_a_reader_that_leaves_ends_it_with_141(three: Kvctl, stock: dict[str, str]) -> None:
    """No traceback, and not the interpreter's complaint at exit either."""
    line = [sys.executable, "-m", "kvctl", "scan", "list:"]
    with subprocess.Popen(
        line, env=three.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.close()
        _, err = process.communicate(timeout=20)
    assert (process.returncode, err) == (141, b"")


def on_a_terminal(kvctl: Kvctl, *args: str, **env: str) -> bytes:
    """What a terminal is sent."""
    ours, theirs = os.openpty()
    line = [sys.executable, "-m", "kvctl", *args]
    try:
        process = subprocess.Popen(
            line,
            env=kvctl.env | {"TERM": "xterm"} | env,
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        sent, deadline = b"", time.monotonic() + 20
        while time.monotonic() < deadline:
            ended = process.poll() is not None  # first: it may write and end after the select
            if select.select([ours], [], [], 0.05)[0]:
                sent += os.read(ours, 65536)
            elif ended:
                return sent
    finally:
        os.close(theirs)
        os.close(ours)
    raise AssertionError(f"{line} did not end: {sent!r}")


def test_a_terminal_gets_tables_in_colour_unless_told_otherwise(
    three: Kvctl, stock: dict[str, str]
) -> None:
    """NO_COLOR and TERM=dumb get no escape at all; a value never gets to send its own."""
    assert b"\x1b[" in (coloured := on_a_terminal(three, "status"))
    assert b"Status=Up/Suspect/Down" in coloured
    for env in ({"NO_COLOR": "1"}, {"TERM": "dumb"}):
        sent = on_a_terminal(three, "status", **env)
        assert b"UN" in sent
        assert b"\x1b" not in sent
    assert on_a_terminal(three, "get", "loud") == b"\\x1b[31mred\\u202e\r\n"
    assert b"\x1b" not in on_a_terminal(three, "scan", "ke", NO_COLOR="1")


def test_ctrl_c_ends_it_with_130(three: Kvctl) -> None:
    """Whatever it was doing, and without a word."""
    line = [sys.executable, "-m", "kvctl", "status", "--watch", "-o", "jsonl"]
    with subprocess.Popen(
        line, env=three.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline().startswith(b"{")
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=20)
    assert (process.returncode, err) == (130, b"")


def test_nothing_on_the_way_to_get_loads_textual_or_pydantic(
    three: Kvctl, stock: dict[str, str]
) -> None:
    """That is what keeps `kvctl get` quick."""
    line = [sys.executable, "-X", "importtime", "-m", "kvctl", "get", "one"]
    done = subprocess.run(line, env=three.env, capture_output=True, check=True, timeout=20)
    loaded = {part.split(b"|")[-1].strip().split(b".")[0] for part in done.stderr.splitlines()}
    assert not loaded & {b"textual", b"rich", b"psutil", b"pydantic"}, loaded
    assert b"zmq" in loaded


def test_a_fault_inside_a_node_is_shown_wherever_one_would_look(
    three: Kvctl, stock: dict[str, str]
) -> None:
    """ACTIVE once acknowledged, with the time left, beside those of processes; over when healed."""
    ran = three("fault", "delay", "n1>n2", "20ms", "--jitter", "5ms", "--for", "60s", "-o", "json")
    (told,) = ran.json["faults"]
    assert (told["target"], told["kind"], told["value"]) == ("n1>n2", "delay", "20ms +-5ms")
    assert (told["state"], told["nodes"]) == ("ACTIVE", ["n1"])
    assert 50 < told["left_s"] <= 60
    cut = three("fault", "partition", "n1", "n2,n3", "--one-way", "-o", "json").json["faults"][0]
    assert (cut["target"], cut["nodes"]) == ("n1>n2,n3", ["n1", "n2", "n3"])

    listed = three("fault", "ls", "-o", "json").json["faults"]
    assert [f["id"] for f in listed] == [told["id"], cut["id"]]
    shown = [node["faults"] for node in three("status", "-o", "json").json["nodes"]]
    assert shown == [
        [f"{told['id']} delay", f"{cut['id']} partition"],
        [f"{cut['id']} partition"],
        [f"{cut['id']} partition"],
    ]

    healed = three("fault", "heal", told["id"], "-o", "json").json["faults"]
    assert [(f["id"], f["state"], f["expires"]) for f in healed] == [(told["id"], "HEALED", None)]
    assert three("fault", "heal", told["id"]).code == 5
    assert [f["id"] for f in three("fault", "heal", "--all", "-o", "json").json["faults"]] == [
        cut["id"]
    ]
    assert three("fault", "ls").text == ""
    assert three("wait", "converged").code == 0


def test_with_owners_down_the_errors_say_what_is_known(three: Kvctl, stock: dict[str, str]) -> None:
    """One down: a warning, and W=3 fails. Two down: quorums fail, r=1 goes on, `check` is critical."""
    assert three("fault", "kill", "n3").code == 0
    assert eventually(lambda: three("status").text.splitlines()[2].startswith("DN\tn3\t"))
    assert three("status", "-o", "json").json["nodes"][2]["faults"] == ["f1 kill"]
    assert three("check").code == 10
    ran = three("put", "down:1", "v", "-w", "all", "-o", "json")
    assert ran.code in (4, 6)
    assert ran.error["error"] in ("Unavailable", "Indeterminate")
    assert three("put", "down:2", "v").code == 0
    assert three("get", "one").out == b"milk\n"
    assert three("scan", "list:").code == 0

    for fault in ("kill", "fail-fsync"):
        refused = three("fault", fault, "n2")
        assert refused.code == 8
        assert "quorum" in refused.errors
    assert three("fault", "kill", "n2", "--yes").code == 0

    ran = three("get", "one", "-o", "json")
    assert ran.code in (4, 6)
    assert ran.out == b""
    assert three("get", "one", "-r", "one").out == b"milk\n"
    assert three("scan").code in (4, 6)
    assert three("check").code == 11

    healed = three("fault", "heal", "--all", "-o", "json")
    assert [f["target"] for f in healed.json["faults"]] == ["n3", "n2"]
    assert three("wait", "converged").code == 0
    assert eventually(lambda: three("check").code == 0)
    assert three("put", "down:3", "v", "-w", "all").code == 0


def test_repair_pauses_and_resumes_and_a_member_that_is_away_is_named(
    three: Kvctl, stock: dict[str, str]
) -> None:
    """An order that did not reach everyone is no success, and says whom it did not reach."""
    assert three("repair", "pause", "-o", "json").json["schema"] == "kvctl.repair.pause/v1"
    assert {n["paused"] for n in three("repair", "status", "-o", "json").json["nodes"]} == {True}
    assert three("check").code == 10
    assert three("repair", "run").code == 8
    assert three("fault", "kill", "n3").code == 0

    ran = three("repair", "resume", "-o", "json")
    assert ran.code == 6
    assert "n3" in ran.error["message"]
    assert {n["node"]: n["done"] for n in ran.json["nodes"]} == {
        "n1": True,
        "n2": True,
        "n3": False,
    }
    assert three("hints", "drop", "n3", "--yes").code == 0
    assert three("hints", "drop", "n1", "--yes").code == 6
    assert three("wait", "hints-drained", "--timeout", "100ms").code == 11

    assert three("fault", "heal", "--all").code == 0
    assert three("wait", "converged").code == 0
