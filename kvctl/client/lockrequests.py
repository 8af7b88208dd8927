"""The requests of a lock, and what their answers say. Nothing here sends anything."""

from __future__ import annotations

import os
from datetime import timedelta
from math import inf
from typing import NamedTuple

import kvnode.protocol.context  # noqa: F401 -- or a waiter would load it during the hand-over
from kvctl.client import requests
from kvctl.client.errors import Invalid
from kvctl.client.lease import Lease
from kvctl.client.session import Call, Session
from kvnode.protocol import causes
from kvnode.protocol import requests as m

RACES = (causes.KEY_CHANGED, causes.HAS_SIBLINGS, *causes.CONTENDED)
"""The conflicts after which the key is read again."""


class LockVersion(NamedTuple):
    """A version that a holder has written."""

    context: str
    time: int


def wait_s(wait: requests.Ttl | None) -> float:
    """How long to wait for a lock. Raises `Invalid`."""
    seconds = wait.total_seconds() if isinstance(wait, timedelta) else wait
    if seconds is None or seconds == inf:
        return inf
    return 0 if seconds == 0 else requests.seconds_of(seconds, "wait")


def new_holder() -> dict[str, str | int]:
    """The fields that name a hold of this process."""
    return {"kvctl_lock": os.urandom(12).hex(), "host": os.uname().nodename, "pid": os.getpid()}


def read(session: Session, timeout_ms: int, key: bytes) -> m.Get:
    """The request that reads a lock, or whatever its key holds."""
    return requests.get(session, timeout_ms, key, mode="strong", detail=m.WHOLE_OR_DESCRIBED)


def write(session: Session, timeout_ms: int, lease: Lease, context: str | None) -> m.Put:
    """The request that takes or renews a lock. Raises `Invalid` in a cache."""
    assert context is not None, "a lock is only written over a version that is known"
    if session.welcome is not None and session.db in session.welcome.caches:
        raise Invalid.of(causes.LOCK_IN_CACHE()).about(lease.key)
    value = lease.value(session.wall_ms())
    return requests.put(
        session, timeout_ms, lease.key, value, mode="strong", ttl=lease.ttl_s, if_match=context
    )


def version_of(call: Call) -> LockVersion | None:
    """The version that this request made; None if it is gone already. Raises the request's error."""
    written = requests.written_of(call)
    assert isinstance(call.ask, m.Put) and isinstance(call.outcome, m.Written)
    if call.outcome.actor == call.ask.author:
        return None  # its time is then the number of the request, which the client has chosen
    return LockVersion(written.context, call.outcome.time)
