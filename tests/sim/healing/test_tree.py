"""The hash tree of a simulated disk."""

from __future__ import annotations

from kvnode.core.values.hashtree import LEAVES, PAGE_BYTES, HashTree, Span, leaf_of
from kvnode.sim.world.tree import RememberingTree


def test_no_answer_is_remembered_beyond_a_write() -> None:
    """After each kind of write it says what the tree of a real node says."""
    root = Span(0, LEAVES)
    writes = (
        lambda tree: tree.change(b"k", b"", b"one"),
        lambda tree: tree.change(b"k", b"one", b"two"),
        lambda tree: tree.replace(leaf_of(b"k"), [(b"k", b"three")]),
        lambda tree: tree.load(7, b"x".ljust(PAGE_BYTES, b"\0")),
    )
    real, simulated = HashTree(), RememberingTree()
    for write in writes:
        for tree in (real, simulated):
            tree.second += 1
            write(tree)
        assert simulated.hash(root) == real.hash(root)
        assert simulated.changed(root) == real.changed(root)
