"""A program that was written for the first release runs today, and is told what to use instead."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

import kvctl
from kvctl import AsyncClient, Client, Conflict, NoEndpoint, compat, union
from kvctl.console.keymap import read_keymap
from kvctl.console.screens import SCREENS
from tests.conftest import Kvctl
from tests.harness.kvctl.pilot import awaited, opened, settled
from tools.live.procs import Cluster

PROGRAM = """
import sys
from kvctl.aio import AsyncClient
from kvctl.client import Client
from kvctl.errors import NotFound
from kvctl.merge import union
from kvctl.model import Item

with Client(sys.argv[1]) as kv:
    kv.put("cart", b'["milk"]')
    assert isinstance(kv.get("cart"), Item)
    print(len(kv.status().reports), kv.explain("cart").owners[0], kv.get_merged("cart", union))
    try:
        kv.get("nothing")
    except NotFound:
        print("not found")
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One node."""
    with Cluster(tmp_path_factory.mktemp("deprecated"), 1) as running:
        yield running


@pytest.fixture
def kv(cluster: Cluster) -> Iterator[Client]:
    """A client of it."""
    with cluster.client(20) as client:
        yield client


def test_a_program_runs_and_each_warning_names_its_line(cluster: Cluster, tmp_path: Path) -> None:
    """Python shows a `DeprecationWarning` only if it points at the user's own script."""
    (script := tmp_path / "shop.py").write_text(PROGRAM)
    command = [sys.executable, str(script), cluster.endpoints]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ran.stdout == "1 n1 b'[\"milk\"]'\nnot found\n", ran.stderr
    warned = [line.split(":")[1] for line in ran.stderr.splitlines() if "is deprecated" in line]
    assert warned == ["3", "4", "5", "6", "7", "12", "12"], ran.stderr


@pytest.mark.parametrize("name", compat.MODULES)
def test_a_deprecated_module_holds_the_objects_of_today(name: str) -> None:
    """An error that is caught by its old name is the one that is raised."""
    sys.modules.pop(f"kvctl.{name}", None)
    vars(kvctl).pop(name, None)
    with pytest.deprecated_call(match=f"kvctl.{name} is deprecated; use from kvctl import"):
        module = getattr(kvctl, name)
    assert module is import_module(f"kvctl.{name}")
    shared = set(module.__all__) & set(kvctl.__all__)
    assert shared
    assert all(getattr(module, each) is getattr(kvctl, each) for each in shared)


def test_the_members_that_live_in_admin_work_on_the_client(kv: Client) -> None:
    """With their arguments and results; `pump` is a property there."""
    with pytest.deprecated_call(match=r"Client.ring is deprecated; use Client.admin.ring\(\)"):
        assert kv.ring() == kv.admin.ring()
    with pytest.deprecated_call():
        assert kv.pump.session.ring == kv.admin.ring()
        assert kv.welcome() == kv.admin.welcome()
        assert kv.status(20, roots=True).reports[0].id == "n1"
        assert kv.dated(["n1"], timeout=20) == {"n1"}
        assert kv.clear_staged().changes == ()


def test_deprecated_keyword_arguments_have_their_effect(kv: Client) -> None:
    """They are passed on, not only accepted."""
    seen = kv.put("a", b"[1]").context
    with pytest.deprecated_call(match=r"put_many\(if_match=\)"):
        assert not isinstance(kv.put_many({"a": b"[2]"}, if_match=seen)["a"], Conflict)
        assert isinstance(kv.put_many({"a": b"[3]"}, if_match=seen)["a"], Conflict)
    kv.put("a", b"[4]", siblings=True)
    with pytest.deprecated_call():
        assert kv.get_merged("a", union, via="n1", story=True) == b"[2,4]"
        with pytest.raises(kvctl.Invalid, match="not a member"):
            kv.get_merged("a", union, via="n9")
        kv.put_many({"a": b"[5]"}, context=kv.get("a").context)
        with pytest.raises(Conflict):
            kv.delete("a", if_absent=True)
        kv.delete("a", siblings=True)
        assert kv.get("a").value == b"[5]"
        kv.delete("a", ttl=60)
    assert not kv.exists("a")
    with pytest.raises(TypeError, match="no option 'contxt'"):
        kv.put_many({"a": b"1"}, context=seen, contxt=seen)
    assert NoEndpoint("gone", maybe_applied=True, acked=1, story=None).applied == "maybe"


def test_the_asynchronous_client_takes_them_too(cluster: Cluster) -> None:
    """The warning points at the caller."""

    async def merged() -> bytes:
        async with AsyncClient(cluster.endpoints, 20) as kv:
            await kv.put("b", b"1")
            return await kv.get_merged("b", via="n1")

    with pytest.deprecated_call() as warnings:
        assert asyncio.run(merged()) == b"1"
    assert warnings[0].filename == __file__


@pytest.mark.skipif(not shutil.which("bash"), reason="needs bash")
def test_the_flags_of_completion_write_a_script_that_completes(tmp_path: Path) -> None:
    """`kvctl sta<Tab>` offers `status`, also with a script that an earlier release installed."""
    env = Kvctl(tmp_path / "home").env | {"HOME": str(tmp_path)}
    env["PATH"] = f"{Path(sys.executable).parent}:{env['PATH']}"
    lines = """
        kvctl --install-completion >/dev/null || exit
        diff <(kvctl --show-completion) <(cat ~/.bash_completions/kvctl.sh; echo) || exit
        . ~/.bashrc; COMP_WORDS=(kvctl sta); COMP_CWORD=1; _kvctl_completion kvctl
        echo "${COMPREPLY[@]}"
    """
    ran = subprocess.run(["bash", "-c", lines], env=env, capture_output=True, check=False)
    assert (ran.stdout, ran.stderr) == (b"status\n", b"")


def test_a_deprecated_id_of_keys_toml_adds_a_key_to_its_replacement(tmp_path: Path) -> None:
    """The other ids of the file count, and so does the key that the replacement has."""
    path = tmp_path / "keys.toml"
    path.write_text('again_fault = "f2"\nrun_scenario = "f3"\nresume_repair = "f4"\nup = "w"\n')
    with pytest.deprecated_call(match="keys.toml"):
        assert read_keymap(path, ["up"]) == {
            "up": "w",
            "new_fault": "n,f2,f3",
            "pause_repair": "P,f4",
        }
    defaults = {
        binding.id: binding.key
        for screen in SCREENS.values()
        for binding in vars(screen).get("BINDINGS", ())
    }
    assert all(defaults[instead] == key for instead, key in compat.KEY_IDS.values())


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@awaited
async def test_the_key_of_a_deprecated_id_works_in_the_console(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It opens the dialog that runs a scenario."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    (tmp_path / "keys.toml").write_text('run_scenario = "f3"\n')
    async with opened() as (app, pilot):
        await pilot.press("6")
        await settled(pilot)
        await pilot.press("f3")
        await settled(pilot)
        assert app.screen.is_modal
