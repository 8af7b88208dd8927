"""Nodes that did not start because they found the data directory of another node.

Such a node never reports, so this is known only from its last words, in a local cluster.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from kvctl.output import show

REFUSAL = re.compile(r" belongs to node (\S+), not \S+: ")
OWN_DIRECTORY = "give each node its own data directory, and then start it"


def directory_owners(ended: Mapping[str, str]) -> dict[str, str]:
    """Node -> the other node whose directory it has. `ended` says why nodes have no process."""
    return {node: match[1] for node, why in ended.items() if (match := REFUSAL.search(why))}


def swaps(owners: Mapping[str, str]) -> Iterator[str]:
    """A sentence for each two nodes that have each other's directory."""
    for node, owner in sorted(owners.items()):
        if node < owner and owners.get(owner) == node:
            yield f"the data directories of {show(node)} and {show(owner)} are swapped"
