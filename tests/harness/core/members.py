"""Members as hypothesis draws them."""

from __future__ import annotations

from hypothesis import strategies as st

from kvnode.protocol.ring import Member
from kvnode.protocol.types import NodeId


def node(i: int, host: str = "", rack: str = "", weight: int = 1) -> Member:
    return Member(
        id=NodeId(f"n{i}"),
        address=f"127.0.0.1:{7000 + i}",
        host=host or f"h{i}",
        rack=rack,
        weight=weight,
    )


@st.composite
def anyone(draw: st.DrawFn) -> list[Member]:
    """Some of nine members, on some hosts in some racks, of some weight."""
    numbers = draw(st.lists(st.integers(1, 9), min_size=1, max_size=9, unique=True))
    hosts, racks, weights = (
        st.integers(1, 5),
        st.integers(1, 3),
        st.sampled_from([1, 1, 1, 0, 2, 7, 500]),
    )
    return [node(i, f"h{draw(hosts)}", f"r{draw(racks)}", draw(weights)) for i in numbers]
