"""Keys in order, however they were sorted on the way."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvnode.core.values.order import KeyOrder, span_after

KEYS = st.binary(min_size=1, max_size=3)


@given(st.dictionaries(KEYS, st.sampled_from(("seal", "page", "wait"))), st.binary(max_size=1))
def test_a_page_is_the_beginning_of_all_sorted_keys(steps: dict[bytes, str], after: bytes) -> None:
    """Some are sealed, some were sorted by earlier pages, and some are fresh."""
    order = KeyOrder(2)
    for key, then in steps.items():
        order.fresh.append(key)
        if then == "seal":
            order.seal()
            assert len(order.fresh) < 2
        elif then == "page":
            order.between(span_after(b"", b""), 1)
    assert (
        order.between(span_after(after, b""), 5) == sorted(key for key in steps if key > after)[:5]
    )
