"""The console on real clusters: it stays on its own, obeys read-only mode, and survives any key."""

from __future__ import annotations

import asyncio
import os
import shlex
import shutil
import sys
from contextlib import closing
from random import Random

import pytest
from textual import events

from kvctl.cli.line.running import Shared
from kvctl.cli.programs.dashboard import live_console
from kvctl.cli.programs.shell import Lines
from kvctl.client.errors import Refused
from kvctl.console.actions import Action, Outcome
from kvctl.target import named_target
from tests.harness.cases import later
from tests.harness.kvctl.commandlines import every_line
from tests.harness.kvctl.consolefuzz import any_bytes, any_value
from tests.harness.kvctl.tmux import Tmux

pytestmark = pytest.mark.timeout(900)
KEYS = (
    *"0123456789999AAabdefgjkmnorstuvwxyyCDEGHMPRSTVX[]{}\\'\"*?é宽-",
    *("enter", "escape", "down") * 7,
    *("up", "left", "right", "tab", "shift+tab", "home", "end", "pagedown", "backspace", "space"),
    *("colon", "slash", "slash", "f5", "ctrl+d", "ctrl+k", "ctrl+s", "ctrl+s", "ctrl+x", "ctrl+p"),
)


@pytest.fixture
def here(kvctl, monkeypatch, tmp_path):
    """`kvctl`, whose home this process has, too, in an empty directory."""
    for name in [name for name in os.environ if name.startswith("KVCTL_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    (tmp_path / "cwd").mkdir()
    monkeypatch.chdir(tmp_path / "cwd")
    return kvctl


def state_of(kvctl):
    """All that a command can change."""
    status = kvctl("status", "-o", "json").json
    files = [path for path in kvctl.home.parent.rglob("*") if "clusters" not in path.parts[:-2]]
    with named_target("local").client(30) as client:
        records = [(item.key, item.record) for item in client.scan(deleted=True)]
        paused = [report.repair.paused for report in client.admin.status(10).reports]
    nodes = [(node["id"], node["pid"], node["faults"]) for node in status["nodes"]]
    staged = kvctl("cluster", "plan", "-o", "json").json["changes"]
    return records, paused, nodes, status["epoch"], staged, sorted(files)


def test_a_read_only_console_changes_nothing_whichever_command_or_alias_is_typed(here):
    """Each is typed as its examples are, as a dry run, and as what only looks like one."""
    here.up(3, "-q", "16")
    for key in ("cart:1", "cart:2", "session:7", "visits"):
        here("put", key, "1", "-w", "all")
    before, ran = state_of(here), []
    app = live_console(named_target("local"), readonly=True)

    async def run(action, *flags):
        """As `Runner.run`, from a process that has loaded kvctl already."""
        argv, _ = app.runner.process_of(action, *flags)
        line = shlex.join(argv[3:])
        if line not in ran:
            ran.append(line)
            short = ["--for", "1ms"] if argv[3] == "watch" else []
            done = here(*app.runner.resolve(action).argv(*flags, *short))
            assert done.code != 70, line
        return Outcome(0, "", "")

    async def type_all():
        async with app.run_test():
            for words in every_line():
                for more in ((), ("--yes",), ("--dry-run",), ("--", "--dry-run"), ("--", "-h")):
                    await app.act(Action((*words, *more)), show=True).wait()
                    assert len(app.screen_stack) == 1 and not app.traffic.running

    app.runner.run = run
    asyncio.run(type_all())

    assert {"get -- cart:1", "delete --dry-run -- cart:1", "status --"} <= set(ran)
    assert not [line for line in ran if "--file" in line]
    assert state_of(here) == before


@pytest.mark.parametrize("presses", [300, *later(2_000)])
def test_random_keys_do_not_end_the_console(here, presses):
    seed = int(os.environ.get("SEED", "1"))
    here.up(3, "-q", "16")
    rng = Random(seed)
    with named_target("local").client(30) as client:
        for number in range(40):
            client.put(any_bytes(rng) + b"k", any_value(rng, number % 5), mode="strong")
    app, seen = live_console(named_target("local"), readonly=False), set()

    async def press_all():
        async with app.run_test(size=(120, 36)) as pilot:
            app.exit = lambda *_, **__: None  # the palette and the prompt can quit
            for number in range(presses):
                await pilot.press(rng.choice(KEYS))
                seen.add(type(app.screen).__name__)
                if number % 40 == 0:
                    app.post_message(events.Paste(os.fsdecode(any_bytes(rng))))
                if number % 100 == 0:  # chance alone would seldom get this far
                    await pilot.resize_terminal(*rng.choice(((80, 24), (120, 36), (40, 12))))
                    for key in ("escape", "escape", "escape", "A", "9", "down", "enter", "e"):
                        await pilot.press(key)
                        seen.add(type(app.screen).__name__)
                assert app.is_running and app._exception is None, f"seed {seed}, key {number}"
            del app.exit

    asyncio.run(press_all())
    assert {"Keys", "KeyPage", "ValueEditor", "ActivityScreen"} <= seen


def test_a_shell_stays_on_its_cluster_until_a_line_of_its_own_moves_it(here):
    here.up(1, "-q", "16")
    with closing(Lines(Shared())) as shell:
        here.up(1, "-q", "16", "--name", "other")
        assert shell.run_all(["put a 1", "config use other", "put b 1"]) == 0
    for name, key in (("local", b"a"), ("other", b"b")):
        with named_target(name).client(30) as client:
            assert [item.key for item in client.scan()] == [key]


def test_use_context_chooses_the_cluster_of_one_command(here):
    connect = here.up(1, "-q", "16", "--name", "other", "-o", "json").json["connect"]
    here.up(1, "-q", "16")
    here("config", "set", "connect", connect, "--context", "prod")
    here("config", "set", "output", "json", "--context", "prod")
    assert here("--use-context", "prod", "incr", "a").json["value"] == 1
    assert here("get", "a", "--use-context", "other").text == "1\n"
    assert here("down", "--use-context", "prod").code == 2
    assert here("get", "a").code == 5
    assert "no context" in here("put", "a", "1", "--use-context", "").errors
    console = live_console(named_target("prod"), readonly=False)
    assert console.state.context == "prod"
    with pytest.raises(Refused):
        console.runner.resolve(Action(("get", "a", "--use-context", "local")))


@pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed")
def test_a_console_keeps_cluster_credential_and_database_until_it_is_told_to_switch(here, tmp_path):
    here.up(1, "-q", "16", "--name", "shown", "--secure")
    command = [sys.executable, "-m", "kvctl", "dashboard", "--db", "1"]
    with closing(Tmux(tmp_path / "tmux", command, here.env, (100, 30))) as terminal:
        terminal.wait("shown .*1 up", 60)
        here("auth", "new", "reader", "--role", "read")
        here("config", "set", "key", str(here.home / "clusters/shown/keys/reader.key"))
        here.up(1, "-q", "16")
        terminal._run("send-keys", "-H", *b"\x1b[M\x43\x84q\xff\x00\x1b[5 q".hex(" ").split())
        terminal.enter(":put mark 1")
        terminal.wait("mark 1: acked", 60)
        assert here("exists", "mark", "--db", "1").code == 5
        with named_target("shown").in_database(1).client(30) as client:
            assert client.exists("mark")
        terminal.enter(":down")
        terminal.wait(r"On cluster shown, database 1[\s\S]*Do it \(y\)", 60)
        terminal.press("y")
        terminal.wait("CANNOT SEE", 60)
        terminal.enter(":ctx")
        terminal.wait("▸ local", 60)
        terminal.press("Enter")
        terminal.wait("local .*1 up", 60)
        terminal.enter(":put mark 2")
        terminal.wait("mark 2: acked", 60)
        assert here("get", "mark").text == "2\n"
        terminal.press("q")
        terminal.wait("ended with 0", 60)


@pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed")
@pytest.mark.parametrize("part", ["terminal.InputDecoder.idle", "model.sampler.Poller.poll"])
def test_a_crash_in_a_thread_ends_the_console_with_70(here, tmp_path, part):
    here.up(1, "-q", "16")
    program = f"import kvctl.console.app, kvctl.cli; kvctl.console.{part} = None; kvctl.cli.main()"
    command = [sys.executable, "-c", program, "dashboard"]
    with closing(Tmux(tmp_path / "tmux", command, here.env, (100, 30))) as terminal:
        assert "Traceback" not in terminal.wait(r"bug in kvctl[\s\S]*ended with 70", 60)
