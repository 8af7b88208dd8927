"""What `make test-mixed` has to reach. The list is derived from the product.

It has each command of kvctl that changes something, each setting that begins with `max_`, and each
maximum in `kvnode/config` whose description says that a request beyond it is refused.
`features.toml` names a test for those that no seed reaches.
"""

from __future__ import annotations

import ast
import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

from kvctl.cli.line.tree import tree_of
from kvctl.effects import Reads
from kvnode import config
from kvnode.sim.cases.limits import TINY
from kvnode.sim.cases.report import CaseReport

SIZE = re.compile(r"\w+(?<!_MS)(?<!_S)_MAX")
REFUSES = re.compile(r"refus|an error|discarded|fails")


def limits_in(source: str) -> Iterator[str]:
    """The limits of a module beyond which a request is refused."""
    for statement, following in pairwise(ast.parse(source).body):
        match statement, following:
            case ast.Assign(targets=[target]), ast.Expr(value=ast.Constant(value=str(description))):
                if REFUSES.search(description):
                    names = [node.id for node in ast.walk(target) if isinstance(node, ast.Name)]
                    yield from filter(SIZE.fullmatch, names)


def _changing_commands(command: Any, path: str) -> Iterator[str]:
    if hasattr(command, "commands"):
        for name, below in command.commands.items():
            yield from _changing_commands(below, f"{path} {name}")
    elif not isinstance(command.callback.effect, Reads):
        yield path


def features() -> list[str]:
    """All limits and commands."""
    modules = Path(config.__file__).parent.glob("*.py")
    limits = [name for module in modules for name in limits_in(module.read_text())]
    limits += [name for name in config.Settings.__struct_fields__ if name.startswith("max_")]
    return sorted({*limits, *TINY, *_changing_commands(tree_of(), "kvctl")})


def left_to_tests() -> dict[str, str]:
    """Feature -> the test that reaches it."""
    tests = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
    return {feature: test for test, names in tests.items() for feature in names}


def left_to_seeds() -> list[str]:
    """The features for which no test is named."""
    return sorted(set(features()) - left_to_tests().keys())


def reached(report: CaseReport) -> Counter[str]:
    """How often a run has reached each feature, and each variation."""
    counts = Counter(report.variations)
    counts.update({f"kvctl fault {kind}": count for kind, count in report.faults.items()})
    counts.update({f"kvctl cluster {kind}": count for kind, count in report.changes.items()})
    counts["kvctl fault heal"] = int(bool(report.faults))
    counts["kvctl cluster commit"] = sum(report.changes.values()) - counts["kvctl cluster cancel"]
    counts["kvctl convert"] = report.outcomes.get("conversions", 0)
    counts["kvctl backup create"] = report.outcomes.get("backups", 0)
    counts["kvctl backup restore"] = report.outcomes.get("restored_keys", 0)
    return counts
