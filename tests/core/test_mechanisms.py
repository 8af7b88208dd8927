"""The register of mechanisms calls every hook, and refuses those that it would miss."""

from __future__ import annotations

import ast

import pytest

from kvnode.core.mechanisms import Mechanisms
from kvnode.core.state.ringchange import RingStage, ring_hook
from tests.harness.source import CORE, SOURCES, nodes


def test_a_ring_reaches_mechanisms_by_stage_and_then_as_they_were_added() -> None:
    heard = []

    def mechanism(name, stage):
        class Listener:
            @ring_hook(stage)
            def on_ring(self, change):
                heard.append((name, change.partitions))

        return Listener()

    every = Mechanisms()
    every.add(mechanism("reader", RingStage.READS), mechanism("voter", RingStage.VOTES))
    every.add(mechanism("other reader", RingStage.READS))
    every.on_ring(None, frozenset({7}))
    assert heard == [("voter", {7}), ("reader", {7}), ("other reader", {7})]


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("on_tikc", "did you mean on_tick"),
        ("on_peer_loss", "did you mean on_peer_lost"),
        ("on_rings", "did you mean on_ring"),
        ("wakes_at", "did you mean wake_at"),
        ("rows_for_node", "did you mean rows_for_nodes"),
        ("check_invariant", "did you mean check_invariants"),
        ("on_ring", "has no stage"),
    ],
)
def test_a_hook_that_would_never_be_called_is_refused(name, error) -> None:
    with pytest.raises(TypeError, match=f"Careless.{name} .*{error}"):
        Mechanisms().add(type("Careless", (), {name: lambda self: None})())


def test_whatever_is_named_like_a_hook_or_a_handler_is_used() -> None:
    """This finds the names that are too far from a hook for the register, such as `on_timer`."""
    sources = [path for path in SOURCES if path.startswith("kvnode/")]
    used = {node.attr for path in sources for node in nodes(path) if type(node) is ast.Attribute}
    unused = [
        f"{path}: {kind.name}.{method.name}"
        for path in CORE
        for kind in nodes(path)
        if type(kind) is ast.ClassDef
        for method in kind.body
        if type(method) is ast.FunctionDef
        and method.name.startswith(("on_", "rows_for_", "check_"))
        and method.name not in used
    ]
    assert not unused
