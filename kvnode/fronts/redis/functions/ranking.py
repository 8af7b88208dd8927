"""The members of a sorted set by their ranks, for a small one and a large one alike.

Promises: both give the same answers. Never: changes a set, or defines a range of texts among members
with different scores; Redis does not either.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import islice
from typing import TypeAlias

from kvnode.core.functions.paged.entries import SCORE_BYTES, pack_score, scored
from kvnode.core.functions.paged.views import PagedDict


class PlainRanking:
    """That of a dict whose members stand in their order."""

    def __init__(self, scores: dict[bytes, float]) -> None:
        self._scores = scores
        self.count = len(scores)

    def below_score(self, score: float, *, or_equal: bool) -> int:
        """How many members have a lower score."""
        return (bisect_right if or_equal else bisect_left)(list(self._scores.values()), score)

    def below_text(self, text: bytes) -> int:
        """How many members sort below a text."""
        return bisect_left(list(self._scores), text)

    def rank(self, member: bytes) -> int:
        """How many members come before this one."""
        return list(self._scores).index(member)

    def between(self, start: int, stop: int) -> list[tuple[bytes, float]]:
        """The members from one rank up to another, with their scores."""
        return list(islice(self._scores.items(), start, stop))


class PagedRanking:
    """That of a large sorted set."""

    def __init__(self, scores: PagedDict) -> None:
        self._scores = scores
        self._tree = scores.paged.score_tree
        self.count = len(scores)

    def below_score(self, score: float, *, or_equal: bool) -> int:
        """How many members have a lower score."""
        bound = int.from_bytes(pack_score(score)) + or_equal
        return self._tree.rank(bound.to_bytes(SCORE_BYTES))

    def below_text(self, text: bytes) -> int:
        """How many members sort below a text. Mostly all have one score, and the tree finds it."""
        tree = self._tree
        lowest = tree.slice(0, 1)[0][:SCORE_BYTES]
        if tree.slice(self.count - 1, self.count)[0].startswith(lowest):
            return tree.rank(lowest + text)
        return bisect_left(range(self.count), text, key=lambda at: self.between(at, at + 1)[0][0])

    def rank(self, member: bytes) -> int:
        """How many members come before this one."""
        return self._tree.rank(pack_score(self._scores[member]) + member)

    def between(self, start: int, stop: int) -> list[tuple[bytes, float]]:
        """The members from one rank up to another, with their scores."""
        return scored(self._tree.slice(start, stop))


Ranking: TypeAlias = PlainRanking | PagedRanking


def ranking_of(scores: dict[bytes, float] | PagedDict) -> Ranking:
    """The ranking of a sorted set."""
    return PagedRanking(scores) if isinstance(scores, PagedDict) else PlainRanking(scores)


def at_ranks(ranking: Ranking, ranks: range) -> list[tuple[bytes, float]]:
    """The members and scores at consecutive ranks, which may run backwards."""
    if not ranks:
        return []
    low, high = sorted((ranks[0], ranks[-1]))
    return ranking.between(low, high + 1)[:: ranks.step]
