"""The private names of libraries that kvctl uses exist, and pyproject.toml pins their minor version.

Before a pin is moved, these tests and those of the console must pass with the new version.
"""

from __future__ import annotations

import ast
import inspect
import re
import sqlite3
import tomllib
from importlib import import_module
from importlib.metadata import version
from queue import SimpleQueue

import pytest
from packaging.requirements import Requirement
from sqlitedict import SqliteDict

from kvctl.cli.line.conversion import Plain
from kvctl.cli.line.tree import tree_of
from tests.harness.source import ROOT, SOURCES, dotted, nodes

PRIVATE = {
    "textual": {
        "textual.app": ("_background_screens", "_batch_count", "_driver", "_handle_exception"),
        "textual.drivers.linux_driver": ("_disable_mouse_support",),
        "textual.message_pump": ("_parent",),
        "textual.screen": ("_compositor", "_compositor_refresh", "_css_update_count"),
        "textual.widgets._input": ("_suggestion",),
    },
    "textual-serve": {"textual_serve.server": ("_make_app",)},
}
"""Distribution -> its module -> the private names of that module which kvctl uses."""


@pytest.mark.parametrize("library", PRIVATE)
def test_a_library_whose_private_names_are_used_has_them_and_is_pinned(library: str) -> None:
    """An overridden method that the library has renamed would never be called."""
    for module, names in PRIVATE[library].items():
        source = inspect.getsource(import_module(module))
        assert [name for name in names if not re.search(rf"(def |self\.){name}\b", source)] == []
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    major, minor = map(int, version(library).split(".")[:2])
    for needs in (project["dependencies"], *project["optional-dependencies"].values()):
        for need in needs:
            if need.startswith(f"{library}>"):
                assert need.startswith(f"{library}>={major}.{minor}"), need
                assert need.endswith(f",<{major}.{minor + 1}"), need


def test_no_other_private_name_of_a_foreign_object_is_used() -> None:
    """A new one is dropped, or goes into `PRIVATE`."""
    known = {name for modules in PRIVATE.values() for names in modules.values() for name in names}
    known |= {"_asdict", "_exit", "_fields", "_make", "_replace"}  # public in the standard library
    wrong = [
        f"{path}:{node.lineno} {node.attr}"
        for path in SOURCES
        if path.startswith(("kvctl/console/", "kvctl/cli/"))
        for node in nodes(path)
        if isinstance(node, ast.Attribute)
        and re.match("_[a-z]", node.attr)
        and dotted(node.value) not in ("self", "cls")
        and node.attr not in known
    ]
    assert not wrong, wrong


def test_the_terminal_is_read_by_our_driver_with_the_parser_of_textual() -> None:
    """`kvctl/console/terminal.py` imports a private module, and overrides the reader."""
    assert hasattr(import_module("textual._xterm_parser"), "XTermParser")
    driver = inspect.getsource(import_module("textual.drivers.linux_driver"))
    assert "self.run_input_thread()" in driver


def test_sqlitedict_has_the_internals_that_the_disk_worker_uses_and_is_pinned() -> None:
    """`conn`, a replaceable `reqs`, its tuples, and an `exception` that the thread survives."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert f"sqlitedict=={version('sqlitedict')}" in project["dependencies"]
    rows = SimpleQueue()
    with SqliteDict(":memory:", outer_stack=False) as store:
        thread = store.conn
        original, thread.reqs = thread.reqs, SimpleQueue()
        original.put(("SELECT 1", (), None, None))

        thread.reqs.put(("SELECT * FROM missing", (), lambda: rows, None))
        end = rows.get(timeout=30)
        failed, thread.exception = thread.exception, None
        assert not isinstance(end, tuple) and isinstance(failed[1], sqlite3.OperationalError)

        thread.reqs.put(("SELECT ?", (7,), lambda: rows, None))
        assert [rows.get(timeout=30), rows.get(timeout=30)] == [(7,), end]
        assert thread.is_alive() and thread.exception is None


def test_typer_takes_the_quick_conversion() -> None:
    """Without it each command would load pydantic."""
    assert isinstance(tree_of().commands["exists"].params[0].process_value, Plain)


def test_only_those_libraries_have_an_upper_bound_and_the_image_pins_all() -> None:
    """kvctl is installed beside applications, which choose their own versions."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    text = (ROOT / "deploy/constraints.txt").read_text().replace("_", "-")
    pinned = dict(re.findall(r"(?m)^([\w-]+)==(.+)", text))
    for need in map(Requirement, project["dependencies"]):
        assert pinned[need.name] in need.specifier
        assert ("999" in need.specifier) == (need.name not in (*PRIVATE, "sqlitedict")), need
