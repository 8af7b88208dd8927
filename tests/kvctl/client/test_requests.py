"""What a client refuses before anything is sent."""

from __future__ import annotations

from random import Random

import pytest

from kvctl.client import requests
from kvctl.client.errors import Invalid
from kvctl.client.requests import PutOptions
from kvctl.client.session import Session
from kvnode.protocol.authors import Author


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
