"""What makes the command line quick where it runs in the process of the tests."""

from __future__ import annotations

from functools import cache

import pytest

from kvctl.cli.commands import MODULES
from kvctl.cli.line.tree import tree_of

shared_tree = cache(tree_of)


@pytest.fixture(autouse=True)
def trees_are_made_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Command lines that need the same modules share their tree, as those of `kvctl shell` do."""
    for module in ("completion", "tree"):
        monkeypatch.setattr(
            f"kvctl.cli.line.{module}.tree_of",
            lambda modules=MODULES: shared_tree(frozenset(modules)),
        )
