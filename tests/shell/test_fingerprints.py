"""Fingerprints prove the present rows of a leaf, and no others."""

from __future__ import annotations

from random import Random

import pytest

from kvnode.core.values.hashtree import HashTree, contribution
from kvnode.shell.disk.fingerprints import Fingerprints

LEAVES = (0, 1, 63, 64)


@pytest.mark.parametrize("unnoted", [0, 0.2])
def test_only_present_rows_pass_even_if_changes_go_unnoted(unnoted):
    rng, tree, known = Random(1), HashTree(), Fingerprints(100)
    rows = {(leaf, b"k%d" % n): rng.randbytes(16) for leaf in LEAVES for n in range(5)}
    tree.change_all([(*row, b"", digest) for row, digest in rows.items()])
    for leaf in LEAVES:
        known.remember(leaf, [contribution(k, d)[0] for (at, k), d in rows.items() if at == leaf])

    def passes(leaf, key, digest):
        return known.prove(leaf, contribution(key, digest)[0], tree.words(leaf)[0])

    while rows:
        assert unnoted or all(passes(*row, digest) for row, digest in rows.items())
        row, replaced = rng.choice(list(rows)), []
        old = rows.pop(row)
        if rng.randrange(5):
            rows[row] = rng.randbytes(16)
        tree.change_all([(*row, old, rows.get(row, b""))], replaced)
        if rng.random() >= unnoted:
            known.follow(replaced)
        assert not passes(*row, old)
    assert unnoted or known.count == 0


def test_they_stay_within_their_room():
    known = Fingerprints(5)
    for leaf in (*LEAVES, *LEAVES):
        known.remember(leaf, [1, 2])

    assert [known.prove(leaf, 1, 3) for leaf in LEAVES] == [True, True, False, False]
