"""Times as DynamoDB and HTTP spell them.

Promises: all are in UTC. Never: reads a clock.
"""

from __future__ import annotations

import re
from calendar import timegm
from contextlib import suppress
from email.utils import formatdate, parsedate_to_datetime
from functools import lru_cache

from kvnode.protocol.types import WallMillis

DATE = re.compile(rb"([12]\d{3})(0[1-9]|1[0-2])(\d\d)T(\d\d)(\d\d)(\d\d)Z")


@lru_cache(8)
def signed_at(date: bytes) -> WallMillis:
    """The time in an `X-Amz-Date`; 0 if it has none."""
    found = DATE.fullmatch(date)
    return timegm(tuple(map(int, found.groups()))) * 1_000 if found else 0


def amz_date(headers: dict[bytes, bytes]) -> bytes:
    """The `X-Amz-Date` of a request, or else its `Date` in that form."""
    if b"x-amz-date" in headers:
        return headers[b"x-amz-date"]
    date = headers.get(b"date", b"")
    with suppress(ValueError, OverflowError):
        return (
            b"%04d%02d%02dT%02d%02d%02dZ" % parsedate_to_datetime(date.decode()).utctimetuple()[:6]
        )
    return date


@lru_cache(1)
def http_date(seconds: int) -> bytes:
    """A time for the header `Date`, by which SDKs correct their clocks."""
    return formatdate(seconds, usegmt=True).encode()


def iso_time(wall: WallMillis) -> str:
    """A time as the label of a stream."""
    moment = parsedate_to_datetime(formatdate(wall // 1_000))
    return f"{moment.isoformat()}.{wall % 1_000:03}"
