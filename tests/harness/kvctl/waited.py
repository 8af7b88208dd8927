"""A clock that counts only how long a client chooses to wait, and not how long the machine takes.

A wait counts up to the time that was asked for. So a claim about a timeout holds on a busy machine,
and a client that asks to wait too long is still found out.
"""

from __future__ import annotations

import selectors
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import zmq

LOOK_S = 1e-5
"""What a look at the clock counts, so that a loop without any wait comes to its deadline, too."""


def count_waits_only(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let `time.monotonic` go on only while this thread sleeps, or waits for sockets."""
    real, thread = time.monotonic, threading.get_ident()
    now = real()

    def look() -> float:
        nonlocal now
        if threading.get_ident() != thread:
            return real()
        now += LOOK_S
        return now

    def counted(wait: Callable[..., Any], unit_s: float) -> Callable[..., Any]:
        def waiting(*args: Any) -> Any:
            nonlocal now
            begun, asked = real(), args[-1]
            result = wait(*args)
            if threading.get_ident() == thread:
                took = real() - begun
                now += took if asked is None or asked < 0 else min(took, asked * unit_s)
            return result

        return waiting

    monkeypatch.setattr(time, "monotonic", look)
    for owner, name, unit_s in (
        (time, "sleep", 1),
        (selectors.DefaultSelector, "select", 1),
        (zmq.Poller, "poll", 0.001),
    ):
        monkeypatch.setattr(owner, name, counted(getattr(owner, name), unit_s))


@contextmanager
def takes_between(least_s: float, most_s: float) -> Iterator[None]:
    """Check the duration of a block, after `count_waits_only`.

    The client's deadlines run in real time, so a stall of the machine shortens its waits. The lower
    bound is therefore in real time, and only the upper one counts waits.
    """
    real, waited = time.perf_counter(), time.monotonic()
    yield
    real, waited = time.perf_counter() - real, time.monotonic() - waited
    assert real > least_s, f"it ended after {real:.3f} s"
    assert waited < most_s, f"it waited for {waited:.3f} s"
