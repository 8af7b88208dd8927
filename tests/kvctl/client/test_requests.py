"""What a client refuses before anything is sent."""

from __future__ import annotations

from random import Random

import pytest

from kvctl.client import requests
from kvctl.client.errors import Invalid
from kvctl.client.requests import PutOptions
from kvctl.client.retries import may_repeat
from kvctl.client.session import Session
from kvnode.protocol.authors import Author
from kvnode.protocol.transactions import KeyStep, Transact


def session() -> Session:
    """A session that no node has answered yet."""
    return Session(("127.0.0.1:1",), 0, Author(Random(1)))


@pytest.mark.parametrize(
    ("options", "names"),
    [
        ({"context": "c1.x"}, ()),
        ({"context": "c1.x", "if_absent": False, "if_match": None}, ()),
        ({"context": "c1.x", "siblings": True}, ("context", "siblings")),
        ({"if_absent": True, "if_match": "c1.x"}, ("if_absent", "if_match")),
    ],
)
def test_a_write_says_once_what_it_replaces(options: PutOptions, names: tuple[str, ...]) -> None:
    """The error names the options that contradict each other, and no others."""
    assert requests.contradiction(options) == names
    if names:
        with pytest.raises(Invalid, match=f"^{' and '.join(names)} cannot be used together$"):
            requests.put(session(), 2000, "k", b"v", **options)


def test_a_transaction_that_may_have_written_is_not_sent_again() -> None:
    """Also without watched keys: a part of a list would be appended twice."""
    read, append = KeyStep(b"k", b"kv:read"), KeyStep(b"k", b"kv:append")
    assert may_repeat(Transact(1, (read,), 9), maybe_applied=True)
    assert may_repeat(Transact(1, (read, append), 9), maybe_applied=False)
    assert not may_repeat(Transact(1, (read, append), 9), maybe_applied=True)
