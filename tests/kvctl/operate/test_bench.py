"""What the benchmark takes for a wrong value."""

from __future__ import annotations

import pytest

from kvctl.operate.bench import shows_only
from kvnode.protocol.types import Version, encode_record


@pytest.mark.parametrize(
    ("values", "right"),
    [
        ((b"mine",), True),
        ((None, b"mine"), True),
        ((b"mine", b"mine"), True),
        ((b"other",), False),
        ((b"mine", b"other"), False),
        ((None,), False),
    ],
)
def test_a_read_is_right_if_it_shows_the_value_and_no_other(
    values: tuple[bytes | None, ...], right: bool
) -> None:
    """A node that came back made the second kind, and the benchmark counted each as an error."""
    record = tuple(Version(actor, 1, {}, value) for actor, value in enumerate(values))
    assert shows_only(encode_record(record), b"mine") is right
