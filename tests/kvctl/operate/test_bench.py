"""What the benchmark takes for a wrong value, and how it times a request."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from kvctl.operate.bench import Bench, Plan, shows_only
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


def test_a_request_of_a_backlog_is_timed_from_when_it_was_due_and_has_its_whole_timeout() -> None:
    client, calls = Mock(db=0), []
    session = client.admin.pump().session
    session.in_flight, session.start = 0, calls.append
    bench = Bench(client, Plan(op="get", keys=10, in_flight=2, rate=1, timeout_s=5))

    bench._fill(now=100, next_due=90)

    assert [(call.due, call.deadline) for call in calls] == [(90, 105), (91, 105)]
