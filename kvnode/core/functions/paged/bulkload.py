"""Builds a sorted set one tree at a time.

Promises: each part goes to the end of its tree, so a page is written about once. Never: lets a command
use the tree of scores before it has the same members as the tree of names.

The two trees have unrelated orders, so a part that went into both would rewrite most pages of one.
The client therefore sends all members twice: by name, and then by score. Meanwhile `Paged.serial` is
a checksum of the members that only the first tree has.
"""

from __future__ import annotations

from hashlib import blake2b

from msgspec.structs import replace

from kvnode.core.functions.content import SYNTAX, Problem, Refused
from kvnode.core.functions.paged.entries import SCORE_BYTES, Paged, pack_score
from kvnode.core.functions.paged.tree import Tree
from kvnode.protocol import causes
from kvnode.protocol.redis.pages import NAME_TREE, SCORE_TREE, name_key

_CHECKSUM_MODULUS = 1 << 47
"""The range of `Head.serial`."""
OUT_OF_ORDER = Problem.of(causes.SET_PARTS_OUT_OF_ORDER())
TREES_DIFFER = Problem.of(causes.SET_PARTS_DIFFER())


def load_tree(paged: Paged, tree_name: bytes, members: dict[bytes, float]) -> Paged:
    """A sorted set with more members at the end of one tree. Raises `Refused`."""
    names, scores = paged.trees
    entries = [pack_score(score) + member for member, score in members.items()]
    digest = sum(int.from_bytes(blake2b(entry, digest_size=8).digest()) for entry in entries)
    if tree_name == NAME_TREE:
        if len(scores):
            raise Refused(OUT_OF_ORDER)
        named = [name_key(entry[SCORE_BYTES:]) + b"\0" + entry[:SCORE_BYTES] for entry in entries]
        names = _appended(names, named, min(named)[:-SCORE_BYTES])
        checksum = (paged.serial + digest) % _CHECKSUM_MODULUS
    elif tree_name == SCORE_TREE:
        scores = _appended(scores, entries, min(entries))
        checksum = (paged.serial - digest) % _CHECKSUM_MODULUS
    else:
        raise Refused(SYNTAX)
    missing = len(names) - len(scores)
    if missing < 0 or (missing == 0) != (checksum == 0):
        raise Refused(TREES_DIFFER)
    largest = max(paged.largest, *map(len, members))
    return replace(paged, trees=(names, scores), serial=checksum, largest=largest)


def _appended(tree: Tree, entries: list[bytes], lowest: bytes) -> Tree:
    if tree.rank(lowest) < len(tree):
        raise Refused(OUT_OF_ORDER)
    return tree.update((), entries)
