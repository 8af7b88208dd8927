"""The order in which a partition exchanges its owners, where a move takes several steps.

Promises: after no step does a host or rack have more copies than it has before or after the move.
If the members of one host name different racks, that holds for hosts only.
Never: changes who the owners are.

A step exchanges the first owner that goes for the first that comes (`Ring.step`). With racks a, b and c,
the move from (a1, b1, c1) to (b2, a2, c1) would pass through (b2, b1, c1). From (b1, a1, c1) it does not.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from kvnode.protocol.ring import Member


def in_safe_order(
    members: Sequence[Member], now: tuple[int, ...], then: tuple[int, ...]
) -> tuple[int, ...]:
    """The owners `now`, with those that go in the order in which they should."""
    going = [i for i in now if i not in then]
    if len(going) < 2:
        return now
    allowed = _copies(members, now) | _copies(members, then)
    owners = set(now)
    order = []
    for gained in [i for i in then if i not in now][: len(going)]:
        owners.add(gained)
        lost = min(going, key=lambda i: _severity(_copies(members, owners - {i}) - allowed))
        owners.remove(lost)
        going.remove(lost)
        order.append(lost)
    in_turn = iter(order + going)
    return tuple(i if i in then else next(in_turn) for i in now)


def _severity(excess: Counter[tuple[str, str]]) -> tuple[int, int]:
    """A copy too many on a host is worse than one in a rack."""
    return sum(count for (kind, _), count in excess.items() if kind == "host"), excess.total()


def _copies(members: Sequence[Member], owners: Iterable[int]) -> Counter[tuple[str, str]]:
    """How many of these owners each host and each rack has."""
    copies: Counter[tuple[str, str]] = Counter()
    for i in owners:
        copies["host", members[i].host] += 1
        copies["rack", members[i].rack] += 1
    return copies
