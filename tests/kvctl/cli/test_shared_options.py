"""Each command obeys a shared option, has no use for it, or refuses it. None does more than was named."""

from types import SimpleNamespace

import pytest

from kvctl import Client, Invalid
from kvctl.cli.commands import WITH_VALUE
from kvctl.cli.line.command import SHARED
from kvctl.cli.line.running import Ctl, Shared
from kvctl.cli.line.tree import invoke, tree_of
from kvctl.cli.line.words import Usage
from kvctl.effects import Db, Reads
from kvctl.local import cluster as local

REFUSE_DB = {
    *("salvage", "backup create", "backup restore", "scenario run"),
    *("fault wipe", "fault bitrot", "hints drop", "repair waive", "cluster force-remove"),
    *("auth new", "auth scope", "auth rm", "auth aws", "auth password"),
}
OBEY_DB = {
    *("get", "put", "delete", "exists", "cp", "explain", "why", "scan", "watch", "incr", "ttl"),
    *("expire", "edit", "convert", "import", "export", "activity", "queues", "fault lose-writes"),
    "lock",
    *("dashboard", "serve", "shell", "bench", "load"),
}
ABOUT_NODES = ("fault", "node", "cluster", "repair", "hints", "cache", "config", "autoscale")
ABOUT_NODES += ("up", "down", "auth rekey")
HARMLESS = {"output": "json", "as_json": None, "header": None, "timeout": "1s"}
"""These say how to print, and how long to wait."""
SELECTING = {"db": "1", "connect": "127.0.0.1:1", "use_context": "other"}


def commands(group, path=()):
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from commands(command, (*path, name))
        else:
            yield " ".join((*path, name)), command


class Reached(Exception):
    """The command itself has begun."""


def test_all_commands_and_shared_options(kvctl, monkeypatch):
    assert {*HARMLESS, *SELECTING} == set(SHARED)
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    monkeypatch.setattr(local, "names", lambda: ["named"])
    monkeypatch.setattr(local, "load", lambda name: SimpleNamespace(addresses=["127.0.0.1:2"]))

    def begin(function, ctl, given):
        raise Reached

    monkeypatch.setattr("kvctl.cli.line.command._call", begin)
    tree = tree_of()

    def is_refused(words):
        with pytest.raises((Reached, Usage)) as raised:
            invoke(words, Shared(), tree)
        assert "Missing" not in str(raised.value) and "Invalid" not in str(raised.value), words
        return raised.type is Usage

    for name, command in commands(tree):
        required = [p for p in command.params if p.required]
        line = [
            *name.split(),
            *(word for p in required for word in (*p.opts[: p.opts[0][0] == "-"], "1")),
        ]
        flags = {p.name: p.opts[0] for p in command.params if p.name in SHARED}
        for option, value in (HARMLESS | SELECTING).items():
            given = [flags[option], *([value] if flags[option] in WITH_VALUE else [])]
            expected = option == "db" and name in REFUSE_DB
            expected |= (name, option) == ("up", "use_context")  # its --name has a default
            assert is_refused([*line, *given]) == expected, (name, option)
            assert is_refused([*given, *line]) == expected, (name, option)
            if option in ("connect", "use_context") and "--name" in (
                o for p in command.params for o in p.opts
            ):
                assert is_refused([*line, *given, "--name", "named"]), (name, option)
        effect = command.callback.effect
        use = effect.use_of_db(command.make_context(name, line[len(name.split()) :]).params)
        assert (use is Db.OBEYED) == (name in OBEY_DB), name
        if use is Db.NEEDLESS:
            assert isinstance(effect, Reads) or name.startswith(ABOUT_NODES), name

    for line in (
        "down --wipe",
        "export --table t",
        "import f --table t",
        "backup restore f --merge --table t",
    ):
        assert is_refused([*line.split(), "--db", "0"]), line
    assert not is_refused(["backup", "restore", "f", "--merge", "--db", "1"])


def test_flags_that_narrow_leave_the_rest_alone(kvctl):
    kvctl.up(1, "-q", "16")
    assert kvctl("put", "job:1", "kept", "--mode", "strong").code == 0
    for line, code in (
        ("delete --prefix job: --mode eventual --yes", 2),
        ("delete --prefix job: --yes --db 1", 0),
        ("down --wipe --yes --db 1", 2),
        ("down --wipe --yes --connect 127.0.0.1:1", 2),
        ("fault wipe n1 --yes --name local --connect 127.0.0.1:1", 2),
    ):
        assert kvctl(*line.split()).code == code, line
    assert kvctl("shell", "--db", "1", stdin=b"down --wipe --yes\n").code == 2
    assert kvctl("get", "job:1").text.strip() == "kept"

    stopped = kvctl("shell", stdin=b"put moved x\n\ncp missing copy\ndelete moved\n")
    assert stopped.code == 5 and "line 3" in stopped.errors
    assert kvctl("exists", "moved").code == 0


def test_down_wipes_no_cluster_that_other_commands_do_not_use(kvctl):
    kvctl.up(1, "-q", "16")
    kvctl("put", "thesis", "precious")
    kvctl.up(1, "-q", "16", "--name", "scratch")

    refused = kvctl("down", "--wipe", "--yes")
    assert refused.code == 2
    assert "cluster local" in refused.errors and "cluster scratch" in refused.errors

    assert kvctl("down", "--name", "scratch", "--wipe", "--yes").code == 0
    assert kvctl("get", "thesis").text.strip() == "precious"
    assert kvctl("down").code == 0


def test_a_delete_by_prefix_leaves_what_is_written_while_it_asks(kvctl, monkeypatch):
    address = kvctl.up(1, "-q", "16", "-o", "json").json["connect"]
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    with Client(address, 20) as kv:

        def write(value, *names):
            for mode in ("eventual", "strong"):
                kv.put_many({f"job:{name}:{mode}": value for name in names}, mode=mode)

        write(b"old", "done", "again")
        monkeypatch.setattr(Ctl, "confirm", lambda *_, yes: write(b"new", "again", "next"))
        assert invoke(["delete", "--prefix", "job:"], Shared()) == 0
        assert [item.value for item in kv.scan("job:")] == [b"new"] * 4


@pytest.mark.parametrize(
    "line",
    [
        "delete --prefix a --prefix b --yes",
        "export --db 1 --db=2",
        "node can-stop --rack a --rack b",
        "auth new ann --databases 1 --databases 2",
    ],
)
def test_a_repeated_selection_is_refused(kvctl, line):
    ran = kvctl(*line.split())
    assert ran.code == 2 and "only once" in ran.errors


def test_an_empty_address_does_not_select_the_default_cluster(kvctl, monkeypatch):
    kvctl.up(1)
    assert kvctl("put", "k", "kept").code == 0
    ran = kvctl("delete", "k", "--connect", "")
    assert ran.code == 2 and "empty" in ran.errors
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    for nothing in ("", []):
        with pytest.raises(Invalid, match="empty"):
            Client(nothing)
    with Client() as kv:
        assert kv.get("k").value == b"kept"
